// Sales as CSV: sales FOLDER RECORDS. id, customer, region, product, amount, placed.

#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>

static uint64_t state = 1;

static unsigned below(unsigned end) {
    state = state * 6364136223846793005u + 1442695040888963407u;
    return (unsigned)(state >> 33) % end;
}

int main(int count, char **arguments) {
    static const char *regions[] = {"north", "north-east", "east", "south-east", "south", "south-west", "west", "north-west"};
    char path[4096];
    if (count < 3) return 2;
    snprintf(path, sizeof path, "%s/sales.csv", arguments[1]);
    FILE *file = fopen(path, "w");
    if (!file) return 1;
    for (long id = 1, last = atol(arguments[2]); id <= last; id++) {
        unsigned customer = below(100000), region = below(8), product = below(1000), cents = below(100000), second = below(28 * 86400);
        fprintf(file, "%ld,%u,%s,product %u,%u.%02u,2026-02-%02u %02u:%02u:%02u\n", id, customer, regions[region], product, cents / 100,
                cents % 100, second / 86400 + 1, second / 3600 % 24, second / 60 % 60, second % 60);
    }
    return fclose(file) != 0;
}
