// What libdataprism-parquet.so offers. scripts/parquet builds it from parquet.cpp, and a node loads it when it is needed.
// One thread at a time uses a reader or a writer. Functions return why they have failed, or NULL. That text, and the bytes
// that they give, are valid until the next call.
#pragma once
#include <stddef.h>
#include <stdint.h>

typedef struct dp_parquet_reader dp_parquet_reader;
typedef struct dp_parquet_writer dp_parquet_writer;

typedef struct {
    const char *bytes;
    size_t count;
} dp_parquet_bytes;

typedef struct {
    dp_parquet_reader *(*new_reader)(void);
    // Opens a file, or else bytes that stay where they are. Gives a JSON array of the columns: [name, SQL type].
    const char *(*open)(dp_parquet_reader *, int descriptor, dp_parquet_bytes memory, dp_parquet_bytes *columns);
    // The next rows, as a JSON object on each line. No bytes at the end.
    const char *(*read)(dp_parquet_reader *, dp_parquet_bytes *lines);
    void (*free_reader)(dp_parquet_reader *);

    dp_parquet_writer *(*new_writer)(void);
    // `kind` is one of `SinkField.Kind`.
    void (*add_column)(dp_parquet_writer *, const char *name, char kind, int is_list, int precision, int scale);
    // Writes a row group, and gives the file's next bytes. Each value is a 32-bit length, which is -1 for NULL, and its bytes.
    // A list has its number of values in place of the length.
    const char *(*write)(dp_parquet_writer *, dp_parquet_bytes rows, size_t count, dp_parquet_bytes *file);
    const char *(*finish)(dp_parquet_writer *, dp_parquet_bytes *file);
    void (*free_writer)(dp_parquet_writer *);
} dp_parquet;

// The library has a `const dp_parquet` with this name. Its number changes with the interface.
#define DP_PARQUET_SYMBOL "dp_parquet_1"
