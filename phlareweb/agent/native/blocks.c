/* The table of tracked memory blocks, by address.
 *
 * Taking the lock from an allocator's hook costs a system call, so lookups and resizes in place do without it.
 */
#include "blocks.h"

#include "log.h"

/* Set in the address of a block that is being resized. No allocator returns such an address. */
constexpr uintptr_t HIDDEN = (uintptr_t)1 << 63;

struct block_table *block_table;

bool blocks_open(void) {
    return (block_table = map_zeroed(sizeof *block_table));
}

void blocks_reset(void) {
    if (block_table) reset_to_zero(block_table, sizeof *block_table);
}

/* Returns 0 if the block is missing, or if the table's version is no longer `version`. */
static uint32_t search_chain(uintptr_t address, uint32_t version) {
    uint32_t index = block_table->buckets[bucket_of(address)];
    while (index && block_table->blocks[index].address != address)
        index = block_table->version == version ? block_table->blocks[index].next : 0;
    return index;
}

uint32_t find_block(void *address) {
    if (!address || !may_be_tracked(address)) return 0;
    uint32_t version = block_table->version, index = search_chain((uintptr_t)address, version);
    bool is_certain = index || (version % 2 == 0 && version == block_table->version);
    if (is_certain || !log_lock_if_safe()) return index;
    index = search_chain((uintptr_t)address, block_table->version);
    log_unlock();
    return index;
}

static void link_block(uint32_t index, uintptr_t address) {
    block_table->version++;
    block_table->blocks[index].address = address;
    block_table->blocks[index].next = block_table->buckets[bucket_of(address)];
    block_table->buckets[bucket_of(address)] = index;
    block_table->filters[bucket_of(address)] |= filter_bit(address);
    block_table->version++;
}

static void unlink_block(uint32_t index) {
    struct block *blocks = block_table->blocks;
    size_t bucket = bucket_of(blocks[index].address & ~HIDDEN);
    _Atomic uint32_t *link = &block_table->buckets[bucket];
    uint32_t filter = 0;
    block_table->version++;
    while (*link && *link != index)
        link = &blocks[*link].next;
    *link = blocks[index].next;
    blocks[index].address = 0;
    for (uint32_t other = block_table->buckets[bucket]; other; other = blocks[other].next)
        filter |= filter_bit(blocks[other].address & ~HIDDEN);
    block_table->filters[bucket] = filter;
    block_table->version++;
}

uint32_t add_block(void *address, size_t size) {
    uint32_t index = block_table->unused;
    if (index)
        block_table->unused = block_table->blocks[index].next;
    else if (block_table->used + 1 < MAX_BLOCKS)
        index = ++block_table->used;
    else
        return 0;
    block_table->blocks[index].size = size;
    block_table->blocks[index].has_samples = false;
    link_block(index, (uintptr_t)address);
    return index;
}

bool is_block_at(uint32_t index, void *address) {
    return block_table->blocks[index].address == (uintptr_t)address;
}

void remove_block(uint32_t index) {
    unlink_block(index);
    block_table->blocks[index].next = block_table->unused;
    block_table->unused = index;
}

static bool replace_address(uint32_t index, uintptr_t expected, uintptr_t address) {
    return atomic_compare_exchange_strong(&block_table->blocks[index].address, &expected, address);
}

bool hide_block(uint32_t index, void *address) {
    return replace_address(index, (uintptr_t)address, (uintptr_t)address | HIDDEN);
}

bool show_block(uint32_t index, void *old_address, void *address) {
    uintptr_t hidden = (uintptr_t)old_address | HIDDEN;
    if (address == old_address) return replace_address(index, hidden, (uintptr_t)address);
    if (!log_lock_if_safe()) return false;
    bool is_tracked = block_table->blocks[index].address == hidden;
    if (is_tracked) {
        unlink_block(index);
        link_block(index, (uintptr_t)address);
    }
    log_unlock();
    return is_tracked;
}
