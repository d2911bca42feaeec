// Finds the fields of a record as a file or a request has it, with any delimiter.
#include "CRecords.h"
#include "bytes.h"

using namespace dp;

namespace {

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
            specials |= uint64_t(bits((block == ',') | (block == '"') | (block == '\n') | (block == '\r'))) << at;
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
