/* Redirects the calls of exported C functions in a running process, with the effect of LD_PRELOAD.
 *
 * 1. The function's entry in the dynamic symbol table of its library gets the hook's address. From then on, the dynamic
 *    linker itself binds to the hook: in `dlopen`, before any constructor runs, in lazy binding, and in `dlsym`.
 * 2. The references that the linker has bound already are replaced, in offset tables and in initialized variables.
 *
 * Each write atomically replaces a function by a hook that calls that same function. Other threads may therefore run
 * meanwhile, and a library that is bound to another implementation retains it. No machine code is changed.
 *
 * `--native-memory` changes the allocator's dynamic symbols, so the linker binds later libraries to the hooks. We
 * rejected `LD_PRELOAD`, which heaptrack uses: every child process inherits it, and a profiler that starts from code
 * cannot set it. We also rejected patching each library after `dlopen`, as memray does: a hook on `dlopen` changes the
 * caller's library search path, and comes after the library's constructors.
 */
#include "interposition.h"

#include <dlfcn.h>
#include <link.h>
#include <sys/mman.h>

/* An executable or a shared library in memory. */
typedef struct dl_phdr_info elf_object;

/* Returns the value of an entry in the dynamic section, or 0. */
static uintptr_t dynamic_value(const elf_object *object, Elf64_Sxword tag) {
    for (const Elf64_Phdr *segment = object->dlpi_phdr; segment < object->dlpi_phdr + object->dlpi_phnum; segment++) {
        if (segment->p_type != PT_DYNAMIC) continue;
        for (const Elf64_Dyn *entry = (void *)(object->dlpi_addr + segment->p_vaddr); entry->d_tag != DT_NULL; entry++)
            if (entry->d_tag == tag) return entry->d_un.d_val;
    }
    return 0;
}

/* Returns the loaded segment that contains an address, or NULL. */
static const Elf64_Phdr *segment_at(const elf_object *object, uintptr_t address) {
    for (const Elf64_Phdr *segment = object->dlpi_phdr; segment < object->dlpi_phdr + object->dlpi_phnum; segment++)
        if (segment->p_type == PT_LOAD && address - object->dlpi_addr - segment->p_vaddr < segment->p_memsz)
            return segment;
    return nullptr;
}

/* Returns NULL if there is no such table. glibc adds the load address to the entries that it can write; musl never. */
static void *dynamic_table(const elf_object *object, Elf64_Sxword tag) {
    uintptr_t value = dynamic_value(object, tag);
    if (!value || segment_at(object, value)) return (void *)value;
    return segment_at(object, object->dlpi_addr + value) ? (void *)(object->dlpi_addr + value) : nullptr;
}

/* ELF records the size of the symbol table only in its hash tables. */
static uint32_t count_symbols(const elf_object *object) {
    const struct {
        uint32_t buckets, symbols;
    } *classic = dynamic_table(object, DT_HASH);

    if (classic) return classic->symbols;

    const struct {
        uint32_t buckets, first_symbol, filter_words, shift, data[];
    } *gnu = dynamic_table(object, DT_GNU_HASH);

    if (!gnu) return 0;
    const uint32_t *buckets = gnu->data + 2 * gnu->filter_words, *hashes = buckets + gnu->buckets;
    uint32_t last = 0;
    for (uint32_t index = 0; index < gnu->buckets; index++)
        last = Py_MAX(last, buckets[index]);
    if (!last) return 0;
    while (!(hashes[last - gnu->first_symbol] & 1))
        last++; /* the lowest bit ends a chain */
    return last + 1;
}

static uintptr_t page_of(uintptr_t address) {
    return address & -(uintptr_t)sysconf(_SC_PAGESIZE);
}

/* Returns the protection that the linker has given to an address in a completely loaded object. */
static int protection_at(const elf_object *object, uintptr_t address) {
    for (const Elf64_Phdr *segment = object->dlpi_phdr; segment < object->dlpi_phdr + object->dlpi_phnum; segment++) {
        if (segment->p_type != PT_GNU_RELRO) continue;
        uintptr_t start = object->dlpi_addr + segment->p_vaddr;
        if (page_of(start) <= address && address < page_of(start + segment->p_memsz)) return PROT_READ;
    }
    Elf64_Word flags = segment_at(object, address)->p_flags;
    return PROT_READ | (flags & PF_W ? PROT_WRITE : 0) | (flags & PF_X ? PROT_EXEC : 0);
}

