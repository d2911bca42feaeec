// The quick reader: ordinary records in one pass, without an allocation for a row. See decoder.h.
// It is compiled twice, into the namespaces that DP_READER names.
#pragma once
#include "decoder.h"
#include "quick_values.h"

#include <deque>
#include <unordered_map>
#include <utility>

namespace dp::DP_READER {

// The commas of a record, its zero bytes, and those beyond ASCII. It looks at 64 bytes at a time.
class Stops {
    const char *base;
    uint64_t found;

    DP_INLINE void move(const char *at) {
        base = at;
        found = 0;
        for (unsigned part = 0; part < 64; part += sizeof(Vector)) {
            Vector bytes = load_vector(at + part);
            found |= vector_bits((bytes == ',') | (bytes < 1)) << part;
        }
    }

public:
    DP_INLINE explicit Stops(const char *start) { move(start); }

    // Takes the next one, or returns `end`.
    DP_INLINE const char *next(const char *end) {
        while (!DP_LIKELY(found)) {
            if (end - base <= 64) return end;
            move(base + 64);
        }
        const char *at = base + __builtin_ctzll(found);
        found &= found - 1;
        return std::min(at, end);
    }
};

class QuickReader {
    // A field that records have had, and the one that followed it last. The next record probably has them in that order.
    struct Field {
        Key key;
        Column *column;
        Field *next;
        // The one that followed before that, as where a field is optional.
        Field *other = nullptr;
    };
    static constexpr size_t fields_max = 1024, name_bytes_max = 64;

    dp_decoder &decoder;
    Scanner scanner;
    std::deque<std::pair<std::string, Field>> fields;
    std::unordered_map<std::string_view, Field *> fields_by_name;
    // Stands before a record's first field. Another one stands for each field that is not remembered.
    Field head{}, passing{};
    uint64_t record = 0;
    // For each column, the number of the last record that had it.
    std::vector<uint64_t> seen;
    std::vector<uint32_t> ends;
    Bytes copy, unquoted, document;

public:
    explicit QuickReader(dp_decoder &decoder) : decoder(decoder), seen(decoder.columns.size()) {
        head.next = passing.next = &passing;
    }

    // The same text with padding behind it.
    const char *padded(const char *text, size_t length) {
        copy.size = 0;
        copy.append(std::string_view(text, length));
        std::memset(copy.reserve(0), ' ', padding);
        return copy.data();
    }

    bool read_object(const char *at, size_t length) {
        const char *last = scanner.last = at + length - 1;
        if (length < 2 || *at != '{' || *last != '}') return false;
        const uint64_t record = ++this->record;
        size_t found = 0;
        uint32_t unknown = 0;
        Field *field = &head;
        do {
            if (!Scanner::is_next('"', ++at)) return false;
            at++;
            const FieldName &expected = field->next->key.field;
            if (DP_LIKELY(expected.plain_size && expected.is_at(at))) {
                at += expected.plain_size;
                field = field->next;
            } else if (Field *other = field->other; other && other->key.field.plain_size && other->key.field.is_at(at)) {
                at += other->key.field.plain_size;
                field = other;
            } else {
                std::string_view name;
                if (!(at = scanner.string(at, name)) || !(field = follow(field, name))) return false;
            }
            if (at > last || !(at = Scanner::colon(at))) return false;
            if (Column *column = field->column) {
                if (std::exchange(seen[field->key.column], record) == record || !(at = read_value(*column, at))) return false;
                found++;
            } else {
                const char *value = at;
                if (field->key.resembled >= 0) return false;
                if (!(at = scanner.skip(at))) return false;
                if (field->key.is_mark && !decoder.has_key && mark_of(std::string_view(value, size_t(at - value))) != DP_KEPT) return false;
                uint32_t bit = field->key.unknown < 0 ? 0 : 1u << field->key.unknown;
                if (unknown & bit) return false;
                unknown |= bit;
            }
        } while (Scanner::is_next(',', at));
        if (at != last || (found < seen.size() && !fill_missing(found))) return false;
        for (; unknown; unknown &= unknown - 1) decoder.unknowns[size_t(__builtin_ctz(unknown))].records++;
        return true;
    }

