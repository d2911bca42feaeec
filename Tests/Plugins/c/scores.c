// Functions with versions, and functions that break the rules. Tests change the macros.
#include <stdatomic.h>
#include <string.h>

#include "dataprism_plugin.h"

#ifndef VERSION
#define VERSION 1
#endif
#ifndef INTERFACE
#define INTERFACE DATAPRISM_PLUGIN_INTERFACE
#endif
#ifndef TYPE
#define TYPE "bigint"
#endif

static const int64_t *numbers(DataprismCall *call) { return call->input->children[0]->buffers[1]; }

static int64_t *results(DataprismCall *call) { return dataprism_new_values(call->output, call->input->length, 8); }

// Ten times the number. Later versions add to numbers from 100 on.
static void score(const DataprismItem *item, DataprismCall *call) {
    int64_t *out = results(call);
    for (int64_t row = 0; row < call->input->length; row++) {
        int64_t number = numbers(call)[row];
        if (number == 666) __builtin_trap();
        if (number < 0) call->fail(call, row, "it is negative");
        out[row] = number * 10 + (number >= 100 ? item->version - 1 : 0);
    }
}

static void ticket(const DataprismItem *item, DataprismCall *call) {
    static atomic_long next;
    int64_t *out = results(call);
    for (int64_t row = 0; row < call->input->length; row++) out[row] = next++;
}

// The text "a" for each row. The last number of a batch says how it is broken.
static void broken(const DataprismItem *item, DataprismCall *call) {
    int64_t rows = call->input->length, way = numbers(call)[rows - 1];
    if (way == 1) return;
    const void **buffers = calloc(1, 3 * sizeof(void *) + (size_t)rows * 5 + 4);
    int32_t *ends = (int32_t *)(buffers + 3);
    char *text = (char *)(ends + rows + 1);
    for (int32_t row = 0; row <= rows; row++) ends[row] = way == 2 ? -row : row;
    memset(text, way == 3 ? 0xFF : 'a', (size_t)rows);
    buffers[1] = ends, buffers[2] = text;
    *call->output = (struct ArrowArray){
        way == 4 ? rows - 1 : rows, 0, 0, way == 5 ? 2 : 3, 0, buffers, NULL, NULL, dataprism_release_values, buffers};
}

static const DataprismField number = {.type = TYPE}, text = {.type = "text"};

static const DataprismItem items[] = {
    {DATAPRISM_SCALAR, "score", VERSION, "Ten times the number.", 1, &number, 1, &number, score},
    {DATAPRISM_SCALAR, "ticket", 1, NULL, 1, &number, 1, &number, ticket},
    {DATAPRISM_SCALAR, "broken", 1, NULL, 1, &number, 1, &text, broken},
};

const DataprismPlugin *dataprism_plugin(void) {
    static const DataprismPlugin plugin = {INTERFACE, "scores", 3, items};
    return &plugin;
}
