// Functions on texts of at least one vector. The last vector overlaps the one before, so nothing behind a text is read.
#pragma once
#include "scanner.h"

namespace dp::wide {

static_assert(sizeof(Vector) == DP_WIDE_BYTES);

ptrdiff_t text_characters(const void *bytes, size_t size) {
    const char *text = static_cast<const char *>(bytes);
    ptrdiff_t count = 0;
    for (size_t done = 0; done < size; done += sizeof(Vector)) {
        const size_t at = std::min(done, size - sizeof(Vector));
        count += __builtin_popcountll(vector_bits(load_vector(text + at) >= -64) >> (done - at));
    }
    return count;
}

bool text_case(const void *bytes, size_t size, bool is_upper, void *target) {
    const signed char first = is_upper ? 'a' : 'A', last = is_upper ? 'z' : 'Z';
    Vector seen{};
    for (size_t done = 0; done < size; done += sizeof(Vector)) {
        const size_t at = std::min(done, size - sizeof(Vector));
        Vector text = load_vector(static_cast<const char *>(bytes) + at);
        seen |= text;
        text ^= (text >= first) & (text <= last) & 0x20;
        std::memcpy(static_cast<char *>(target) + at, &text, sizeof text);
    }
    return !vector_bits(seen);
}

}  // namespace dp::wide