    bool read_fields(const char *at, size_t length) {
        const char *end = at + length;
        Stops stops(at);
        for (Column &column : decoder.columns) {
            if (at > end) return false;
            std::string_view text;
            const bool is_quoted = at < end && *at == '"';
            if (is_quoted) {
                std::string_view quoted;
                if (!(at = read_quoted(at + 1, end, quoted)) || (at < end && *at != ',')) return false;
                text = quoted;
                while (stops.next(end) < at) {}
            } else {
                const char *start = at;
                at = stops.next(end);
                if (!DP_LIKELY(*at == ',') && at < end) {
                    if (!(at = find(',', at, end))) return false;
                    stops = Stops(at + 1);
                }
                text = std::string_view(start, size_t(at - start));
            }
            at++;
            if ((text.empty() || !put_field(column, text)) && decoder.take_field(column, text, is_quoted)) return false;
        }
        // Rows may end with separators that have no column behind them.
        while (at < end && *at == ',') at++;
        return at >= end;
    }

private:
    // The field with this name, which follows another. NULL if the general reader must see it first.
    __attribute__((noinline)) Field *follow(Field *before, std::string_view name) {
        before->other = before->next;
        auto known = fields_by_name.find(name);
        if (known != fields_by_name.end()) return before->next = known->second;
        Key key = decoder.find(name, name);
        if (decoder.is_new(key)) return nullptr;
        Column *column = key.column < seen.size() ? &decoder.columns[key.column] : nullptr;
        if (name.size() > name_bytes_max || (fields.size() >= fields_max && !(column && key.is_exact))) {
            key.field = FieldName();
            passing = Field{std::move(key), column, passing.next};
            return &passing;
        }
        auto &[text, field] = fields.emplace_back(name, Field{std::move(key), column, &passing});
        return before->next = fields_by_name[text] = &field;
    }

    bool fill_missing(size_t found) {
        if (found == 0 && decoder.checks_names) return false;
        for (size_t index = 0; index < seen.size(); index++) {
            Column &column = decoder.columns[index];
            if (seen[index] == record) continue;
            if (column.has_default) column.put_default();
            else if (column.is_nullable) column.put_null();
            else return false;
        }
        return true;
    }

    // Returns what follows the value, or NULL.
    DP_INLINE const char *read_value(Column &column, const char *at) {
        if (*at == 'n') return column.is_nullable ? (column.put_null(), Scanner::word(at, "null", scanner.last)) : nullptr;
        if (column.type == DP_JSON) return read_document(column, at);
        if (*at == '"') {
            std::string_view text;
            return (at = scanner.string(at + 1, text)) && (put_string(column, text) || take_string(column, text)) ? at : nullptr;
        }
        if (*at > '9') return read_other(column, at);
        Number number;
        return (at = scan_number(at, scanner.last, number)) && (put_number(column, number) || put_epoch(column, number) || take_number(column, number))
            ? at : nullptr;
    }

    DP_INLINE bool put_epoch(Column &column, const Number &number) {
        int64_t micros;
        return (column.type == DP_TIMESTAMP || column.type == DP_TIMESTAMPTZ) && number.is_short_integer() &&
            dp_epoch_time(number.mantissa(), decoder.time_unit, &micros) && (column.put(micros), true);
    }

    bool take_string(Column &column, std::string_view text) {
        switch (column.type) {
        case DP_INTERVAL: {
            uint8_t interval[16];
            return decoder.parse_time(text.data(), text.size(), DP_INTERVAL, interval) && (column.put(interval), true);
        }
        case DP_TIMESTAMP: case DP_TIMESTAMPTZ: case DP_FIXED: case DP_BYTES: return !decoder.take_read(column, true, text);
        default: return !decoder.take_string(column, text);
        }
    }

