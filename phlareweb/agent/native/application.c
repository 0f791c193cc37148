/* Tells the application's files from those of libraries, as `constants.is_application_file` does. */
#include "application.h"

enum { MAX_PATH_LENGTH = 1024 };

static char library_folder[MAX_PATH_LENGTH], own_packages[MAX_PATH_LENGTH];

/* Only ASCII is compared, because a `str` and a UTF-8 string encode other characters differently. */
static void copy_ascii(char *target, const char *text, size_t size, int character_size) {
    size_t length = 0;
    for (size_t at = 0; character_size && at < size && length < MAX_PATH_LENGTH - 1; at += character_size) {
        uint32_t character = 0;
        memcpy(&character, text + at, Py_MIN((size_t)character_size, sizeof character));
        if (character < 128) target[length++] = (char)character;
    }
    target[length] = 0;
}

void describe_application(const char *standard_library, const char *packages) {
    copy_ascii(library_folder, standard_library, strlen(standard_library), 1);
    copy_ascii(own_packages, packages, strlen(packages), 1);
}

static bool starts_with(const char *text, const char *prefix) {
    return strncmp(text, prefix, strlen(prefix)) == 0;
}

/* Returns the slash before the name of the installed package that a file belongs to, or NULL. */
static char *find_package(char *path) {
    static const char *const folders[] = {"/site-packages/", "/dist-packages/"};
    for (size_t index = 0; index < sizeof folders / sizeof *folders; index++) {
        char *found = strstr(path, folders[index]);
        if (found) return found + strlen(folders[index]) - 1;
    }
    return nullptr;
}

bool is_application_file(const char *characters, size_t size, int character_size) {
    static char path[MAX_PATH_LENGTH + 1]; /* a signal handler may run on a small stack */
    copy_ascii(path, characters, size, character_size);
    char *package = find_package(path);
    if (!package)
        return !starts_with(path, library_folder) && !starts_with(path, "<frozen ") &&
               !strstr(path, "/phlareweb/agent/");
    strcpy(package + 1 + strcspn(package + 1, "/."), "/");
    return strstr(own_packages, package);
}
