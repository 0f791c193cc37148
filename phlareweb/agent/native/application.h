#pragma once

#include "system.h"

/* `packages` has the names of the installed packages that are the application, each between slashes: "/shop/api/". */
void describe_application(const char *standard_library, const char *packages);
/* `path` has the characters of a `str`. Needs the log's lock. */
bool is_application_file(const char *path, size_t size, int character_size);