    __attribute__((noinline)) bool take_number(Column &column, Number number) {
        int64_t value;
        const bool is_integer = number.scale == 0 && !number.has_exponent;
        switch (column.type) {
        case DP_TIMESTAMP: case DP_TIMESTAMPTZ:
            if (parse_integer(number.token, value) != Integer::ok) return !decoder.take_read(column, true, number.token);
            return dp_epoch_time(value, decoder.time_unit, &value) && (column.put(value), true);
        case DP_INT16: case DP_INT32: case DP_INT64:
            if (!is_integer) return !decoder.take_read(column, false, number.token);
            return parse_integer(number.token, value) == Integer::ok && column.put_integer(value);
        case DP_NUMERIC: case DP_REAL: case DP_DOUBLE: return false;
        default: return !decoder.take_text(column, number.token);
        }
    }

    // A boolean, an object or an array.
    const char *read_other(Column &column, const char *start) {
        if (*start == '[' && column.detail >= DP_INT32_ARRAY) {
            if (const char *at = read_array(column, start)) return at;
            column.keep(decoder.rows);
        }
        const char *at = scanner.skip(start);
        if (!at) return nullptr;
        if (*start == 't' || *start == 'f') {
            if (column.type == DP_BOOLEAN) return column.put(uint8_t(*start == 't')), at;
            return decoder.take_text(column, std::string_view(start, size_t(at - start))) ? nullptr : at;
        }
        std::string_view text(start, size_t(Scanner::blanks(at) - start));
        if (column.type == DP_TEXT) return put_padded_text(column, text), at;
        return decoder.take_read(column, false, text) ? nullptr : at;
    }

    // A value of json or jsonb. As json, an object or an array keeps the blanks behind it.
    const char *read_document(Column &column, const char *start) {
        const bool is_built = column.detail == DP_JSONB && column.need.extent != DP_NOTHING && column.need.extent != DP_WRITTEN;
        const char *at = is_built ? scanner.build(start, column.need, column.text) : scanner.skip(start);
        if (!at) return nullptr;
        if (column.detail == DP_JSONB && column.need.extent != DP_WRITTEN) return column.end_text(), at;
        if (*start == '{' || *start == '[') at = Scanner::blanks(at);
        return put_padded_text(column, std::string_view(start, size_t(at - start))), at;
    }

    // An array of one dimension without NULLs, in the form of ArrayBytes.swift.
    const char *read_array(Column &column, const char *at) {
        Bytes &out = column.text;
        const size_t start = out.size;
        ends.clear();
        out.add(uint32_t(0));
        at = scanner.each<']'>(at, [&](const char *at) {
            at = read_element(column.detail, at, out);
            ends.push_back(uint32_t(out.size - start - 4));
            return at;
        });
        if (!at) return nullptr;
        const uint32_t count = uint32_t(ends.size());
        if (column.detail == DP_TEXT_ARRAY && count > 0) {
            out.reserve(4 * count);
            char *texts = out.data() + start + 4;
            std::memmove(texts + 4 * count, texts, ends.back());
            std::memcpy(texts, ends.data(), 4 * count);
            out.size += 4 * count;
        }
        std::memcpy(out.data() + start, &count, 4);
        return column.end_text(), at;
    }

    const char *read_element(dp_detail kind, const char *at, Bytes &out) {
        if (kind == DP_TEXT_ARRAY) {
            std::string_view text;
            return *at == '"' && (at = scanner.string(at + 1, text)) ? (out.append_padded(text), at) : nullptr;
        }
        Number number;
        if (!(at = scan_number(at, scanner.last, number))) return nullptr;
        // The table's reading rules say whether a zero keeps its sign.
        auto add_real = [&](auto value) { return read_real(number, value) && (value != 0 || !__builtin_signbit(value)) ? (out.add(value), at) : nullptr; };
        if (kind == DP_DOUBLE_ARRAY) return add_real(double());
        if (kind == DP_REAL_ARRAY) return add_real(float());
        if (!number.is_short_integer()) return nullptr;
        if (kind == DP_INT64_ARRAY) return out.add(number.mantissa()), at;
        return number.mantissa() == int32_t(number.mantissa()) ? (out.add(int32_t(number.mantissa())), at) : nullptr;
    }

