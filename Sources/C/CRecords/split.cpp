// Finds the fields of a record as a file or a request has it, with any delimiter.
#include "CRecords.h"
#include "bytes.h"

using namespace dp;

namespace {

DP_INLINE auto is_special(Block block) { return (block == ',') | (block == '"') | (block == '\n') | (block == '\r'); }

// The delimiters and the bytes that need quotes among those from `start` on, up to 64: one bit for each.
struct Window {
    size_t start = 0, end = 0;
    uint64_t delimiters = 0, specials = 0;

    void move(const char *record, size_t length, size_t position, signed char delimiter) {
        char rest[64] = {};
        const char *bytes = record + position;
        start = position;
        end = position + 64;
        if (length < end) bytes = static_cast<const char *>(std::memcpy(rest, bytes, length - position));
        delimiters = specials = 0;
        for (unsigned at = 0; at < 64; at += 16) {
            Block block = load(bytes + at);
            delimiters |= uint64_t(bits(block == delimiter)) << at;
            specials |= uint64_t(bits(is_special(block))) << at;
        }
    }
};

}  // namespace

size_t dp_split(const char *record, size_t length, char delimiter, char quote, bool is_spaced, dp_field *fields, size_t capacity) {
    Window window;
    for (size_t position = 0, count = 0;; position++) {
        if (is_spaced && count > 0 && position < length && record[position] == ' ') position++;
        dp_field field{position, position, false, true};
        if (quote != 0 && position < length && record[position] == quote) {
            field = dp_field{++position, 0, true, false};
            while (true) {
                auto found = static_cast<const char *>(std::memchr(record + position, quote, length - position));
                if (!found) return 0;
                field.end = size_t(found - record);
                position = field.end + 1;
                if (position == length || record[position] != quote) break;
                position++;
            }
            if (position < length && record[position] != delimiter) return 0;
        } else {
            while (position < length) {
                if (position >= window.end) window.move(record, length, position, delimiter);
                uint64_t ahead = window.delimiters >> (position - window.start);
                uint64_t before = (ahead & -ahead) - 1;
                if (window.specials >> (position - window.start) & before) field.is_plain = false;
                position = ahead ? position + size_t(__builtin_ctzll(ahead)) : window.end;
                if (ahead) break;
            }
            field.end = position = position < length ? position : length;
        }
        if (count < capacity) fields[count] = field;
        count++;
        if (position >= length) return count;
    }
}

// Whether a number has at most 15 bytes: perhaps a minus, digits, and at most one decimal mark behind a digit. Makes a point of the
// mark in its copy.
static DP_INLINE bool respell_number(const char *text, size_t size, char decimal, char *copy) {
    const Block block = load(text);
    const unsigned is_negative = *text == '-';
    if (size > 15 || size == is_negative) return false;
    const unsigned others = bits((block < '0') | (block > '9')) & ((1u << size) - 1) & ~is_negative;
    if (!others) return true;
    const unsigned mark = unsigned(__builtin_ctz(others));
    copy[mark] = '.';
    return others == 1u << mark && mark > is_negative && decimal != 0 && text[mark] == decimal;
}

size_t dp_respell_room(size_t length, size_t count) { return 2 * (length + count + padding); }

size_t dp_respell(const char *record, size_t length, char delimiter, char decimal, const bool *is_number, size_t count, char *row) {
    if (std::memchr(record, '"', length)) return 0;
    // A copy with padding, in which the last field has a delimiter too.
    char *const text = row + dp_respell_room(length, count) - length - padding, *target = row;
    std::memcpy(text, record, length);
    text[length] = delimiter;
    const char *start = text, *const end = text + length;
    size_t field = 0;
    bool needs_quotes = false;
    for (const char *base = text; base <= end; base += 64) {
        uint64_t stops = 0;
        for (unsigned part = 0; part < 64; part += 16) {
            Block block = load(base + part);
            stops |= uint64_t(bits((block == static_cast<signed char>(delimiter)) | is_special(block))) << part;
        }
        if (end - base < 63) stops &= (uint64_t(2) << (end - base)) - 1;
        for (; stops; stops &= stops - 1) {
            const char *const at = base + __builtin_ctzll(stops);
            if (!DP_LIKELY(*at == delimiter)) {
                needs_quotes = true;
                continue;
            }
            const size_t size = size_t(at - start);
            if (field < count) {
                const bool is_quoted = std::exchange(needs_quotes, false) && !is_number[field];
                if (is_quoted) *target++ = '"';
                copy_padded(target, start, size);
                if (is_number[field++] && size > 0 && !respell_number(start, size, decimal, target)) return 0;
                target += size;
                if (is_quoted) *target++ = '"';
                *target++ = ',';
            } else if (size > 0) {
                return 0;
            }
            start = at + 1;
        }
    }
    return field == count ? size_t(target - row) - 1 : 0;
}
