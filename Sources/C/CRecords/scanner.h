// Goes through JSON text once, checks it, and builds the parts that are needed as jsonb (see JSONB.swift).
//
// It takes only what simdjson and JSONBParser.swift both accept, and gives up on what is rare: \u0000, numbers that are
// huge or tiny, very deep values. Functions return where the text goes on, or NULL if they give up.
#pragma once
#include "scalars.h"

#ifdef DP_WIDE
#include "structure.h"
#endif

namespace dp::DP_READER {

// As many bytes as this reader's instructions take.
#ifdef DP_WIDE
typedef signed char Vector __attribute__((vector_size(32)));
DP_INLINE uint64_t vector_bits(Vector matches) { return uint32_t(_mm256_movemask_epi8((__m256i)matches)); }
#else
typedef Block Vector;
DP_INLINE uint64_t vector_bits(Vector matches) { return bits(matches); }
#endif

DP_INLINE Vector load_vector(const char *at) {
    Vector bytes;
    std::memcpy(&bytes, at, sizeof bytes);
    return bytes;
}

constexpr int64_t tens[] = {1, 10, 100, 1000, 10000, 100000, 1000000, 10000000, 100000000, 1000000000, 10000000000,
    100000000000, 1000000000000, 10000000000000, 100000000000000, 1000000000000000, 10000000000000000,
    100000000000000000, 1000000000000000000};

// The top bit of each byte that is above 9. Behind a byte above 137, others may have it too.
DP_INLINE uint64_t above_nine(uint64_t word) { return ((word + 0x7676767676767676) | word) & 0x8080808080808080; }

// The number whose digits are the bytes. Neighbours are joined: to pairs, to fours, to eight.
DP_INLINE uint32_t join_digits(uint64_t word) {
    word = (word * 10 + (word >> 8)) & 0x00FF00FF00FF00FF;
    word = (word * 100 + (word >> 16)) & 0x0000FFFF0000FFFF;
    return uint32_t(word * 10000 + (word >> 32));
}

// Adds the digits from `at` on to a number, eight at a time. There is padding behind `end`.
DP_INLINE const char *scan_digits(const char *at, const char *end, uint64_t &digits) {
    while (true) {
        uint64_t word;
        std::memcpy(&word, at, 8);
        word ^= 0x3030303030303030;
        const uint64_t others = above_nine(word);
        const ptrdiff_t count = std::min<ptrdiff_t>(others ? __builtin_ctzll(others) / 8 : 8, end - at);
        if (count <= 0) return at;
        digits = digits * uint64_t(tens[count]) + join_digits(word << (64 - 8 * count));
        at += count;
        if (count < 8) return at;
    }
}

// A number in JSON's grammar.
struct Number {
    std::string_view token;
    // The digits before the exponent, if there are at most 18; and how many stand before and behind the point.
    uint64_t digits;
    size_t whole, scale;
    int exponent;
    bool is_negative, has_exponent;