/* Leaves the word alone if the program has changed it meanwhile. Returns false if its page cannot be written. */
static bool replace_word(const elf_object *object, uintptr_t address, uintptr_t expected, uintptr_t value) {
    int protection = protection_at(object, address);
    void *page = (void *)page_of(address);
    if (mprotect(page, 1, protection | PROT_WRITE) != 0) return false;
    atomic_compare_exchange_strong((_Atomic uintptr_t *)address, &expected, value);
    mprotect(page, 1, protection);
    return true;
}

static const struct interposer *find_interposer(const struct interposer *interposers, const char *name) {
    for (const struct interposer *interposer = interposers; interposer->name; interposer++)
        if (strcmp(interposer->name, name) == 0) return interposer;
    return nullptr;
}

static bool has_all_originals(const struct interposer *interposers) {
    for (const struct interposer *interposer = interposers; interposer->name; interposer++)
        if (!*interposer->original) return false;
    return true;
}

/* Step 1, for one object. Returns an error number, or 0.
 *
 * Objects are visited in the linker's search order, so the first definition is the one in use, such as a preloaded
 * jemalloc's. `dlsym` would not do: for Debian's Python it returns a stub in the executable, which calls the hook. */
static int redirect_definitions(elf_object *object, [[maybe_unused]] size_t size, void *interposers) {
    if (has_all_originals(interposers)) return 0;
    const Elf64_Sym *symbols = dynamic_table(object, DT_SYMTAB);
    const char *names = dynamic_table(object, DT_STRTAB);
    if (!symbols || !names) return 0;
    for (const Elf64_Sym *symbol = symbols, *end = symbols + count_symbols(object); symbol < end; symbol++) {
        if (symbol->st_shndx == SHN_UNDEF) continue;
        const struct interposer *interposer = find_interposer(interposers, names + symbol->st_name);
        if (!interposer || *interposer->original) continue;
        if (ELF64_ST_TYPE(symbol->st_info) != STT_FUNC) return ENOTSUP; /* an indirect function's value is a resolver */
        *interposer->original = (void *)(object->dlpi_addr + symbol->st_value);
        uintptr_t hook_offset = (uintptr_t)interposer->hook - object->dlpi_addr; /* may wrap around */
        if (!replace_word(object, (uintptr_t)&symbol->st_value, symbol->st_value, hook_offset)) return errno;
    }
    return 0;
}

static bool redirect_relocations(const elf_object *object, const struct interposer *interposers, int table, int size) {
    const Elf64_Rela *relocations = dynamic_table(object, table);
    const Elf64_Sym *symbols = dynamic_table(object, DT_SYMTAB);
    const char *names = dynamic_table(object, DT_STRTAB);
    if (!relocations || !symbols || !names) return true;
    const Elf64_Rela *end = relocations + dynamic_value(object, size) / sizeof *relocations;
    for (const Elf64_Rela *relocation = relocations; relocation < end; relocation++) {
        size_t symbol = ELF64_R_SYM(relocation->r_info);
        if (symbol == STN_UNDEF) continue;
        const struct interposer *interposer = find_interposer(interposers, names + symbols[symbol].st_name);
        uintptr_t address = object->dlpi_addr + relocation->r_offset;
        if (!interposer || address % sizeof address != 0 || !segment_at(object, address)) continue;
        uintptr_t original = (uintptr_t)*interposer->original;
        if (*(_Atomic uintptr_t *)address != original) continue;
        if (!replace_word(object, address, original, (uintptr_t)interposer->hook)) return false;
    }
    return true;
}

/* Step 2, for one object. Returns an error number, or 0. */
static int redirect_references(elf_object *object, [[maybe_unused]] size_t size, void *interposers) {
    /* The format without addends is not used on the supported architectures. */
    if (dynamic_value(object, DT_PLTREL) == DT_REL) return ENOTSUP;
    if (!redirect_relocations(object, interposers, DT_RELA, DT_RELASZ)) return errno;
    if (!redirect_relocations(object, interposers, DT_JMPREL, DT_PLTRELSZ)) return errno;
    return 0;
}

/* `dladdr` takes the lock that `dlopen` holds. */
static void wait_for_running_dlopen(void) {
    dladdr((void *)interpose, &(Dl_info){0});
}

bool interpose(const struct interposer *interposers) {
    int error = dl_iterate_phdr(redirect_definitions, (void *)interposers);
    if (!error && !has_all_originals(interposers)) error = ENOSYS;
    if (!error) {
        /* Step 2 must not write-protect a library that is being relocated. One that is loaded after this point has no
         * reference to an original, so step 2 leaves it alone. */
        wait_for_running_dlopen();
        error = dl_iterate_phdr(redirect_references, (void *)interposers);
    }
    errno = error;
    return !error;
}
