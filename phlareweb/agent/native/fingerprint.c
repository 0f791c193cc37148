/* Identifies the stack of the calling thread, cheaply enough to do so for every SQL query.
 *
 * The frames are read directly. That is safe here: the thread holds the GIL, its frames cannot change during the call,
 * and the offsets were verified before recording started.
 */
#include "native.h"

static struct layout layout;

static const char *pointer_at(const char *structure, int offset) { return *(const char *const *)(structure + offset); }

void fingerprint_open(const struct layout *offsets) { layout = *offsets; }

/* Instructions are stored inside their code object, so an instruction's address determines function and line. */
uint64_t stack_fingerprint(void) {
    const char *frame = pointer_at((const char *)PyThreadState_Get(), layout.thread_frame);
    if (frame && layout.cframe_frame >= 0) frame = pointer_at(frame, layout.cframe_frame);
    uint64_t hash = 0;
    for (int depth = 0; frame && depth < MAX_FRAMES; frame = pointer_at(frame, layout.frame_previous)) {
        if (frame[layout.frame_owner] >= OWNED_BY_INTERPRETER) continue;
        hash = (hash ^ (uintptr_t)pointer_at(frame, layout.frame_instruction)) * 0x9E3779B97F4A7C15;
        hash ^= hash >> 32;
        depth++;
    }
    return hash;
}
