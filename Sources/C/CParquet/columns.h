// Parquet files by columns, for the archive and for Iceberg, and streams in Arrow's IPC format. The caller does all I/O.
// Functions return why they have failed, or NULL. That text is valid until the thread's next call.
#pragma once
#include "parquet.h"

// Several threads may use a footer at once.
typedef struct dp_footer dp_footer;
typedef struct dp_array dp_array;

// The bytes of a file from an offset on.
typedef struct {
    int64_t offset;
    dp_parquet_bytes bytes;
} dp_piece;

// A column in Arrow's layout. Of lists, the first four members are about their elements.
typedef struct {
    size_t count;
    const void *valid, *values, *bytes;
    size_t rows;
    const void *lists_valid;
    const int32_t *list_offsets;
    // Whether it was read with 32 bits, though 64 were wanted.
    int is_narrow;
} dp_values;

typedef struct {
    // As for `add_column` of parquet.h.
    char kind;
    int precision, scale;
    // Iceberg's numbers. The second is 0 unless it is a list.
    int id, element_id;
    int is_required;
} dp_type_of_field;

typedef struct {
    void (*add_field)(dp_parquet_writer *, const char *name, dp_type_of_field);
    // Column 0 begins a row group. `chunk` is the column in the file, until the next call.
    const char *(*write_column)(dp_parquet_writer *, int column, dp_values, dp_piece *chunk);
    // Adds bytes between two row groups, which other readers never see.
    const char *(*write_aside)(dp_parquet_writer *, dp_parquet_bytes, dp_piece *chunk);
    const char *(*finish)(dp_parquet_writer *, const char *note, dp_parquet_bytes *file);

    // `outline` is the JSON of `ParquetFooter.Outline`. It lives as long as the footer.
    const char *(*open)(dp_piece tail, dp_footer **, dp_parquet_bytes *outline);
    void (*free_footer)(dp_footer *);
    // The values live as long as the array.
    const char *(*read_column)(const dp_footer *, int group, int column, dp_type_of_field, dp_piece chunk, dp_array **, dp_values *);
    void (*free_array)(dp_array *);
    // Lets `read` of parquet.h give these columns of a group, under other names. A zero byte ends each name.
    // The chunks must stay where they are.
    const char *(*open_rows)(dp_parquet_reader *, const dp_footer *, int group, size_t count, const int *columns, const char *names,
                             const dp_piece *chunks);

    void (*add_stream_field)(dp_parquet_writer *, const char *name, dp_type_of_field, const char *sql_type);
    // Writes a batch with values for each field, and gives the stream's next bytes. A negative count ends the stream.
    const char *(*write_stream)(dp_parquet_writer *, const dp_values *, int64_t count, dp_parquet_bytes *stream);
    // Lets `read` of parquet.h give the rows of a stream. Its bytes must stay where they are.
    const char *(*open_stream)(dp_parquet_reader *, dp_parquet_bytes stream);
} dp_columns;

#define DP_COLUMNS_SYMBOL "dp_columns_2"
