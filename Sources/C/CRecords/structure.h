// Checks the grammar of a JSON object or array from bit masks, 64 bytes at a time. Only the wide reader has it.
//
// Each mask has one bit for each byte, the first byte's lowest. Adding a bit to a run of ones carries it behind that run.
// So one addition passes over all blanks of a block, or all keys.
#pragma once

namespace dp::DP_READER {

struct Chunk {
    __m256i low, high;

    DP_INLINE explicit Chunk(const char *at) {
        std::memcpy(&low, at, 32);
        std::memcpy(&high, at + 32, 32);
    }
    static DP_INLINE uint64_t join(__m256i low, __m256i high) {
        return uint32_t(_mm256_movemask_epi8(low)) | uint64_t(_mm256_movemask_epi8(high)) << 32;
    }
    // The bytes that are this one, once they have the bits of `added`.
    DP_INLINE uint64_t equal(char byte, char added = 0) const {
        const __m256i wanted = _mm256_set1_epi8(byte), more = _mm256_set1_epi8(added);
        return join(_mm256_cmpeq_epi8(low | more, wanted), _mm256_cmpeq_epi8(high | more, wanted));
    }
    DP_INLINE uint64_t digits() const {
        // This makes them the ten lowest bytes.
        const __m256i shift = _mm256_set1_epi8(128 - '0'), bound = _mm256_set1_epi8(-128 + 10);
        return join(_mm256_cmpgt_epi8(bound, _mm256_add_epi8(low, shift)), _mm256_cmpgt_epi8(bound, _mm256_add_epi8(high, shift)));
    }
    // Backslashes, control characters and bytes beyond ASCII.
    DP_INLINE uint64_t unusual() const {
        const __m256i blank = _mm256_set1_epi8(' '), backslash = _mm256_set1_epi8('\\');
        return join(_mm256_cmpgt_epi8(blank, low) | _mm256_cmpeq_epi8(low, backslash),
                    _mm256_cmpgt_epi8(blank, high) | _mm256_cmpeq_epi8(high, backslash));
    }
};

// Finds the byte behind each marked one, and behind the run that begins there. It remembers what goes on in the next block.
struct Follower {
    uint64_t carry = 0;

    DP_INLINE uint64_t operator()(uint64_t marked, uint64_t runs) {
        const uint64_t sum = (2 * marked + carry) + runs;
        carry = (marked >> 63) + (sum < runs);
        return sum & ~runs;
    }
};

// Each bit becomes the parity of those up to it.
DP_INLINE uint64_t parities(uint64_t mask) {
    return uint64_t(_mm_cvtsi128_si64(_mm_clmulepi64_si128(_mm_cvtsi64_si128(int64_t(mask)), _mm_set1_epi8(-1), 0)));
}

// `base` is at the first bracket. Returns what follows the last one, or NULL if the scanner must decide.
template <typename Scanner> DP_INLINE const char *check_structure(Scanner &scanner, const char *base, int levels_max) {
    Follower after_open, before_key, through_key, after_key, after_value, after_scalar;
    // One bit for each open bracket, below a leading one. It is set for an object.
    uint64_t stack = 1, in_string = 0;
    // The bytes of this block that belong to an escape or a character of the one before.
    uint64_t taken = 0;
    for (; base < scanner.last; base += 64) {
        const Chunk chunk(base);
        uint64_t wrong = 0, quotes = chunk.equal('"') & ~taken;
        for (uint64_t left = chunk.unusual() & ~std::exchange(taken, 0); left;) {
            const unsigned place = unsigned(__builtin_ctzll(left));
            const size_t length = scanner.unusual_length(base + place);
            wrong |= uint64_t(length == 0) << place;
            const uint64_t own = ((uint64_t(1) << length) - 1) | 1;
            left &= ~(own << place);
            quotes &= ~(own << place);
            taken = own >> 1 >> (63 - place);
        }
        // With the first quote, and without the last.
        const uint64_t strings = parities(quotes) ^ in_string;
        in_string = uint64_t(int64_t(strings) >> 63);
        const uint64_t opens = chunk.equal('{', 0x20) & ~strings, closes = chunk.equal('}', 0x20) & ~strings;
        const uint64_t commas = chunk.equal(',') & ~strings, colons = chunk.equal(':') & ~strings, blanks = chunk.equal(' ') & ~strings;
        const uint64_t scalars = ~(strings | quotes | opens | closes | commas | colons | blanks);

        uint64_t in_object = -(stack & 1), last_bracket = 0;
        for (uint64_t left = opens | closes; left; left &= left - 1) {
            const uint64_t bit = left & -left, is_object = uint8_t(base[__builtin_ctzll(left)]) >> 5 & 1, before = stack;
            wrong |= closes & bit & -((stack ^ is_object) & 1);
            stack = opens & bit ? 2 * stack + is_object : stack / 2;
            in_object ^= -bit & -((stack ^ before) & 1);
            if (stack >> levels_max > 1) return nullptr;
            if (stack == 1) {
                last_bracket = bit;
                break;
            }
        }

        const uint64_t empty = after_open(opens, blanks) & closes, keys = before_key((opens | commas) & in_object, blanks) & ~empty;
        const uint64_t key_ends = through_key(keys, strings & ~quotes), inner = after_scalar(scalars, 0) & scalars;
        // A key is a string. Colons follow keys, commas and closing brackets follow values, and nothing else follows either.
        wrong |= (keys & ~quotes) | (after_key(key_ends, blanks) ^ colons);
        wrong |= (after_value((quotes & ~strings & ~key_ends) | closes | scalars, blanks) & ~inner) ^ (commas | (closes & ~empty));
        const uint64_t own = 2 * last_bracket - 1;
        if (wrong & own) return nullptr;
        for (uint64_t left = scalars & ~inner & own; left; left &= left - 1) {
            const char *end = scanner.scalar(base + __builtin_ctzll(left));
            if (!end || !((*end == ',') | (*end == ' ') | ((*end | 0x20) == '}'))) return nullptr;
        }
        if (last_bracket) return (base += __builtin_ctzll(last_bracket)) < scanner.last ? base + 1 : nullptr;
    }
    return nullptr;
}

}  // namespace dp::DP_READER
