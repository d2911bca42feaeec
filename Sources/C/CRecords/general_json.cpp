// The general reader of JSON records, on simdjson's On-Demand API. Every value of a record is checked, even those of
// unknown fields, since whether a record is malformed must not depend on which columns are read.
#include "decoder.h"

#include <simdjson.h>

#include <charconv>
#include <limits>

using namespace simdjson;

namespace dp {

static_assert(padding >= SIMDJSON_PADDING + 64, "a key is compared with a name of up to 63 bytes");
constexpr int depth_max = 64;
constexpr char not_json[] = "not valid JSON";

// How a column was found in a record.
enum Seen : uint8_t { no, by_name, by_other_case, by_several, by_other_case_malformed };

class GeneralJSON {
    dp_decoder &decoder;
    std::vector<Column> &columns;
    std::vector<uint8_t> seen;
    ondemand::parser parser;
    std::vector<char> scratch;
    // The last record's keys by their places, since the next record probably has the same.
    std::vector<Key> keys;
    static constexpr size_t keys_max = 256;
    // The record's unknown fields that have a column's name in another style: that column, and the field's name in the record.
    std::vector<std::pair<size_t, const char *>> resemblances;

    const char *fail(const std::string &text) { return decoder.fail(text); }
    const char *fail(const Column &column, const char *text) { return decoder.fail(column, text); }

public:
    explicit GeneralJSON(dp_decoder &decoder) : decoder(decoder), columns(decoder.columns) {}

    // Checks a value that no column takes.
    const char *skip(ondemand::value &value, int depth) {
        if (depth > depth_max) return fail("nested deeper than 64");
        ondemand::json_type type;
        if (value.type().get(type)) return fail(not_json);
        switch (type) {
        case ondemand::json_type::object: {
            ondemand::object object;
            if (value.get_object().get(object)) return fail(not_json);
            for (auto field : object) {
                ondemand::value inner;
                std::string_view key;
                if (field.error() || field.unescaped_key().get(key) || field.value().get(inner)) return fail(not_json);
                if (auto problem = skip(inner, depth + 1)) return problem;
            }
            return nullptr;
        }
        case ondemand::json_type::array: {
            ondemand::array array;
            if (value.get_array().get(array)) return fail(not_json);
            for (auto element : array) {
                ondemand::value inner;
                if (element.get(inner)) return fail(not_json);
                if (auto problem = skip(inner, depth + 1)) return problem;
            }
            return nullptr;
        }
        case ondemand::json_type::string: {
            std::string_view text;
            return value.get_string().get(text) ? fail("a string is not valid JSON") : nullptr;
        }
        case ondemand::json_type::number: return is_number(trimmed(value.raw_json_token())) ? nullptr : fail(not_json);
        case ondemand::json_type::boolean: {
            bool flag;
            return value.get_bool().get(flag) ? fail(not_json) : nullptr;
        }
        case ondemand::json_type::null: {
            bool null = false;
            return value.is_null().get(null) || !null ? fail(not_json) : nullptr;
        }
        }
        return fail(not_json);
    }

    // A value that only `parse_value` can read.
    const char *take_parsed(Column &column, ondemand::json_type type, ondemand::value &value) {
        std::string_view text;
        bool is_string = type == ondemand::json_type::string && column.type != DP_JSON;
        if (is_string) {
            if (value.get_string().get(text)) return fail(column, "not a valid string");
            if (std::memchr(text.data(), 0, text.size())) return fail(column, "holds \\u0000, which text cannot");
        } else if (type == ondemand::json_type::object || type == ondemand::json_type::array) {
            // The reader of the text checks its contents.
            if (type == ondemand::json_type::object) {
                ondemand::object object;
                if (value.get_object().get(object) || object.raw_json().get(text)) return fail(not_json);
            } else {
                ondemand::array array;
                if (value.get_array().get(array) || array.raw_json().get(text)) return fail(not_json);
            }
        } else {
            text = trimmed(value.raw_json_token());
            // A token can only be skipped by reading it.
            if (auto problem = skip(value, 1)) return problem;
        }
        return decoder.take_read(column, is_string, text);
    }

