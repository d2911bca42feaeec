// What the generators of records share. Each is called as `PROGRAM FOLDER RECORDS FILES`, and the same arguments give the
// same bytes. Record i goes to file i modulo FILES, so that all files move through the same times.
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#define COUNT(array) (sizeof(array) / sizeof *(array))
#define PICK(array) ((array)[below(COUNT(array))])

// 1 March 2026, in milliseconds since 1970.
static const int64_t BASE = 1772323200000;

static uint64_t state = 24;
static char line[16384], *end;

// Equal numbers give equal bits, so that a customer or a device always has the same properties.
static inline uint64_t mix(uint64_t x) {
    x = (x ^ x >> 30) * 0xbf58476d1ce4e5b9;
    x = (x ^ x >> 27) * 0x94d049bb133111eb;
    return x ^ x >> 31;
}

static inline uint64_t draw(void) { return mix(state += 0x9e3779b97f4a7c15); }

static inline uint64_t below(uint64_t limit) { return draw() % limit; }

// Small numbers come more often.
static inline uint64_t skewed(uint64_t limit) { return below(below(limit) + 1); }

static inline int percent(uint64_t chance) { return below(100) < chance; }

static inline void put(const char *text) { end = stpcpy(end, text); }

// With zeros in front, up to `width` digits.
static inline void digits(uint64_t value, int width) {
    char reversed[24];
    int count = 0;
    do reversed[count++] = (char)('0' + value % 10);
    while ((value /= 10) || count < width);
    while (count) *end++ = reversed[--count];
}

static inline void number(uint64_t value) { digits(value, 1); }

static inline void hex(uint64_t value, int width) {
    while (width--) *end++ = "0123456789abcdef"[value >> 4 * width & 15];
}

// `value` counts units of the last place.
static inline void decimal(int64_t value, int places, char mark) {
    uint64_t unit = 1, size = (uint64_t)llabs(value);
    for (int place = 0; place < places; place++) unit *= 10;
    if (value < 0) put("-");
    number(size / unit);
    *end++ = mark;
    digits(size % unit, places);
}

static inline void uuid(void) {
    hex(draw(), 8), put("-"), hex(draw(), 4), put("-4"), hex(draw(), 3), put("-");
    hex(0x8000 | below(0x4000), 4), put("-"), hex(draw(), 12);
}

static inline void date(int64_t milliseconds) {
    time_t seconds = milliseconds / 1000;
    struct tm day;
    gmtime_r(&seconds, &day);
    digits(day.tm_year + 1900, 4), put("-"), digits(day.tm_mon + 1, 2), put("-"), digits(day.tm_mday, 2);
}

static inline void date_and_time(int64_t milliseconds, const char *between) {
    int64_t second = milliseconds / 1000 % 86400;
    date(milliseconds), put(between);
    digits(second / 3600, 2), put(":"), digits(second / 60 % 60, 2), put(":"), digits(second % 60, 2);
}

// ISO 8601 with milliseconds, in a zone that is `offset` minutes ahead of UTC.
static inline void iso_time(int64_t milliseconds, int offset) {
    date_and_time(milliseconds + offset * 60000, "T"), put("."), digits(milliseconds % 1000, 3);
    if (offset == 0) put("Z");
    else put(offset < 0 ? "-" : "+"), digits(abs(offset) / 60, 2), put(":"), digits(abs(offset) % 60, 2);
}

// Writes the files. `header` may be NULL. `record` gets the record's number, and that of all records.
static int generate(int argc, char **argv, const char *suffix, void (*header)(void), void (*record)(int64_t, int64_t)) {
    int64_t records = argc < 4 ? 0 : atoll(argv[2]), files = argc < 4 ? 0 : atoll(argv[3]);
    if (records < 1 || files < 1) return fprintf(stderr, "usage: %s FOLDER RECORDS FILES\n", argv[0]), 2;
    for (int64_t part = 0; part < files; part++) {
        char path[4096];
        snprintf(path, sizeof path, "%s/part-%d.%s", argv[1], (int)part, suffix);
        FILE *file = fopen(path, "w");
        if (!file) return perror(path), 1;
        if (header) end = line, header(), fwrite(line, 1, end - line, file);
        for (int64_t index = part; index < records; index += files)
            end = line, record(index, records), fwrite(line, 1, end - line, file);
        if (ferror(file) || fclose(file)) return perror(path), 1;
    }
    return 0;
}
