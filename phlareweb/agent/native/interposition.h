#pragma once

#include "system.h"

struct interposer {
    const char *name;
    void *hook;      /* must have the effect of the original */
    void **original; /* NULL at first; is set before the hook can be called */
};

/* Makes all loaded and future libraries call the hooks. `interposers` ends with an entry without a name. On failure, it
 * sets `errno`, and some callers may use the hooks already. Call it once per process. */
bool interpose(const struct interposer *interposers);
