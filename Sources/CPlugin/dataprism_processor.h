// Processors: items of the kind DATAPRISM_PROCESSOR, whose `methods` point to a DataprismProcessor.
#ifndef DATAPRISM_PROCESSOR_H
#define DATAPRISM_PROCESSOR_H

#include "dataprism_plugin.h"

/// Some keys, each with its state and its next rows. The keys are numbered from 0. All of it is only lent.
/// Times are microseconds since 1970.
typedef struct DataprismProcessorCall {
    int32_t key_count;
    /// The state of key k is the bytes from state_starts[k] up to state_starts[k + 1]. A new key has none.
    const uint32_t *state_starts;
    const uint8_t *states;
    /// The rows of key k end at row_ends[k], and begin where those of key k - 1 end. A key may have none.
    const int32_t *row_ends;
    /// The time of each row. Within a key, they ascend.
    const int64_t *times;
    /// A struct array with one child for each argument. All offsets are 0.
    const struct ArrowArray *input;
    /// Before a row, the key's timers with an earlier time fire. After its last row, those up to this time fire.
    int64_t until;
    /// The plug-in moves a struct array here, unless it gives no rows. Its children are the key's number (i), the time
    /// of the row or timer that gave the row (l), and the item's results.
    struct ArrowArray *output;
    /// Call it once for each key, in order. The state is copied, and must have the key's timers too. An empty one is
    /// forgotten. `wake` is the time of the next timer, or INT64_MAX. `taken` is the number of rows that the key has
    /// taken. To keep the output small, it may stop after any row or timer: the node then calls again.
    void (*keep)(struct DataprismProcessorCall *call, const void *state, int64_t size, int64_t wake, int32_t taken);
    /// Makes a dead letter of a row, or of a timer if `row` is -1. The plug-in must leave the state as it was before
    /// that. Key -1 stands for the whole call, which then changes nothing. The node then calls for each key alone.
    void (*fail)(struct DataprismProcessorCall *call, int32_t key, int32_t row, int64_t time, const char *message);
    /// For `keep` and `fail`.
    void *node;
} DataprismProcessorCall;

typedef struct DataprismProcessor {
    /// Many threads call it at once. What it makes of a key must not depend on how the rows are divided among calls.
    void (*run)(const DataprismItem *item, DataprismProcessorCall *call);
} DataprismProcessor;

#endif
