// The work of bench/state_disk.py on RocksDB alone: rocksdb FOLDER KEYS BUDGET SECONDS
// Each record changes a group's sums and its row in the view. A table of half the budget is in front; what it pushes out is written.
// Prints the records a second for new keys, for the newest twentieth of them, and for all of them at random.
#include <rocksdb/c.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

typedef struct { uint64_t key, sums[4]; } Entry;
static rocksdb_t *db;
static rocksdb_readoptions_t *reading;
static rocksdb_writeoptions_t *writing;
static Entry *front;
static size_t places;
static char *error;

static double now(void) {
    struct timespec time;
    clock_gettime(CLOCK_MONOTONIC, &time);
    return (double)time.tv_sec + (double)time.tv_nsec / 1e9;
}

static void check(void) {
    if (!error) return;
    fprintf(stderr, "rocksdb: %s\n", error);
    exit(1);
}

static void change(uint64_t number) {
    for (uint64_t table = 1; table <= 2; table++) {
        // Keys are sorted by their bytes, so neighbours stay together, and they never meet in the table in front.
        uint64_t key = __builtin_bswap64(table << 56 | number);
        Entry *entry = front + (2 * number + table) % places;
        if (entry->key != key) {
            if (entry->key) rocksdb_put(db, writing, (char *)&entry->key, 8, (char *)entry->sums, sizeof entry->sums, &error);
            size_t length;
            char *found = rocksdb_get(db, reading, (char *)&key, 8, &length, &error);
            check();
            *entry = (Entry){.key = key};
            if (found) memcpy(entry->sums, found, sizeof entry->sums);
            rocksdb_free(found);
        }
        entry->sums[0]++;
        entry->sums[1] += number * 7919 % 100003;
    }
}

int main(int argc, char **argv) {
    if (argc != 5) return 2;
    uint64_t keys = strtoull(argv[2], NULL, 10), budget = strtoull(argv[3], NULL, 10);
    front = calloc(places = budget / 2 / sizeof(Entry), sizeof(Entry));
    rocksdb_options_t *options = rocksdb_options_create();
    rocksdb_options_set_create_if_missing(options, 1);
    rocksdb_options_optimize_for_point_lookup(options, budget / 4 >> 20);
    rocksdb_options_set_write_buffer_size(options, budget / 8);
    db = rocksdb_open(options, argv[1], &error);
    check();
    reading = rocksdb_readoptions_create();
    writing = rocksdb_writeoptions_create();
    rocksdb_writeoptions_disable_WAL(writing, 1);
    double began = now();
    for (uint64_t number = 0; number < keys; number++) change(number);
    printf("%.0f\n", (double)keys / (now() - began));
    for (int is_any = 0; is_any < 2; is_any++) {
        uint64_t count = 0, range = is_any ? keys : keys / 20;
        for (began = now(); count % 1024 || now() - began < atof(argv[4]); count++) change(keys - 1 - (uint64_t)random() % range);
        printf("%.0f\n", (double)count / (now() - began));
    }
    rocksdb_close(db);
}