    bool is_short() const { return !has_exponent && whole + scale <= 18; }
    bool is_short_integer() const { return is_short() && scale == 0; }
    int64_t mantissa() const { return is_negative ? -int64_t(digits) : int64_t(digits); }
};

DP_INLINE const char *scan_number(const char *start, const char *end, Number &number) {
    constexpr int exponent_max = 40, size_max = 400;
    number.is_negative = *start == '-';
    uint64_t digits = 0;
    const char *first = start + number.is_negative, *at = scan_digits(first, end, digits);
    number.whole = size_t(at - first);
    if (number.whole == 0 || (number.whole > 1 && *first == '0')) return nullptr;
    number.scale = 0;
    if (at < end && *at == '.') {
        const char *fraction = ++at;
        at = scan_digits(at, end, digits);
        number.scale = size_t(at - fraction);
        if (number.scale == 0) return nullptr;
    }
    number.digits = digits;
    number.exponent = 0;
    number.has_exponent = at < end && (*at | 0x20) == 'e';
    if (number.has_exponent) {
        bool is_down = ++at < end && *at == '-';
        if (at < end && (*at == '-' || *at == '+')) at++;
        const char *power = at;
        for (; at < end && is_digit(*at) && number.exponent <= exponent_max; at++) number.exponent = number.exponent * 10 + (*at - '0');
        if (at == power || number.exponent > exponent_max) return nullptr;
        if (is_down) number.exponent = -number.exponent;
    }
    number.token = std::string_view(start, size_t(at - start));
    return at - start <= size_max ? at : nullptr;
}

// The same for a whole text of 1 to 8 bytes, if it has only digits and at most one point. It needs no loop.
DP_INLINE bool scan_short_number(std::string_view text, Number &number) {
    if (text.size() > 8) return false;
    uint64_t word;
    std::memcpy(&word, text.data(), 8);
    word = (word ^ 0x3030303030303030) << (64 - 8 * text.size());
    size_t whole = text.size(), scale = 0;
    if (const uint64_t others = above_nine(word)) {
        scale = 7 - size_t(__builtin_ctzll(others)) / 8;
        whole -= scale + 1;
        if ((others & (others - 1)) || scale == 0 || whole == 0 || text[whole] != '.') return false;
        word = (word & ((others >> 7) - 1)) << 8 | (word & -(others << 1));
    }
    number = Number{text, join_digits(word), whole, scale, 0, false, false};
    return (text[0] == '0') * whole <= 1;
}

class Scanner {
    enum Tag : char { null_tag, string_tag, number_tag, false_tag, true_tag, array_tag, object_tag };
    static constexpr int depth_max = 48;
    // If more members of an object are needed, it is built whole.
    static constexpr size_t members_max = 64;
    // A longer text is built whole. Its parts may be too large for a function, which must fail whoever else reads them.
    static constexpr ptrdiff_t parted_bytes_max = 64 << 10;

    // A part of an open container, as places in the output: its key, and behind that its value.
    struct Entry {
        size_t key, value, end;
    };
    std::vector<Entry> entries;
    Bytes unescaped;

public:
    // The brace that ends the text. It stops every loop but that over a string. There is padding behind it.
    const char *last = nullptr;

    static DP_INLINE const char *blanks(const char *at) {
        if (DP_LIKELY(uint8_t(*at) > ' ')) return at;
        while (*at == ' ' || *at == '\n' || *at == '\r' || *at == '\t') at++;
        return at;
    }

    // Behind a string's first quote. Its contents have padding behind them, and are valid until the next call.
    DP_INLINE const char *string(const char *start, std::string_view &text) {
        const char *at = plain_end(start);
        if (!DP_LIKELY(at && *at == '"')) {
            // With a variable of its own here, `text` can stay in registers.
            std::string_view special;
            at = at ? special_string(start, at, special) : nullptr;
            text = special;
            return at;
        }
        text = std::string_view(start, size_t(at - start));
        return at + 1;
    }

    // Behind a key: the colon, up to the value.
    static DP_INLINE const char *colon(const char *at) {
        return is_next(':', at) ? blanks(at + 1) : nullptr;
    }

    // Passes over blanks, and tells whether this byte follows.
    static DP_INLINE bool is_next(char byte, const char *&at) { return DP_LIKELY(*at == byte) || *(at = blanks(at)) == byte; }

    template <size_t size> static DP_INLINE const char *word(const char *at, const char (&word)[size], const char *last) {
        return std::memcmp(at, word, size - 1) == 0 && at + size - 1 <= last ? at + size - 1 : nullptr;
    }

    // Checks a value.
    DP_INLINE const char *skip(const char *at, int depth = 0) {
        std::string_view text;
        return *at == '"' ? string(at + 1, text) : (*at | 0x20) == '{' ? skip_container(at, depth) : scalar(at);
    }

    // Checks a number, a boolean or null.
    DP_INLINE const char *scalar(const char *at) const {
        Number number;
        if (*at <= '9') return scan_number(at, last, number);
        return *at == 'f' ? word(at, "false", last) : word(at, *at == 't' ? "true" : "null", last);
    }

    // Of the escape or the character beyond ASCII that begins here. 0 if there is no valid one.
    DP_INLINE size_t unusual_length(const char *at) {
        if (*at != '\\') return character_length(at, last);
        unescaped.size = 0;
        const char *end = escape(at + 1);
        return end ? size_t(end - at) : 0;
    }

    // Checks a value, and appends what is needed of it.
    const char *build(const char *at, const dp_need &need, Bytes &out) {
        entries.clear();
        return build(at, last - at <= parted_bytes_max ? parts_of(&need) : nullptr, out, 0);
    }

