// Card payments with their id and time in a nested object: events FOLDER RECORDS FILES. One in twenty comes twice.
// They come at a steady rate, so more records cover a longer time. merchants.dim has a row for each merchant.
#include "records.h"

static void event(int64_t index, int64_t records) {
    (void)records;
    int64_t id = index >= 40 && percent(5) ? index - 40 : index;
    uint64_t bits = mix((uint64_t)id + 1);
    put("{\"meta\":{\"id\":"), number(id), put(",\"at\":"), number(BASE + id * 15), put(",\"source\":\"terminal\"}");
    put(",\"card\":\"card_"), hex(mix(bits % 100000), 12), put("\",\"merchant\":"), number((bits >> 20) % 5000);
    put(",\"amount\":"), decimal((bits >> 40) % 50000 + 1, 2, '.'), put("}\n");
}

int main(int argc, char **argv) {
    if (argc > 1) {
        snprintf(line, sizeof line, "%s/merchants.dim", argv[1]);
        FILE *file = fopen(line, "w");
        // The last row moves the watermark past all payments.
        for (int id = 0; file && id <= 5000; id++)
            fprintf(file, "{\"id\":%d,\"trade\":\"trade %d\",\"since\":\"2026-0%d-01T00:00:00Z\"}\n", id, id % 40, id < 5000 ? 1 : 4);
        if (!file || fclose(file)) return perror(line), 1;
    }
    return generate(argc, argv, "json", NULL, event);
}
