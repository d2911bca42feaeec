// The border between Dataprism and a plug-in, for C and for every language that can call it.
//
// A plug-in is a shared library that exports one function, `dataprism_plugin`. That lists its items: functions,
// processors, sources and sinks. Rows cross the border in batches, as arrays of Arrow's C data interface.
// docs/plugins.md has the rest. Later releases only add to this file, and load what was built with it.
#ifndef DATAPRISM_PLUGIN_H
#define DATAPRISM_PLUGIN_H

#include <stdint.h>
#include <stdlib.h>

#ifdef __cplusplus
extern "C" {
#endif

/// The version of this interface. A node refuses a plug-in with a higher one than it knows.
#define DATAPRISM_PLUGIN_INTERFACE 1

// Arrow's specification fixes these names and layouts: https://arrow.apache.org/docs/format/CDataInterface.html
#ifndef ARROW_C_DATA_INTERFACE
#define ARROW_C_DATA_INTERFACE

#define ARROW_FLAG_DICTIONARY_ORDERED 1
#define ARROW_FLAG_NULLABLE 2
#define ARROW_FLAG_MAP_KEYS_SORTED 4

struct ArrowSchema {
    const char *format;
    const char *name;
    const char *metadata;
    int64_t flags;
    int64_t n_children;
    struct ArrowSchema **children;
    struct ArrowSchema *dictionary;
    void (*release)(struct ArrowSchema *);
    void *private_data;
};

struct ArrowArray {
    int64_t length;
    int64_t null_count;
    int64_t offset;
    int64_t n_buffers;
    int64_t n_children;
    const void **buffers;
    struct ArrowArray **children;
    struct ArrowArray *dictionary;
    void (*release)(struct ArrowArray *);
    void *private_data;
};

#endif

/// An argument, or a column of a result. Its SQL type determines its Arrow format:
///
///     boolean   b       real              f      date          tdD         interval   tin
///     smallint  s       double precision  g      time          ttu         uuid       w:16
///     integer   i       text              u      timestamp     tsu:        TYPE[]     +l
///     bigint    l       bytea             z      timestamptz   tsu:UTC
///
/// numeric, json, jsonb and ranges travel as their text (u).
typedef struct DataprismField {
    /// May be NULL for an argument, and for the only column of a result.
    const char *name;
    const char *type;
    /// With 0, this argument is never NULL: such a row gives NULL or no rows, and aggregates skip it.
    /// Results may always be NULL.
    int32_t takes_null;
} DataprismField;

/// One call with a batch of rows. It belongs to the node, and ends when the plug-in returns.
typedef struct DataprismCall {
    /// A struct array (+s) with one child for each argument, and at least one row. All offsets are 0.
    /// The node releases it afterwards, unless the plug-in has moved it.
    struct ArrowArray *input;
    /// The plug-in moves its result here. The node releases it later, on any thread.
    struct ArrowArray *output;
    /// The formats of the two. They are only lent.
    const struct ArrowSchema *input_schema;
    const struct ArrowSchema *output_schema;
    /// Says that a row of the input has an error, which makes it a dead letter. The output's value for it is ignored.
    /// Row -1 stands for the whole batch, and no output is needed: the node then calls again with parts of the batch,
    /// until it has found the rows. The message is UTF-8, and is copied.
    void (*fail)(struct DataprismCall *call, int64_t row, const char *message);
    /// For `fail`.
    void *node;
} DataprismCall;

struct DataprismItem;

/// Computes a batch. Many threads call it at once. A row's result must depend on that row alone.
typedef void (*DataprismCompute)(const struct DataprismItem *item, DataprismCall *call);

/// What an item is, and so what its `compute` gets and gives.
enum {
    /// The output has one value for each row.
    DATAPRISM_SCALAR = 1,
    /// The output is a struct array. Its first child (i) says from which input row each row comes, in ascending order.
    /// The columns follow.
    DATAPRISM_TABLE = 2,
    /// Each input row is a group, and each argument is a list (+l) of the group's values. The output has one value for
    /// each group. With `add`, the input has only the groups' states (z).
    DATAPRISM_AGGREGATE = 3,
    DATAPRISM_PROCESSOR = 4,
    DATAPRISM_SOURCE = 5,
    DATAPRISM_SINK = 6,
};

/// One thing that a plug-in offers. It must stay as it is for as long as the process lives.
typedef struct DataprismItem {
    int32_t kind;
    /// Lower-case letters, digits and underscores.
    const char *name;
    /// From 1 on. Raise it whenever a result or a state may differ: views are bound to the name and the version.
    int32_t version;
    /// One sentence, or NULL.
    const char *help;
    int32_t argument_count;
    const DataprismField *arguments;
    int32_t result_count;
    const DataprismField *results;
    DataprismCompute compute;
    /// For an aggregate that keeps a state instead of its rows, else NULL. The input has the groups' states (z, NULL at
    /// first), and then the lists. The output has their new states. The order of all rows must not matter.
    DataprismCompute add;
    /// Like `add`, and exactly undoes it. Without it, the node keeps the rows of groups that can lose some.
    DataprismCompute remove;
    /// What other kinds need besides, else NULL.
    const void *methods;
    /// For the plug-in's own use.
    void *data;
} DataprismItem;

typedef struct DataprismPlugin {
    /// DATAPRISM_PLUGIN_INTERFACE.
    int32_t interface_version;
    const char *name;
    int32_t item_count;
    const DataprismItem *items;
} DataprismPlugin;

/// The plug-in defines this. The node calls it once, when it starts.
#ifndef __swift__
__attribute__((visibility("default"))) const DataprismPlugin *dataprism_plugin(void);
#endif

// The rest is for plug-ins that use no Arrow library.

/// Whether a row of an input's column is NULL.
static inline int dataprism_is_null(const struct ArrowArray *column, int64_t row) {
    const uint8_t *bits = (const uint8_t *)column->buffers[0];
    return bits != NULL && !(bits[row >> 3] >> (row & 7) & 1);
}

static inline void dataprism_release_values(struct ArrowArray *column) {
    free(column->private_data);
    column->release = NULL;
}

/// Makes `column` an array of `rows` values of `size` bytes without NULLs, and returns the values, which are zeros.
/// Returns NULL if there is no memory.
static inline void *dataprism_new_values(struct ArrowArray *column, int64_t rows, size_t size) {
    const void **buffers = (const void **)calloc(1, 2 * sizeof(void *) + (size_t)rows * size);
    if (buffers == NULL) return NULL;
    buffers[1] = buffers + 2;
    const struct ArrowArray made = {rows, 0, 0, 2, 0, buffers, NULL, NULL, dataprism_release_values, buffers};
    *column = made;
    return buffers + 2;
}

#ifdef __cplusplus
}
#endif

#endif
