#pragma once

#include "interpreter.h"
#include "log.h"

/* `schemas.py` has the same values. */
constexpr int MAX_FRAMES = 256;
constexpr int ROOT_FRAMES = 64;
/* A deeper stack loses its root too. This also ends the walk of a damaged stack. */
constexpr int MAX_DEPTH = 4096;

/* In place of a call's id, for the links and paths of a program that may be a run. As in `decoding/events.py`. */
constexpr uint64_t RUN_ID = UINT64_MAX;

/* The beginning of a `Call` object. Its identity changes only under the lock. */
struct call_head {
    PyObject_HEAD
    struct call_identity identity;
    PyObject *block; /* the value of the labels variable when it began; never freed */
};

extern PyTypeObject *call_type;

/* For a task, the site replaces the frames of the event loop. The others only add its frames. */
enum link_kind { LINK_OF_WAITER, LINK_OF_TASK, LINK_OF_JOB, LINK_OF_GREENLET, LINK_KINDS };

/* The stack that started a child task or a pool's job, see `stack_links.py`. Python holds it as a `bytes` object. */
struct stack_link {
    uint64_t call;        /* or RUN_ID */
    PyThreadState *state; /* of the thread to which it applies; only compared */
    uint32_t site;        /* 0: no link */
    uint16_t depth;       /* the number of links in the whole stack */
    uint16_t kind;
    uintptr_t strand;       /* that captured it, see `paths.c` */
    uint64_t sample;        /* that strand's trail at the time */
    int64_t captured_after; /* the time at which any pool's job had last ended */
};

bool stacks_open(void);
void add_renderer(PyObject *code);            /* see `template_frames.py`; needs the GIL */
uint32_t template_line_of(const char *frame); /* the definition of the node that a frame renders, or 0 */

/* The following need the lock. */
void stacks_reset(void); /* forgets all functions */
void stacks_expire(void);
void forget_function(uintptr_t code);
/* The running function switches to a greenlet, whose stacks continue in `site`. 0 ends that. Needs the GIL. */
void link_stacks(uint32_t site);
/* Sets the link of the thread with this state, and returns the previous one. */
struct stack_link swap_thread_link(PyThreadState *state, struct stack_link link);
/* Returns the link of a thread's running code or, if `state` is NULL, of a suspended task. Needs `begin_peeking`. */
struct stack_link peek_link(PyThreadState *state, uintptr_t context);
/* Appends an event with the stack, labels, call and span of `state`, which may be NULL or belong to another thread.
 * Returns NULL if the stack is inconsistent or the log is full. */
struct event *log_stack(enum event_kind kind, pid_t thread, PyThreadState *state, enum access access);

/* The steps of `log_stack`, for stacks that are not a thread's. */
void begin_stack(enum access access);
void add_frame(const char *frame);                        /* the caller of the frame that was added last */
void add_position(uintptr_t code, uintptr_t instruction); /* likewise, of a frame that may no longer exist */
bool add_frames_from(uintptr_t frame);                    /* with all its callers */
void add_link(struct stack_link link);                    /* the callers of the outermost frame */
struct event *end_stack(enum event_kind kind, pid_t thread, uintptr_t context);
uint64_t hash_of_sample(const struct event *event); /* of its labels and stack, which must be the one read last */
bool has_application_frame(void);                   /* in the stack that was logged last, apart from its link */

bool is_in_span(PyThreadState *state);                           /* which may be NULL or belong to another thread */
struct call_head peek_call(uintptr_t context);                   /* zeros if no call is running */
struct call_identity log_call_labels(struct call_identity call); /* returns the value for `event.call` */
bool log_string(enum event_kind kind, uintptr_t string);         /* 0 is the empty string */
