#pragma once

#include "system.h"

/* All of these need the GIL. */
bool disable_free_lists(void);       /* returns false if some remain in use */
void keep_free_lists_disabled(void); /* after each garbage collection */

/* The length of the free list of dict keys if only `drain_dict_keys` keeps it empty. Otherwise it points to a zero. */
extern int32_t *free_dict_key_count;
void drain_dict_keys(void); /* before an object is allocated, if that length is not zero */