    // Whether a JSON value has the type that the column's values have in JSON.
    static bool is_of_type(const Column &column, ondemand::json_type type) {
        switch (column.type) {
        case DP_BOOLEAN: return type == ondemand::json_type::boolean;
        case DP_INT16: case DP_INT32: case DP_INT64: case DP_NUMERIC: case DP_REAL: case DP_DOUBLE:
            return type == ondemand::json_type::number;
        case DP_TIMESTAMP: case DP_TIMESTAMPTZ: return type == ondemand::json_type::number || type == ondemand::json_type::string;
        case DP_BYTES: case DP_JSON: return type != ondemand::json_type::number && type != ondemand::json_type::boolean;
        case DP_TEXT: case DP_INTERVAL: case DP_FIXED: return type == ondemand::json_type::string;
        // Always read as text, whose reader knows the plain form.
        case DP_DATE: return false;
        }
        return true;
    }

    // A JSON value whose type is not the column's: its text is read as PostgreSQL reads text for the column's type.
    const char *take_other(Column &column, ondemand::json_type type, ondemand::value &value) {
        std::string_view text;
        if (type == ondemand::json_type::string) {
            if (value.get_string().get(text)) return fail(column, "not a valid string");
            return decoder.take_string(column, text);
        }
        // The reader also checks their contents.
        if (type == ondemand::json_type::object || type == ondemand::json_type::array) return take_parsed(column, type, value);
        text = trimmed(value.raw_json_token());
        if (auto problem = skip(value, 1)) return problem;
        return decoder.take_text(column, text);
    }