    // Calls `element` at each element of an array, or behind the first quote of each key of an object.
    template <char close, typename Element> DP_INLINE const char *each(const char *at, Element element) {
        at = blanks(at + 1);
        if (*at != close) {
            while (true) {
                if (close == '}' && *at++ != '"') return nullptr;
                if (!(at = element(at))) return nullptr;
                if (!is_next(',', at)) break;
                at = blanks(at + 1);
            }
        }
        return *at == close && at < last ? at + 1 : nullptr;
    }

private:
    // Quotes, backslashes, control characters and bytes beyond ASCII. With one bit flipped, a quote follows the control characters.
    static DP_INLINE uint64_t specials(const char *at) {
        Vector bytes = load_vector(at);
        return vector_bits((bytes == '\\') | ((bytes ^ 2) < 0x21));
    }

    // The first of them. Long strings differ in length, and large steps leave the processor less to guess.
    DP_INLINE const char *plain_end(const char *at) const {
        uint64_t found = specials(at);
        if (!DP_LIKELY(found)) {
            for (at += sizeof(Vector);; at += 64) {
                if (at >= last) return nullptr;
                for (size_t part = 0; part < 64; part += sizeof(Vector)) found |= specials(at + part) << part;
                if (found) break;
            }
        }
        at += __builtin_ctzll(found);
        return DP_LIKELY(at < last) ? at : nullptr;
    }

    __attribute__((noinline)) const char *special_string(const char *start, const char *at, std::string_view &text) {
        // Where the bytes begin that are not yet in `unescaped`.
        const char *rest = start;
        unescaped.size = 0;
        while (*at != '"') {
            if (*at == '\\') {
                unescaped.append_padded(std::string_view(rest, size_t(at - rest)));
                rest = at = escape(at + 1);
            } else {
                size_t length = character_length(at, last);
                at = length ? at + length : nullptr;
            }
            if (!at || !(at = plain_end(at))) return nullptr;
        }
        text = std::string_view(rest, size_t(at - rest));
        if (rest != start) {
            unescaped.append_padded(text);
            text = unescaped.view();
        }
        return at + 1;
    }

    // Behind a backslash.
    const char *escape(const char *at) {
        char byte = *at;
        switch (byte) {
        case '"': case '\\': case '/': break;
        case 'b': byte = '\b'; break;
        case 'f': byte = '\f'; break;
        case 'n': byte = '\n'; break;
        case 'r': byte = '\r'; break;
        case 't': byte = '\t'; break;
        case 'u': return code_point(at + 1);
        default: return nullptr;
        }
        unescaped.add(byte);
        return at + 1;
    }

    const char *code_point(const char *at) {
        uint64_t code = 0, low = 0;
        if (!parse_hexadecimal(at, 4, code) || code == 0 || (code >= 0xDC00 && code < 0xE000)) return nullptr;
        at += 4;
        if (code >= 0xD800 && code < 0xDC00) {
            if (at[0] != '\\' || at[1] != 'u' || !parse_hexadecimal(at + 2, 4, low) || low < 0xDC00 || low >= 0xE000) return nullptr;
            code = 0x10000 + ((code - 0xD800) << 10) + (low - 0xDC00);
            at += 6;
        }
        int more = code < 0x80 ? 0 : code < 0x800 ? 1 : code < 0x10000 ? 2 : 3;
        unescaped.add(char(more == 0 ? code : 0xFF80 >> more | code >> 6 * more));
        while (more-- > 0) unescaped.add(char(0x80 | (code >> 6 * more & 0x3F)));
        return at;
    }

    __attribute__((noinline)) const char *skip_container(const char *at, int depth) {
#ifdef DP_WIDE
        if (const char *end = check_structure(*this, at, depth_max + 1 - depth)) return end;
#endif
        return walk(at, depth);
    }

    const char *walk(const char *at, int depth) {
        std::string_view text;
        auto value = [&](const char *at) __attribute__((always_inline)) {
            return *at == '"' ? string(at + 1, text) : (*at | 0x20) == '{' ? walk(at, depth + 1) : scalar(at);
        };
        if (depth > depth_max) return nullptr;
        return *at == '[' ? each<']'>(at, value) : each<'}'>(at, [&](const char *at) __attribute__((always_inline)) {
            return (at = string(at, text)) && (at = colon(at)) ? value(at) : nullptr;
        });
    }

