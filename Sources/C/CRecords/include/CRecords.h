#pragma once
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#ifdef __cplusplus
extern "C" {
#endif

// Decodes batches of records, JSON objects or comma-separated values, straight into columns. A decoder belongs to one thread.

typedef enum {
    DP_BOOLEAN, DP_INT16, DP_INT32, DP_INT64, DP_NUMERIC, DP_REAL, DP_DOUBLE, DP_TEXT, DP_TIMESTAMP, DP_TIMESTAMPTZ, DP_INTERVAL,
    DP_DATE,
    // Only for dp_parse_value: types of a fixed number of bytes; any number; any number as JSON text.
    DP_FIXED, DP_BYTES, DP_JSON
} dp_type;

// What the quick reader must know of a type that the general one leaves to dp_parse_value.
typedef enum {
    DP_NO_DETAIL, DP_JSONB, DP_JSON_TEXT, DP_UUID,
    // With a limit: the most characters, or the digits behind the seconds.
    DP_VARCHAR, DP_CHAR, DP_ROUNDED_TIMESTAMP, DP_ROUNDED_TIMESTAMPTZ,
    DP_INT32_ARRAY, DP_INT64_ARRAY, DP_REAL_ARRAY, DP_DOUBLE_ARRAY, DP_TEXT_ARRAY
} dp_detail;

typedef struct {
    const char *name;      // UTF-8, copied. Other names may follow, each behind a zero byte
    size_t name_length;
    dp_type type;
    dp_detail detail;
    size_t limit;
    size_t stride;         // bytes of a value; 4 for types of no fixed size
    int is_nullable;
    int is_key;            // set in tombstones
    int precision;         // of numeric; 0 for none
    int scale;
} dp_column;

typedef struct dp_decoder dp_decoder;

// Reads a text that is not a plain ISO timestamp (out: int64 microseconds since 1970) or an interval (out: 16 bytes).
// Returns 0 if it is neither.
typedef int (*dp_parse_time)(const char *text, size_t length, dp_type type, void *out);

// Reads a string's contents or another value's JSON text. Returns the value's bytes or an error message; both are valid
// until the next call.
typedef const char *(*dp_parse_value)(void *context, size_t column, int is_string, const char *text, size_t length,
                                      const void **out, size_t *out_length);

// The rules that turn text into values. Strict: a JSON value has its column's type, and a field the column's exact
// name. Lenient: also reads what PostgreSQL's input functions read.
typedef enum { DP_STRICT, DP_LENIENT } dp_rules;

// The unit of a number where a time is expected. DP_FOUND: seconds, microseconds or nanoseconds if that gives a time in
// the years 2001 to 2100, else milliseconds. DP_PLAUSIBLE: the same, but a number other than 0 is refused unless it
// gives a time in those years.
typedef enum { DP_FOUND, DP_SECONDS, DP_MILLISECONDS, DP_MICROSECONDS, DP_NANOSECONDS, DP_PLAUSIBLE } dp_time_unit;

dp_decoder *dp_decoder_new(const dp_column *columns, size_t count, dp_parse_time parse_time, dp_parse_value parse_value,
                           void *context, dp_rules rules, dp_time_unit time_unit);
void dp_decoder_free(dp_decoder *decoder);

// Before its first record: the decoder refuses a JSON record that has fields but fills no column, and one that lacks a
// column but has its name in another style, such as orderId for order_id.
void dp_decoder_check_names(dp_decoder *decoder);

// The value of a column if a JSON record has no field for it. If its type has a fixed size, the bytes must not exceed
// the column's stride.
void dp_decoder_set_default(dp_decoder *decoder, size_t column, const void *value, size_t length);

// Whether the processor has AVX2, and $DATAPRISM_VECTORS is not "narrow".
bool dp_is_wide(void);
// Before its first record: the decoder does without AVX2.
void dp_decoder_narrow(dp_decoder *decoder);

// Begins a batch, whose rows are numbered from 0.
void dp_decoder_begin(dp_decoder *decoder);

// What somebody reads of a value. All of a record is checked, but the rest need not be built. Of a jsonb value, parts are
// members of an object or the elements of an array; an object or an array may then lack all others.
// With DP_WRITTEN, a jsonb value is whole, and may be its text.
typedef enum { DP_WHOLE, DP_NOTHING, DP_PARTS, DP_WRITTEN } dp_extent;
typedef struct dp_need dp_need;

// These belong to the decoder. Each is DP_WHOLE until it is set, which also removes its parts.
dp_need *dp_decoder_need(dp_decoder *decoder, size_t column);
dp_need *dp_need_add_member(dp_need *need, const char *key, size_t length);
dp_need *dp_need_add_elements(dp_need *need);
void dp_need_set(dp_need *need, dp_extent extent);

// Appends a row for each of the first records, as long as they are ordinary and valid by the lenient rules, and have at
// most `record_bytes_max` bytes. Returns how many, and moves `position` behind them. The records lie in `size` bytes, a
// key before each value; `lengths` has the two lengths of each, -1 for none.
size_t dp_decoder_add_ordinary(dp_decoder *decoder, int is_csv, const char *bytes, size_t size, size_t *position,
                               const int32_t *lengths, size_t count, size_t record_bytes_max);

// Decodes any one JSON record. `readable` bytes from `record` on may be read; if that is less than `length` plus 128, the record
// is copied first. Returns NULL and appends a row, or returns an error message, valid until the next call, and appends
// nothing.
const char *dp_decoder_add(dp_decoder *decoder, const char *record, size_t length, size_t readable, int is_tombstone);

// Does the same for a record of comma-separated values in the columns' order, by the lenient rules. An empty field
// without quotes is NULL; one with quotes is NULL unless the column is text.
const char *dp_decoder_add_fields(dp_decoder *decoder, const char *record, size_t length, int is_tombstone);

// The microseconds since 1970 that a number means; 0 if they are out of range.
int dp_epoch_time(int64_t number, dp_time_unit unit, int64_t *micros);
// The unit that DP_FOUND means for a number, and whether the time is then in the years 2001 to 2100.
dp_time_unit dp_found_unit(int64_t number);
int dp_is_plausible_time(int64_t number);
// What follows the number in the message for a time that DP_PLAUSIBLE refuses.
const char *dp_unclear_time(void);

// Fields of records that match no column, by name, with the number of records that have them. Only the first 32 names
// are kept. Returns 0 if there is no such field.
const char *dp_decoder_unknown(const dp_decoder *decoder, size_t index, size_t *length, int64_t *records);

size_t dp_decoder_rows(const dp_decoder *decoder);

// The values of a column: 1, 2, 4 or 8 bytes each; numeric 32 (mantissa of 16, scale of 4, padding); interval and uuid
// 16. For types of no fixed size, the end offset of each row, 4 bytes.
const void *dp_decoder_values(const dp_decoder *decoder, size_t column);
// One byte per row: 1 for a value, 0 for NULL.
const uint8_t *dp_decoder_valid(const dp_decoder *decoder, size_t column);
int dp_decoder_has_nulls(const dp_decoder *decoder, size_t column);
// The bytes of a column of no fixed size.
const char *dp_decoder_text(const dp_decoder *decoder, size_t column, size_t *length);

// 1 if the record is a JSON object whose last field "_deleted" is true, else 0. May be called from any thread.
int dp_has_tombstone_mark(const char *record, size_t length);

typedef enum { DP_KEPT, DP_DELETED, DP_MARK_MALFORMED } dp_mark;

// What a JSON object says by its fields "_deleted" and "__deleted", as far as they are asked for: true, 1, or one of them as a string
// deletes; false, 0, null or no such field does not. May be called from any thread.
dp_mark dp_deletion_mark(const char *record, size_t length, int reads_usual, int reads_debezium);

// A field of a record with delimiters, without its quotes.
typedef struct {
    size_t start, end;
    bool is_quoted;
    // It has no quotes around it, and no comma, double quote or line end in it.
    bool is_plain;
} dp_field;

// Finds the fields of a record, and writes the first `capacity`. Returns their number, or 0 if the quoting is broken.
// `quote` is 0 for none. With `is_spaced`, a blank behind a delimiter belongs to no field.
size_t dp_split(const char *record, size_t length, char delimiter, char quote, bool is_spaced, dp_field *fields, size_t capacity);

// Writes a record of `count` fields, at least one, with commas and decimal points. Returns its length, or 0 unless the record is simple:
// it has no double quote, and its numbers have no other marks than `decimal`. `row` must have dp_respell_room bytes.
size_t dp_respell(const char *record, size_t length, char delimiter, char decimal, const bool *is_number, size_t count, char *row);
size_t dp_respell_room(size_t length, size_t count);

typedef struct {
    char delimiter, decimal;
    bool has_quotes;
    size_t count;
    // One bit for each of the first 64 fields: whether it is a number to convert. No later one may be.
    uint64_t numbers;
} dp_spelling;

// As dp_respell, but with AVX2, and only if no byte has to move. Fields may be in double quotes. Returns 0 without AVX2.
size_t dp_translate(const char *record, size_t length, const dp_spelling *spelling, char *row);

// The next two need a text of at least this many bytes.
#define DP_WIDE_BYTES 32
// Counts the characters of UTF-8. Returns -1 without AVX2.
ptrdiff_t dp_text_characters(const void *text, size_t size);
// Writes ASCII in upper or lower case. Returns false without AVX2, or for other text.
bool dp_text_case(const void *text, size_t size, bool is_upper, void *target);

#ifdef __cplusplus
}
#endif