    const char *take(Column &column, ondemand::value &value) {
        ondemand::json_type type;
        if (value.type().get(type)) return fail(not_json);
        if (type == ondemand::json_type::null) {
            bool null = false;
            if (value.is_null().get(null) || !null) return fail(not_json);
            if (!column.is_nullable) return fail(column, "must not be null");
            column.put_null();
            return nullptr;
        }
        if (decoder.rules == DP_LENIENT && column.type != DP_JSON && !is_of_type(column, type)) return take_other(column, type, value);
        switch (column.type) {
        case DP_BOOLEAN: {
            bool flag;
            if (type != ondemand::json_type::boolean || value.get_bool().get(flag)) return fail(column, "not a boolean");
            uint8_t byte = flag;
            column.put(byte);
            return nullptr;
        }
        case DP_INT16:
        case DP_INT32:
        case DP_INT64: {
            int64_t number = 0;
            if (type != ondemand::json_type::number) return fail(column, "not a number");
            std::string_view token = trimmed(value.raw_json_token());
            switch (parse_integer(token, number)) {
            case Integer::not_integer:
                return decoder.rules == DP_LENIENT && is_number(token) ? decoder.take_read(column, false, token) : fail(column, "not an integer");
            case Integer::out_of_range: return fail(column, "out of range");
            case Integer::ok: break;
            }
            return column.put_integer(number) ? nullptr : fail(column, "out of range");
        }
        case DP_NUMERIC: {
            std::string_view token;
            Numeric number;
            if (type == ondemand::json_type::string) {
                if (value.get_string().get(token)) return fail(column, "not a valid string");
                if (token != "NaN" && token != "Infinity" && token != "-Infinity") return fail(column, "not a number");
            } else if (type != ondemand::json_type::number) {
                return fail(column, "not a number");
            } else {
                token = trimmed(value.raw_json_token());
                if (!is_number(token)) return fail(not_json);
                if (parse_numeric(token, column, number)) {
                    column.put(number);
                    return nullptr;
                }
            }
            // `parse_value` reads numbers that do not fit into 128 bits.
            const void *bytes = nullptr;
            size_t length = 0;
            if (decoder.parse_value(decoder.context, size_t(&column - columns.data()), type == ondemand::json_type::string, token.data(), token.size(), &bytes, &length))
                return fail(column, "out of range");
            column.put_bytes(bytes);
            return nullptr;
        }
        case DP_DOUBLE: {
            double number = 0;
            if (type == ondemand::json_type::string) {
                std::string_view text;
                if (value.get_string().get(text)) return fail("a string is not valid JSON");
                if (text == "NaN") number = std::numeric_limits<double>::quiet_NaN();
                else if (text == "Infinity") number = std::numeric_limits<double>::infinity();
                else if (text == "-Infinity") number = -std::numeric_limits<double>::infinity();
                else return fail(column, "not a number");
            } else if (type != ondemand::json_type::number) {
                return fail(column, "not a number");
            } else if (value.get_double().get(number)) {
                return is_number(trimmed(value.raw_json_token())) ? fail(column, "out of range") : fail(not_json);
            }
            column.put(number);
            return nullptr;
        }
        case DP_REAL: {
            float number = 0;
            if (type == ondemand::json_type::string) {
                std::string_view text;
                if (value.get_string().get(text)) return fail("a string is not valid JSON");
                if (text == "NaN") number = std::numeric_limits<float>::quiet_NaN();
                else if (text == "Infinity") number = std::numeric_limits<float>::infinity();
                else if (text == "-Infinity") number = -std::numeric_limits<float>::infinity();
                else return fail(column, "not a number");
            } else if (type != ondemand::json_type::number) {
                return fail(column, "not a number");
            } else {
                std::string_view token = trimmed(value.raw_json_token());
                if (!is_number(token)) return fail(not_json);
                auto read = std::from_chars(token.data(), token.data() + token.size(), number);
                if (read.ec != std::errc()) return fail(column, "out of range");
            }
            column.put(number);
            return nullptr;
        }
        case DP_TEXT: {
            std::string_view text;
            if (type != ondemand::json_type::string) return fail(column, "not a string");
            if (value.get_string().get(text)) return fail(column, "not a valid string");
            if (std::memchr(text.data(), 0, text.size())) return fail(column, "holds \\u0000, which text cannot");
            return decoder.take_bytes(column, text);
        }
        case DP_TIMESTAMP:
        case DP_TIMESTAMPTZ: {
            int64_t micros = 0;
            if (type == ondemand::json_type::number) {
                int64_t millis = 0;
                std::string_view token = trimmed(value.raw_json_token());
                if (parse_integer(token, millis) != Integer::ok) {
                    if (decoder.rules == DP_LENIENT && is_number(token)) return decoder.take_read(column, true, token);
                    return fail(column, "neither a timestamp nor whole milliseconds since 1970");
                }
                if (decoder.rules == DP_LENIENT) {
                    if (!dp_epoch_time(millis, decoder.time_unit, &micros))
                        return fail(column, decoder.time_unit == DP_PLAUSIBLE ? (std::string(token) + dp_unclear_time()).c_str() : "out of range");
                    column.put(micros);
                    return nullptr;
                }
                // PostgreSQL's range of years, 4714 BC to 294276.
                if (millis < -210866803200000 || millis > 9224318015999999) return fail(column, "out of range");
                micros = millis * 1000;
                if (millis > 9223372036854775) return fail(column, "out of range");
            } else if (type == ondemand::json_type::string) {
                std::string_view text;
                if (value.get_string().get(text)) return fail(column, "not a valid string");
                if (!parse_plain_timestamp(text, micros)) {
                    if (decoder.rules == DP_LENIENT) return decoder.take_read(column, true, text);
                    if (!decoder.parse_time(text.data(), text.size(), column.type, &micros)) return fail(column, "not a timestamp");
                }
            } else {
                return fail(column, "not a timestamp");
            }
            column.put(micros);
            return nullptr;
        }
        case DP_INTERVAL: {
            std::string_view text;
            uint8_t interval[16];
            if (type != ondemand::json_type::string || value.get_string().get(text) ||
                !decoder.parse_time(text.data(), text.size(), DP_INTERVAL, interval))
                return fail(column, "not an interval");
            column.put(interval);
            return nullptr;
        }
        case DP_DATE:
        case DP_FIXED:
        case DP_BYTES:
        case DP_JSON: return take_parsed(column, type, value);
        }
        return fail(not_json);
    }

