// What a table with a key asks of its store, on RocksDB alone: rocksdb FOLDER KEYS RECORDS BUDGET
// Two threads take sorted batches of keys at random, read them with MultiGet, and write 250 bytes for each.
#include <pthread.h>
#include <rocksdb/c.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>

enum { THREADS = 2, EPOCH = 1 << 16, BATCH = 1 << 10, VALUE = 250 };
static rocksdb_t *db;
static uint64_t keys, records;

static void check(char *error) {
    if (!error) return;
    fprintf(stderr, "rocksdb: %s\n", error);
    exit(1);
}

static int compare(const void *a, const void *b) { return __builtin_memcmp(a, b, 8); }

static void *work(void *thread) {
    rocksdb_readoptions_t *reading = rocksdb_readoptions_create();
    rocksdb_readoptions_set_async_io(reading, 1);
    rocksdb_writeoptions_t *writing = rocksdb_writeoptions_create();
    rocksdb_writeoptions_disable_WAL(writing, 1);
    rocksdb_column_family_handle_t *family = rocksdb_get_default_column_family_handle(db);
    rocksdb_writebatch_t *changes = rocksdb_writebatch_create();
    uint64_t epoch[EPOCH];
    char value[VALUE] = {0};
    for (uint64_t done = (uintptr_t)thread * EPOCH; done < records; done += THREADS * EPOCH) {
        for (int i = 0; i < EPOCH; i++) epoch[i] = __builtin_bswap64((done + i < keys ? done + i : random() % keys) * 0x9E3779B97F4A7C15);
        qsort(epoch, EPOCH, 8, compare);
        for (int start = 0; start < EPOCH; start += BATCH) {
            const char *names[BATCH];
            size_t sizes[BATCH];
            rocksdb_pinnableslice_t *found[BATCH];
            char *errors[BATCH] = {0};
            for (int i = 0; i < BATCH; i++) names[i] = (char *)(epoch + start + i), sizes[i] = 8;
            rocksdb_batched_multi_get_cf(db, reading, family, BATCH, names, sizes, found, errors, 1);
            for (int i = 0; i < BATCH; i++) {
                check(errors[i]);
                if (found[i]) rocksdb_pinnableslice_destroy(found[i]);
                rocksdb_writebatch_put(changes, names[i], 8, value, VALUE);
            }
            rocksdb_write(db, writing, changes, errors);
            check(errors[0]);
            rocksdb_writebatch_clear(changes);
        }
    }
    return NULL;
}

int main(int argc, char **argv) {
    if (argc != 5) return 2;
    keys = strtoull(argv[2], NULL, 10), records = strtoull(argv[3], NULL, 10);
    uint64_t budget = strtoull(argv[4], NULL, 10);
    rocksdb_options_t *options = rocksdb_options_create();
    rocksdb_options_set_create_if_missing(options, 1);
    rocksdb_options_set_compression(options, rocksdb_no_compression);
    rocksdb_options_optimize_for_point_lookup(options, budget / 8 >> 20);
    rocksdb_options_set_write_buffer_size(options, budget / 8);
    char *error = NULL;
    db = rocksdb_open(options, argv[1], &error);
    check(error);
    pthread_t threads[THREADS];
    for (uintptr_t i = 0; i < THREADS; i++) pthread_create(threads + i, NULL, work, (void *)i);
    for (int i = 0; i < THREADS; i++) pthread_join(threads[i], NULL);
}
