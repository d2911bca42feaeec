// A processor whose state is in the archive `processor`. Never change what it stores or gives.
// It sums a key's amounts, and gives the sum when the key has been silent for a minute.
#include <string.h>

#include "dataprism_processor.h"

typedef struct { int64_t sum, wake; } State;

typedef struct {
    struct ArrowArray columns[3], *children[3];
    const void *validity;
} Output;

static void release(struct ArrowArray *array) {
    for (int column = 0; column < 3; column++) {
        if (array->children[column]->release) array->children[column]->release(array->children[column]);
    }
    free(array->private_data);
    array->release = NULL;
}

static void run(const DataprismItem *item, DataprismProcessorCall *call) {
    int64_t room = call->key_count + call->row_ends[call->key_count - 1], count = 0;
    Output *output = calloc(1, sizeof *output);
    int32_t *keys = dataprism_new_values(&output->columns[0], room, 4);
    int64_t *times = dataprism_new_values(&output->columns[1], room, 8);
    int64_t *sums = dataprism_new_values(&output->columns[2], room, 8);
    for (int32_t key = 0, first = 0; key < call->key_count; first = call->row_ends[key++]) {
        State state = {0, INT64_MAX};
        if (call->state_starts[key + 1] > call->state_starts[key]) memcpy(&state, call->states + call->state_starts[key], sizeof state);
        for (int32_t row = first;; row++) {
            int is_end = row == call->row_ends[key];
            if (state.wake != INT64_MAX && (is_end ? state.wake <= call->until : state.wake < call->times[row])) {
                keys[count] = key;
                times[count] = state.wake;
                sums[count++] = state.sum;
                state = (State){0, INT64_MAX};
            }
            if (is_end) break;
            state.sum += ((const int64_t *)call->input->children[0]->buffers[1])[row];
            state.wake = call->times[row] + 60000000;
        }
        call->keep(call, &state, state.wake == INT64_MAX ? 0 : sizeof state, state.wake, call->row_ends[key] - first);
    }
    for (int column = 0; column < 3; column++) {
        output->columns[column].length = count;
        output->children[column] = &output->columns[column];
    }
    *call->output = (struct ArrowArray){count, 0, 0, 1, 3, &output->validity, output->children, NULL, release, output};
}

const DataprismPlugin *dataprism_plugin(void) {
    static const DataprismField amount = {"amount", "bigint", 0}, total = {"total", "bigint", 0};
    static const DataprismProcessor methods = {run};
    static const DataprismItem item = {.kind = DATAPRISM_PROCESSOR, .name = "sessions", .version = 1, .argument_count = 1,
                                       .arguments = &amount, .result_count = 1, .results = &total, .methods = &methods};
    static const DataprismPlugin plugin = {1, "sessions", 1, &item};
    return &plugin;
}