    // Where a byte is next, or `end`. NULL if the text before that has a zero byte, or is not UTF-8.
    static DP_INLINE const char *find(signed char byte, const char *at, const char *end) {
        while (at < end) {
            Block block = load(at);
            unsigned found = bits((block == byte) | (block < 1));
            at += found ? __builtin_ctz(found) : 16;
            if (!found || at >= end) continue;
            if (DP_LIKELY(*at == byte)) return at;
            size_t length = character_length(at, end);
            if (length == 0) return nullptr;
            at += length;
        }
        return end;
    }

    // Behind the first quote of a field. Returns what follows its last one.
    const char *read_quoted(const char *start, const char *end, std::string_view &text) {
        unquoted.size = 0;
        while (true) {
            const char *at = find('"', start, end);
            if (!at || at == end) return nullptr;
            const bool is_doubled = at + 1 < end && at[1] == '"';
            text = std::string_view(start, size_t(at - start) + is_doubled);
            if (!is_doubled && unquoted.size == 0) return at + 1;
            unquoted.append_padded(text);
            if (!is_doubled) return text = unquoted.view(), at + 1;
            start = at + 2;
        }
    }

    // A field that is not empty.
    DP_INLINE bool put_field(Column &column, std::string_view text) {
        const char *end = text.data() + text.size();
        Number number;
        if (column.type == DP_TEXT) return put_padded_text(column, text), true;
        switch (column.type) {
        case DP_INT16: case DP_INT32: case DP_INT64: case DP_NUMERIC: case DP_REAL: case DP_DOUBLE:
            if (scan_short_number(text, number)) return put_number(column, number);
            return scan_number(text.data(), end, number) == end && put_number(column, number);
        case DP_JSON: return column.detail == DP_JSONB && put_document(column, text);
        default: return put_string(column, text);
        }
    }

    bool put_document(Column &column, std::string_view text) {
        document.size = 0;
        document.append_padded(text);
        document.add('}');
        scanner.last = document.data() + text.size();
        if (read_document(column, document.data()) == scanner.last) return true;
        column.keep(decoder.rows);
        return false;
    }
};

size_t add_ordinary(dp_decoder *decoder, int is_csv, const char *bytes, size_t size, size_t *position,
                    const int32_t *lengths, size_t count, size_t record_bytes_max) {
    // The offsets of a column have 32 bits, and a value may be longer than its text.
    constexpr size_t text_bytes_max = UINT32_MAX / 2;
    if (!decoder->quick) decoder->quick = std::make_shared<QuickReader>(*decoder);
    QuickReader &reader = *static_cast<QuickReader *>(decoder->quick.get());
    decoder->reserve(count);
    size_t unchecked_bytes = record_bytes_max;
    for (size_t index = 0; index < count; index++) {
        const size_t start = *position + size_t(std::max(lengths[2 * index], 0)), length = size_t(lengths[2 * index + 1]);
        if (length > record_bytes_max) return index;
        if ((unchecked_bytes += length) >= record_bytes_max) {
            unchecked_bytes = 0;
            for (auto &column : decoder->columns)
                if (column.text.size > text_bytes_max) return index;
        }
        // Another thread has written the records, so they are not in this core's cache.
        for (size_t ahead = start + 2048; ahead < std::min(start + 2048 + length, size); ahead += 64) __builtin_prefetch(bytes + ahead);
        const char *record = size - start < length + dp::padding ? reader.padded(bytes + start, length) : bytes + start;
        if (!(is_csv ? reader.read_fields(record, length) : reader.read_object(record, length))) {
            decoder->end("");
            return index;
        }
        decoder->rows++;
        *position = start + length;
    }
    return count;
}

}  // namespace dp::DP_READER