    // Without `parts`, all is needed.
    DP_INLINE const char *build(const char *at, const dp_need *parts, Bytes &out, int depth) {
        if (*at != '"') return build_other(at, parts, out, depth);
        std::string_view text;
        if (!(at = string(at + 1, text))) return nullptr;
        char *target = out.reserve(1 + text.size());
        out.size += 1 + text.size();
        *target = string_tag;
        copy_padded(target + 1, text.data(), text.size());
        return at;
    }

    const char *build_other(const char *at, const dp_need *parts, Bytes &out, int depth) {
        switch (*at) {
        case '{': return depth > depth_max ? nullptr : build_object(at, parts, out, depth);
        case '[': return depth > depth_max ? nullptr : build_array(at, parts, out, depth);
        case 't': return out.add(true_tag), word(at, "true", last);
        case 'f': return out.add(false_tag), word(at, "false", last);
        case 'n': return out.add(null_tag), word(at, "null", last);
        default:
            Number number;
            if (!(at = scan_number(at, last, number))) return nullptr;
            out.add(number_tag);
            if (number.is_short() && (number.digits != 0 || !number.is_negative)) out.append_padded(number.token);
            else append_digits(number, out);
            return at;
        }
    }

    // As memcmp, without a call: keys are short, and most differ at once.
    static DP_INLINE int compare(const char *a, const char *b, size_t size) {
        for (size_t index = 0; index < size; index++)
            if (a[index] != b[index]) return uint8_t(a[index]) - uint8_t(b[index]);
        return 0;
    }

    static const dp_need *parts_of(const dp_need *need) { return need && need->extent == DP_PARTS ? need : nullptr; }

    const char *build_array(const char *at, const dp_need *parts, Bytes &out, int depth) {
        const size_t start = out.size, first = entries.size();
        if (parts && !parts->elements) {
            at = skip_container(at, depth);
        } else {
            const dp_need *inner = parts ? parts_of(parts->elements.get()) : nullptr;
            at = each<']'>(at, [&](const char *at) __attribute__((always_inline)) {
                at = build(at, inner, out, depth + 1);
                entries.push_back(Entry{0, 0, out.size});
                return at;
            });
        }
        if (!at) return nullptr;
        const size_t count = entries.size() - first, head = 5 + 4 * count;
        out.reserve(head);
        char *target = out.data() + start;
        std::memmove(target + head, target, out.size - start);
        out.size += head;
        *target++ = array_tag;
        write_word(target, count);
        for (size_t index = first; index < entries.size(); index++) write_word(target, entries[index].end - start);
        entries.resize(first);
        return at;
    }

    const char *build_object(const char *at, const dp_need *parts, Bytes &out, int depth) {
        if (parts && parts->members.size() <= members_max) return build_members(at, *parts, out, depth);
        const size_t start = out.size, first = entries.size();
        at = each<'}'>(at, [&](const char *at) __attribute__((always_inline)) -> const char * {
            std::string_view key;
            if (!(at = string(at, key)) || !(at = colon(at))) return nullptr;
            Entry entry{out.size, out.size + key.size(), 0};
            out.append_padded(key);
            at = build(at, nullptr, out, depth + 1);
            entry.end = out.size;
            entries.push_back(entry);
            return at;
        });
        if (at) end_object(start, first, out);
        return at;
    }

