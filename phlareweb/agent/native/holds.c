/* The table of the locks that are held, each with its holder and the frames that took it.
 *
 * The table may lack a lock, but never has a wrong holder: every acquisition and release replaces the lock's entry. A
 * lock that is freed while held leaves its entry behind, so a full set evicts its oldest.
 */
#include "holds.h"

enum { SET_BITS = 8, WAYS = 4, SLOTS = WAYS << SET_BITS };

/* Apart from the holds, so that a lookup reads one cache line. 0: the slot is free. */
static _Atomic uintptr_t locks[SLOTS];
static struct hold holds[SLOTS];

static size_t first_slot_of(uintptr_t lock) {
    return WAYS * hash_bits(lock, SET_BITS);
}

static inline struct hold *find_in_set(size_t first_slot, uintptr_t lock) {
#pragma GCC unroll WAYS
    for (size_t way = 0; way < WAYS; way++)
        if (atomic_load_explicit(&locks[first_slot + way], memory_order_acquire) == lock)
            return &holds[first_slot + way];
    return nullptr;
}

struct hold *find_hold(PyObject *lock) {
    return find_in_set(first_slot_of((uintptr_t)lock), (uintptr_t)lock);
}

static struct hold *free_slot_for(uintptr_t lock) {
    size_t first_slot = first_slot_of(lock);
    struct hold *found = find_in_set(first_slot, 0), *oldest = &holds[first_slot];
    if (found) return found;
    for (size_t slot = first_slot; slot < first_slot + WAYS; slot++)
        if (holds[slot].since < oldest->since) oldest = &holds[slot];
    end_hold(oldest);
    return oldest;
}

struct hold *begin_hold(PyObject *lock, PyThreadState *state, pid_t tid, int64_t since, bool has_block) {
    struct hold *hold = free_slot_for((uintptr_t)lock);
    hold->since = since, hold->depth = 1, hold->has_block = has_block;
    hold->tid = tid, hold->state = state, hold->context = word_at(state, layout.thread_context);
    const char *frame = (const char *)word_at(state, layout.thread_frame);
    if (layout.cframe_frame >= 0) frame = (const char *)word_at(frame, layout.cframe_frame);
    int count = 0;
    for (; frame && count < HOLD_FRAMES; frame = (const char *)word_at(frame, layout.frame_previous)) {
        if (frame[layout.frame_owner] >= OWNED_BY_INTERPRETER) continue;
        hold->frames[count].code = reference_at(frame, layout.frame_code);
        hold->frames[count++].instruction = word_at(frame, layout.frame_instruction);
    }
    if (count < HOLD_FRAMES) hold->frames[count].code = 0;
    atomic_store_explicit(&locks[hold - holds], (uintptr_t)lock, memory_order_release);
    return hold;
}

void end_hold(struct hold *hold) {
    atomic_store_explicit(&locks[hold - holds], 0, memory_order_relaxed);
    atomic_thread_fence(memory_order_release); /* before the slot is written again */
}

bool copy_hold(uintptr_t lock, struct hold *copy) {
    const struct hold *hold = find_in_set(first_slot_of(lock), lock);
    if (!hold) return false;
    int64_t since = hold->since;
    atomic_thread_fence(memory_order_acquire);
    if (locks[hold - holds] != lock) return false;
    *copy = *hold;
    atomic_thread_fence(memory_order_acquire);
    return locks[hold - holds] == lock && hold->since == since;
}