    // Copies the record, with the padding that simdjson reads past its end.
    const char *padded(const char *record, size_t length) {
        if (scratch.size() < length + padding) scratch.resize(2 * length + padding);
        std::memcpy(scratch.data(), record, length);
        std::memset(scratch.data() + length, ' ', padding);
        return scratch.data();
    }

    bool has_tombstone_mark(const char *record, size_t length) {
        ondemand::document document;
        ondemand::object object;
        if (parser.iterate(padded_string_view(padded(record, length), length, length + padding)).get(document)) return false;
        if (document.get_object().get(object)) return false;
        bool is_marked = false;
        for (auto field : object) {
            ondemand::raw_json_string key;
            ondemand::value value;
            if (field.error() || field.key().get(key) || field.value().get(value)) return false;
            if (key == "_deleted") {
                bool is_true = false;
                is_marked = !value.get_bool().get(is_true) && is_true;
            } else if (skip(value, 1)) {
                return false;
            }
        }
        const char *rest = nullptr;
        return is_marked && document.current_location().get(rest) != SUCCESS;
    }

    dp_mark deletion_mark(const char *record, size_t length, bool reads_usual, bool reads_debezium) {
        ondemand::document document;
        ondemand::object object;
        if (parser.iterate(padded_string_view(padded(record, length), length, length + padding)).get(document)) return DP_KEPT;
        if (document.get_object().get(object)) return DP_KEPT;
        dp_mark mark = DP_KEPT;
        for (auto field : object) {
            ondemand::raw_json_string key;
            ondemand::value value;
            if (field.error() || field.key().get(key) || field.value().get(value)) return DP_KEPT;
            if ((reads_usual && key == "_deleted") || (reads_debezium && key == "__deleted")) mark = mark_of(trimmed(value.raw_json_token()));
            if (skip(value, 1)) return DP_KEPT;
        }
        const char *rest = nullptr;
        return document.current_location().get(rest) != SUCCESS ? mark : DP_KEPT;
    }

    // A field's name as the record has it, from behind its first quote.
    static std::string_view written_name(const char *raw) {
        size_t length = 0;
        while (raw[length] != '"') length += raw[length] == '\\' ? 2 : 1;
        return std::string_view(raw, length);
    }

    // See dp_decoder_check_names. `first` is the name of the record's first field, or NULL if it has none.
    const char *check_names(const char *first, bool is_tombstone) {
        auto quoted = [](const char *raw) {
            std::string_view name = written_name(raw);
            return name.size() <= 200 ? '"' + std::string(name) + '"' : std::string("with a very long name");
        };
        for (auto [index, raw] : resemblances) {
            const Column &column = columns[index];
            if (seen[index] != no || (is_tombstone && !column.is_key)) continue;
            return fail(column, ("missing, but the record has the field " + quoted(raw) +
                ": give the column and the field the same name, which may differ only in case").c_str());
        }
        if (!first || is_tombstone || std::any_of(seen.begin(), seen.end(), [](uint8_t how) { return how != no; })) return nullptr;
        return fail("the record fills no column; its first field is " + quoted(first) +
            ": name the fields as the columns, and send the rows without an object around them");
    }