    // An object with only the members that are needed. Their order is known, so nothing is sorted.
    const char *build_members(const char *at, const dp_need &parts, Bytes &out, int depth) {
        const size_t start = out.size, wanted = parts.members.size();
        const dp_need::Member *const members = parts.members.data();
        size_t starts[members_max], ends[members_max], count = 0, key_bytes = 0;
        uint64_t found = 0;
        at = each<'}'>(at, [&](const char *at) __attribute__((always_inline)) -> const char * {
            std::string_view key;
            if (!(at = string(at, key)) || !(at = colon(at))) return nullptr;
            size_t index = 0;
            while (index < wanted && !members[index].has(key)) index++;
            if (index == wanted) return skip(at, depth + 1);
            if (!(found >> index & 1)) count++, key_bytes += key.size();
            found |= uint64_t(1) << index;
            starts[index] = out.size;
            at = build(at, parts_of(members[index].need.get()), out, depth + 1);
            ends[index] = out.size;
            return at;
        });
        if (!at) return nullptr;
        char *const object = out.reserve(padding + 5 + 8 * count + key_bytes + out.size - start) + padding;
        char *const base = out.data(), *const keys = object + 5 + 8 * count, *words = object, *target = keys;
        *words++ = object_tag;
        write_word(words, count);
        for (uint64_t left = found; left; left &= left - 1) {
            const Bytes &key = members[__builtin_ctzll(left)].key;
            copy_padded(target, key.data(), key.size);
            write_word(words, size_t((target += key.size) - keys));
        }
        for (uint64_t left = found; left; left &= left - 1) {
            const size_t from = starts[__builtin_ctzll(left)], size = ends[__builtin_ctzll(left)] - from;
            copy_padded(target, base + from, size);
            write_word(words, size_t((target += size) - keys) - key_bytes);
        }
        std::memmove(base + start, object, size_t(target - object));
        out.size = start + size_t(target - object);
        return at;
    }

    // Sorts the members by their keys, keeps the last of equal ones, and writes them again with the object's head.
    void end_object(size_t start, size_t first, Bytes &out) {
        const size_t size = out.size - start;
        char *const object = out.reserve(5 + 8 * (entries.size() - first) + size + 32) + 32;
        const char *base = out.data();
        auto order = [&](const Entry &a, const Entry &b) -> ptrdiff_t {
            ptrdiff_t longer = ptrdiff_t(a.value - a.key) - ptrdiff_t(b.value - b.key);
            return longer != 0 ? longer : compare(base + a.key, base + b.key, a.value - a.key);
        };
        auto begin = entries.begin() + ptrdiff_t(first), end = entries.end();
        if (end - begin > 1) {
            std::sort(begin, end, [&](const Entry &a, const Entry &b) {
                ptrdiff_t result = order(a, b);
                return result != 0 ? result < 0 : a.key > b.key;
            });
            end = std::unique(begin, end, [&](const Entry &a, const Entry &b) { return order(a, b) == 0; });
        }
        char *target = object;
        *target++ = object_tag;
        write_word(target, size_t(end - begin));
        size_t total = 0;
        for (auto entry = begin; entry != end; ++entry) write_word(target, total += entry->value - entry->key);
        total = 0;
        for (auto entry = begin; entry != end; ++entry) write_word(target, total += entry->end - entry->value);
        auto copy = [&](size_t from, size_t to) {
            if (to - from <= 32) std::memcpy(target, base + from, 32);
            else std::memcpy(target, base + from, to - from);
            target += to - from;
        };
        for (auto entry = begin; entry != end; ++entry) copy(entry->key, entry->value);
        for (auto entry = begin; entry != end; ++entry) copy(entry->value, entry->end);
        std::memmove(out.data() + start, object, size_t(target - object));
        out.size = start + size_t(target - object);
        entries.resize(first);
    }

    static DP_INLINE void write_word(char *&target, size_t value) {
        uint32_t word = uint32_t(value);
        std::memcpy(target, &word, sizeof word);
        target += sizeof word;
    }

    // The digits as PostgreSQL prints a numeric: without an exponent, and without a sign before zero.
    static void append_digits(const Number &number, Bytes &out) {
        const char *text = number.token.data() + number.is_negative;
        const ptrdiff_t whole = ptrdiff_t(number.whole), count = whole + ptrdiff_t(number.scale);
        auto digit = [&](ptrdiff_t index) { return index < 0 || index >= count ? '0' : text[index + (index >= whole)]; };
        ptrdiff_t leading = 0;
        while (leading < count && digit(leading) == '0') leading++;
        const ptrdiff_t point = whole + number.exponent;
        if (number.is_negative && leading < count) out.add('-');
        if (leading == count || leading >= point) out.add('0');
        else for (ptrdiff_t index = leading; index < point; index++) out.add(digit(index));
        if (point < count) out.add('.');
        for (ptrdiff_t index = point; index < count; index++) out.add(digit(index));
    }
};

}  // namespace dp::DP_READER
