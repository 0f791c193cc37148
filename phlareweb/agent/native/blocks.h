#pragma once

#include "system.h"

constexpr int BUCKET_BITS = 16;
constexpr int FILTER_BITS = 5; /* select one of the 32 bits of a bucket's filter */
constexpr int MAX_BLOCKS = 1 << 20;

/* Only the thread that frees or resizes a block changes `size` and `has_samples`. */
struct block {
    _Atomic uintptr_t address; /* 0: the entry is unused */
    _Atomic size_t size;
    _Atomic uint32_t next;
    bool has_samples;
};

/* A hash table with chaining. Index 0 of `blocks` means none. */
extern struct block_table {
    /* A Bloom filter of each bucket's addresses, so that most frees cost one load. */
    _Atomic uint32_t filters[1 << BUCKET_BITS];
    _Atomic uint32_t buckets[1 << BUCKET_BITS];
    _Atomic uint32_t version; /* odd while a chain is being changed */
    uint32_t used, unused;    /* the highest index so far, and the head of the free list */
    struct block blocks[MAX_BLOCKS];
} *block_table;

static inline size_t bucket_of(uintptr_t address) {
    return hash_bits(address, BUCKET_BITS);
}

static inline uint32_t filter_bit(uintptr_t address) {
    return (uint32_t)1 << hash_bits(address, BUCKET_BITS + FILTER_BITS) % (1 << FILTER_BITS);
}

static inline bool may_be_tracked(void *address) {
    uint32_t filter = atomic_load_explicit(&block_table->filters[bucket_of((uintptr_t)address)], memory_order_relaxed);
    return filter && filter & filter_bit((uintptr_t)address);
}

bool blocks_open(void);

/* The following are for the thread that is about to free or resize the block. They take the lock only if they must. */
uint32_t find_block(void *address); /* returns its index, or 0 */
/* Hides a block while it is resized: if it moves, another thread may get its address. Returns false after a reset. */
bool hide_block(uint32_t index, void *address);
bool show_block(uint32_t index, void *old_address, void *address);

/* The following need the lock. */
void blocks_reset(void);
uint32_t add_block(void *address, size_t size);  /* returns 0 if the table is full */
bool is_block_at(uint32_t index, void *address); /* false after a reset */
void remove_block(uint32_t index);
