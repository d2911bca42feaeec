// Finding and copying bytes, sixteen at a time.
#pragma once
#include <cstdint>
#include <cstdlib>
#include <cstring>
#include <string_view>
#include <utility>

#ifdef __SSE2__
#include <emmintrin.h>
#endif

#define DP_INLINE inline __attribute__((always_inline))
#define DP_LIKELY(condition) __builtin_expect(!!(condition), 1)

namespace dp {

// So many bytes behind a record may be read: by simdjson, by a block, and to compare a key with a name.
constexpr size_t padding = 128;

// Sixteen bytes. They are signed, so all that is not ASCII is below zero.
typedef signed char Block __attribute__((vector_size(16)));

DP_INLINE Block load(const char *at) {
    Block block;
    std::memcpy(&block, at, sizeof block);
    return block;
}

// One bit for each byte of a comparison's result, the first byte's lowest.
template <typename Matches> DP_INLINE unsigned bits(Matches matches) {
#ifdef __SSE2__
    return unsigned(_mm_movemask_epi8((__m128i)matches));
#else
    uint64_t words[2];
    std::memcpy(words, &matches, sizeof words);
    auto gather = [](uint64_t word) { return unsigned((word & 0x8080808080808080) * 0x0002040810204081 >> 56); };
    return gather(words[0]) | gather(words[1]) << 8;
#endif
}

// As memcpy, but short texts need no call. Up to 63 more bytes are read and written.
DP_INLINE void copy_padded(char *target, const char *source, size_t size) {
    if (DP_LIKELY(size <= 32)) std::memcpy(target, source, 32);
    else if (size <= 96) std::memcpy(target, source, 96);
    else std::memcpy(target, source, size);
}

// The length of the character at `at`, which is not ASCII; 0 if that is not valid UTF-8 or goes beyond `end`.
inline size_t character_length(const char *at, const char *end) {
    auto byte = [&](size_t index) { return uint8_t(at[index]); };
    size_t length = byte(0) < 0xC2 ? 0 : byte(0) < 0xE0 ? 2 : byte(0) < 0xF0 ? 3 : byte(0) < 0xF5 ? 4 : 0;
    if (length == 0 || size_t(end - at) < length) return 0;
    // The second byte rules out forms that are too long, surrogates, and what is beyond Unicode.
    uint8_t low = byte(0) == 0xE0 ? 0xA0 : byte(0) == 0xF0 ? 0x90 : 0x80;
    uint8_t high = byte(0) == 0xED ? 0x9F : byte(0) == 0xF4 ? 0x8F : 0xBF;
    if (byte(1) < low || byte(1) > high) return 0;
    for (size_t index = 2; index < length; index++)
        if ((byte(index) & 0xC0) != 0x80) return 0;
    return length;
}

// Bytes that grow at their end. `padding` more can always be read and written.
class Bytes {
    char *base = nullptr;
    size_t capacity = 0;

    __attribute__((noinline)) void grow(size_t more) {
        capacity = 2 * (size + more);
        base = static_cast<char *>(std::realloc(base, capacity + padding));
        if (!base) std::abort();
    }

public:
    size_t size = 0;

    Bytes() { grow(0); }
    Bytes(Bytes &&other) noexcept : base(other.base), capacity(other.capacity), size(other.size) { other.base = nullptr; }
    Bytes &operator=(Bytes &&other) noexcept {
        std::swap(base, other.base), std::swap(capacity, other.capacity), std::swap(size, other.size);
        return *this;
    }
    ~Bytes() { std::free(base); }

    char *data() const { return base; }
    std::string_view view() const { return {base, size}; }

    // Makes room for more bytes, and returns where they go.
    DP_INLINE char *reserve(size_t more) {
        if (!DP_LIKELY(size + more <= capacity)) grow(more);
        return base + size;
    }
    template <typename Value> DP_INLINE void add(const Value &value) {
        std::memcpy(reserve(sizeof value), &value, sizeof value);
        size += sizeof value;
    }
    void append(std::string_view text) {
        if (!text.empty()) std::memcpy(reserve(text.size()), text.data(), text.size());
        size += text.size();
    }
    // For a text with padding behind it.
    DP_INLINE void append_padded(std::string_view text) {
        copy_padded(reserve(text.size()), text.data(), text.size());
        size += text.size();
    }
    DP_INLINE void fill(char byte, size_t count) {
        if (DP_LIKELY(count <= 32)) std::memset(reserve(count), byte, 32);
        else std::memset(reserve(count), byte, count);
        size += count;
    }
};

}  // namespace dp