    // The column of the field at this place of the record, by the lenient rules. It is only looked up if the last
    // record had another key there.
    const char *find(ondemand::field &field, const char *raw, size_t place, size_t &column, bool &is_exact, bool &is_mark) {
        auto use = [&](const Key &key) {
            column = key.column;
            is_exact = key.is_exact;
            is_mark = key.is_mark;
            if (key.resembled >= 0) resemblances.emplace_back(size_t(key.resembled), raw);
            if (key.unknown >= 0) decoder.unknowns[size_t(key.unknown)].records++;
        };
        if (place < keys.size()) {
            const Key &key = keys[place];
            if (key.field.is_at(raw)) {
                use(key);
                return nullptr;
            }
        }
        size_t length = written_name(raw).size();
        std::string_view name;
        if (field.unescaped_key().get(name)) return fail("a key is not a valid string");
        Key key = decoder.find(std::string_view(raw, length), name);
        if (decoder.is_new(key)) {
            key.unknown = int(decoder.unknowns.size());
            decoder.unknowns.push_back(Unknown{std::string(name), 0});
        }
        use(key);
        // Later records are compared with this, so it must not be longer than what may be read of them.
        if (length > 64 || place >= keys_max) return nullptr;
        while (keys.size() <= place) keys.push_back(Key{FieldName("\""), columns.size(), true, -1});
        keys[place] = std::move(key);
        return nullptr;
    }

    const char *decode(const char *record, size_t length, bool is_tombstone) {
        ondemand::document document;
        if (auto error = parser.iterate(padded_string_view(record, length, length + padding)).get(document)) {
            if (error == UTF8_ERROR) return fail(decoder.rules == DP_LENIENT ? not_utf8 : "not valid UTF-8");
            return fail(error == EMPTY ? "empty" : not_json);
        }
        ondemand::object object;
        if (document.get_object().get(object)) return fail("not a JSON object");
        seen.assign(columns.size(), no);
        size_t next = 0, place = 0;
        std::string refusal;
        const char *first = nullptr;
        resemblances.clear();
        for (auto field : object) {
            ondemand::raw_json_string key;
            if (field.error() || field.key().get(key)) return fail(not_json);
            size_t found = columns.size();
            bool is_exact = true, is_mark = false;
            const char *raw = key.raw();
            if (!first) first = raw;
            auto matches = [&](const Column &column) { return column.field.is_at(raw); };
            if (next < columns.size() && matches(columns[next])) {
                found = next;
            } else if (decoder.rules == DP_LENIENT) {
                if (auto problem = find(field.value_unsafe(), raw, place, found, is_exact, is_mark)) return problem;
            } else {
                for (size_t i = 0; i < columns.size() && found == columns.size(); i++)
                    if (matches(columns[i])) found = i;
                if (found == columns.size()) {
                    // A key may be written with escapes.
                    std::string_view name;
                    if (field.unescaped_key().get(name)) return fail("a key is not a valid string");
                    for (size_t i = 0; i < columns.size(); i++)
                        if (columns[i].name == name) found = i;
                    for (size_t i = 0; i < columns.size() && found == columns.size(); i++)
                        if (std::count(columns[i].aliases.begin(), columns[i].aliases.end(), name)) {
                            found = i;
                            is_exact = false;
                        }
                }
            }
            place++;
            ondemand::value &value = field.value_unsafe().value();
            if (is_mark && !decoder.has_key) {
                dp_mark mark = mark_of(trimmed(value.raw_json_token()));
                if (mark == DP_DELETED) return fail("the record deletes a row, but the table has no primary key");
                if (mark == DP_MARK_MALFORMED) return fail("the deletion mark must be true, false, 1 or 0");
            }
            if (found == columns.size() || (is_tombstone && !columns[found].is_key)) {
                if (auto problem = skip(value, 1)) return problem;
                continue;
            }
            if (!is_exact) {
                // The field only counts if no other field fits the column better.
                if (seen[found] != no) {
                    if (seen[found] != by_name) {
                        columns[found].keep(decoder.rows);
                        seen[found] = by_several;
                    }
                    if (auto problem = skip(value, 1)) return problem;
                    continue;
                }
                seen[found] = by_other_case;
                if (auto problem = take(columns[found], value)) {
                    refusal = problem;
                    seen[found] = by_other_case_malformed;
                }
                next = found + 1;
                continue;
            }
            if (seen[found] == by_name) return fail(columns[found], "given twice");
            if (seen[found] != no) columns[found].keep(decoder.rows);
            if (auto problem = take(columns[found], value)) return problem;
            seen[found] = by_name;
            next = found + 1;
        }
        const char *rest = nullptr;
        if (!document.current_location().get(rest)) return fail("more follows the JSON object");
        if (decoder.checks_names)
            if (auto problem = check_names(first, is_tombstone)) return problem;
        for (size_t i = 0; i < columns.size(); i++) {
            if (seen[i] == by_name || seen[i] == by_other_case) continue;
            if (seen[i] == by_several) return fail(columns[i], "given by several fields, whose names differ by the case of letters");
            if (seen[i] == by_other_case_malformed) return fail(refusal);
            if (columns[i].has_default && !is_tombstone) {
                columns[i].put_default();
                continue;
            }
            if (!columns[i].is_nullable && !(is_tombstone && !columns[i].is_key)) return fail(columns[i], "missing, and must not be null");
            columns[i].put_null();
        }
        return nullptr;
    }

