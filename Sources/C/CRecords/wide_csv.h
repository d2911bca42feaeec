// Gives a line of CSV the log's spelling from bit masks, without a step for each field. See dp_translate.
#pragma once
#include "structure.h"

namespace dp::wide {

// Writes a byte at the marked ones of 64 places.
DP_INLINE void overwrite(char *at, uint64_t marked, char byte) {
    const __m256i spread = _mm256_setr_epi64x(0, 0x0101010101010101, 0x0202020202020202, 0x0303030303030303);
    const __m256i own_bit = _mm256_set1_epi64x(int64_t(0x8040201008040201));
    for (unsigned part = 0; part < 64; part += 32) {
        auto *place = reinterpret_cast<__m256i_u *>(at + part);
        const __m256i chosen = _mm256_cmpeq_epi8(_mm256_shuffle_epi8(_mm256_set1_epi32(int(marked >> part)), spread) & own_bit, own_bit);
        *place = _mm256_blendv_epi8(*place, _mm256_set1_epi8(byte), chosen);
    }
}

size_t translate(const char *record, size_t length, const dp_spelling *spelling, char *row) {
    const auto [delimiter, decimal, has_quotes, count, numbers] = *spelling;
    std::memcpy(row, record, length);
    Follower after_end{1}, after_quote, after_minus, after_digit, after_fraction;
    uint64_t wrong = 0, in_string = 0;
    size_t fields = 0;
    for (size_t at = 0; at <= length; at += 64) {
        const Chunk chunk(row + at);
        const uint64_t line_end = length - at < 64 ? uint64_t(1) << (length - at) : 0, own = line_end - 1;
        const uint64_t quotes = chunk.equal('"') & own, strings = parities(quotes) ^ in_string;
        in_string = uint64_t(int64_t(strings) >> 63);
        const uint64_t ends = (chunk.equal(delimiter) & own & ~strings) | line_end, starts = after_end(ends, 0);
        // A quote opens a field, closes one, or is doubled.
        const uint64_t closed = after_quote(quotes & ~strings, 0);
        wrong |= has_quotes ? (quotes & strings & ~(starts | closed)) | (closed & ~(ends | quotes)) : quotes;

        const uint64_t ahead = fields < 64 ? numbers >> fields : 0;
        const uint64_t in_number = (parities(_pdep_u64(ahead ^ ahead >> 1, ends)) ^ -(ahead & 1)) & own & ~ends;
        const uint64_t digits = chunk.digits() & in_number, minus = chunk.equal('-') & in_number & starts;
        const uint64_t marks = decimal ? chunk.equal(decimal) & in_number : 0;
        wrong |= (in_number & ~(digits | minus | marks)) | (after_minus(minus, 0) & ~digits);
        wrong |= (marks & ~after_digit(digits, 0)) | (after_fraction(marks, digits) & ~ends);

        // These would need quotes.
        wrong |= (chunk.equal(',') | chunk.equal('\n') | chunk.equal('\r')) & own & ~(strings | ends | marks);
        if (delimiter != ',') overwrite(row + at, ends, ',');
        if (decimal != '.') overwrite(row + at, marks, '.');
        fields += size_t(__builtin_popcountll(ends));
    }
    for (; fields > count && record[length - 1] == delimiter; fields--) length--;
    return wrong || in_string || fields != count ? 0 : length;
}

}  // namespace dp::wide
