#pragma once

#include "interpreter.h"

/* A lock is often taken by a library's `__enter__` or decorator, a frame or two below the application's line. */
enum { HOLD_FRAMES = 3 };

struct hold {
    int64_t since;
    int depth;      /* of a reentrant lock */
    bool is_timed;  /* its duration is sampled */
    bool has_block; /* a `with` statement has taken the lock, so its holder is the one to release it */
    pid_t tid;
    PyThreadState *state; /* only compared, like the context */
    uintptr_t context;

    struct code_position {
        uintptr_t code, instruction; /* 0 ends the list */
    } frames[HOLD_FRAMES];
};

/* These need the GIL. */
struct hold *find_hold(PyObject *lock); /* NULL if the lock is free, or was taken unseen */
/* The calling thread has taken a lock that has no entry. The caller sets `is_timed` of the result. */
struct hold *begin_hold(PyObject *lock, PyThreadState *state, pid_t tid, int64_t since, bool has_block);
void end_hold(struct hold *hold);

/* Needs no GIL. Returns false if the holder is unknown, or has changed meanwhile. */
bool copy_hold(uintptr_t lock, struct hold *copy);