    // Adds what is probably wrong with a record that is not valid JSON.
    const char *explain(std::string_view record) {
        for (std::string_view word : {"NaN", "Infinity"}) {
            size_t at = record.find(word);
            if (at == std::string_view::npos || at == 0) continue;
            size_t before = record.find_last_not_of(" \t-", at - 1);
            if (before == std::string_view::npos || !std::strchr(":,[", record[before])) continue;
            return fail(not_json + (": write " + std::string(word) + " in quotes"));
        }
        size_t last = record.find_last_not_of(" \t\r\n]}");
        if (last != std::string_view::npos && record[last] == ',') return fail(not_json + std::string(": no value follows the last comma"));
        size_t first = record.find_first_not_of(" \t", 1);
        if (first != std::string_view::npos && record[first] == '\'') return fail(not_json + std::string(": names and texts need double quotes"));
        return decoder.message.c_str();
    }
};

static GeneralJSON &reader_of_marks() {
    thread_local dp_decoder decoder;
    thread_local GeneralJSON reader(decoder);
    return reader;
}

}  // namespace dp

using namespace dp;

const char *dp_decoder_add(dp_decoder *decoder, const char *record, size_t length, size_t readable, int is_tombstone) {
    if (!decoder->general) decoder->general = std::make_shared<GeneralJSON>(*decoder);
    GeneralJSON &reader = *decoder->general;
    if (length >= 3 && std::memcmp(record, "\xEF\xBB\xBF", 3) == 0) {
        record += 3;
        length -= 3;
        readable -= 3;
    }
    if (readable < length + padding) record = reader.padded(record, length);
    decoder->reserve(1);
    const char *problem = reader.decode(record, length, is_tombstone != 0);
    if (problem && decoder->rules == DP_LENIENT && decoder->message == not_json) problem = reader.explain(std::string_view(record, length));
    return decoder->end(problem);
}

int dp_has_tombstone_mark(const char *record, size_t length) {
    static const char mark[] = "\"_deleted\"";
    if (!memmem(record, length, mark, sizeof mark - 1)) return 0;
    return reader_of_marks().has_tombstone_mark(record, length) ? 1 : 0;
}

dp_mark dp_deletion_mark(const char *record, size_t length, int reads_usual, int reads_debezium) {
    static const char mark[] = "_deleted\"";
    if (!memmem(record, length, mark, sizeof mark - 1)) return DP_KEPT;
    return reader_of_marks().deletion_mark(record, length, reads_usual != 0, reads_debezium != 0);
}
