// Turns JSON records into columns with simdjson's On-Demand API. Every value of a record is checked, even those of
// unknown fields, since whether a record is malformed must not depend on which columns are read.
#include "CSimdJSON.h"

#include <simdjson.h>

#include <algorithm>
#include <charconv>
#include <cmath>
#include <cstring>
#include <limits>
#include <string>
#include <vector>

using namespace simdjson;

namespace {

constexpr int depth_max = 64;
constexpr char not_json[] = "not valid JSON";
constexpr char not_utf8[] = "not valid UTF-8; if the text has another encoding, name it, such as encoding = 'windows-1252'";
// simdjson may read past a record's end, and so may comparing a key with a column's name (63 bytes at most).
constexpr size_t padding = SIMDJSON_PADDING + 64;
typedef unsigned __int128 u128;

struct Numeric {
    __int128 mantissa;
    int32_t scale;
    int32_t padding[3];
};
static_assert(sizeof(Numeric) == 32, "as Swift lays it out");

// Whether a byte in a JSON string is ASCII, and stands for itself.
bool is_plain(char c) { return static_cast<signed char>(c) >= 0x20 && c != '"' && c != '\\'; }

// A field's name as it stands in a record, up to its closing quote. Up to 15 bytes are compared as two words.
class FieldName {
    std::string text;
    uint64_t words[2] = {0, 0}, masks[2] = {0, 0};

public:
    // The bytes with the closing quote, or 0 if the name has anything that a parser must look at.
    size_t plain_size = 0;

    FieldName() = default;
    explicit FieldName(std::string_view name) : text(name) {
        text += '"';
        if (std::all_of(name.begin(), name.end(), is_plain)) plain_size = text.size();
        if (text.size() > 16) return;
        unsigned char ones[16] = {};
        std::memset(ones, 0xFF, text.size());
        std::memcpy(words, text.data(), text.size());
        std::memcpy(masks, ones, 16);
    }
    // At least 65 bytes may be read there.
    bool is_at(const char *raw) const {
        if (masks[0] == 0) return text.size() <= 65 && std::memcmp(raw, text.data(), text.size()) == 0;
        uint64_t first, second;
        std::memcpy(&first, raw, 8);
        std::memcpy(&second, raw + 8, 8);
        return (((first ^ words[0]) & masks[0]) | ((second ^ words[1]) & masks[1])) == 0;
    }
};

struct Column {
    std::string name;
    FieldName field;
    dp_type type;
    bool is_nullable, is_key;
    int precision, scale;
    size_t stride;
    bool has_text;         // no fixed size: values are end offsets into text
    std::vector<uint8_t> values;
    std::vector<uint8_t> valid;
    std::string text;
    bool has_nulls;
    bool has_default;
    std::string default_value;

    // Where the next value goes. There is always room for as many values as `valid` has entries.
    uint8_t *next() {
        size_t at = valid.size() * stride;
        if (values.size() < at + stride) values.resize(2 * (at + stride));
        return values.data() + at;
    }
    // A value whose type has the column's stride.
    template <typename Value> void put(const Value &value) {
        static_assert(!std::is_pointer_v<Value>, "the value itself");
        std::memcpy(next(), &value, sizeof value);
        valid.push_back(1);
    }
    void put_text(std::string_view bytes) {
        text.append(bytes);
        put(uint32_t(text.size()));
    }
    void put_null() {
        if (has_text) {
            put(uint32_t(text.size()));
            valid.back() = 0;
        } else {
            std::memset(next(), 0, stride);
            valid.push_back(0);
        }
        has_nulls = true;
    }
    void put_bytes(const void *bytes) {
        std::memcpy(next(), bytes, stride);
        valid.push_back(1);
    }
    void put_default() {
        if (has_text) put_text(default_value);
        else put_bytes(default_value.data());
    }
};

bool is_digit(char c) { return c >= '0' && c <= '9'; }

// JSON's grammar of numbers.
bool is_number(std::string_view token) {
    size_t i = 0, n = token.size();
    if (i < n && token[i] == '-') i++;
    if (i >= n || !is_digit(token[i])) return false;
    if (token[i] == '0') i++;
    else while (i < n && is_digit(token[i])) i++;
    if (i < n && token[i] == '.') {
        i++;
        if (i >= n || !is_digit(token[i])) return false;
        while (i < n && is_digit(token[i])) i++;
    }
    if (i < n && (token[i] == 'e' || token[i] == 'E')) {
        i++;
        if (i < n && (token[i] == '+' || token[i] == '-')) i++;
        if (i >= n || !is_digit(token[i])) return false;
        while (i < n && is_digit(token[i])) i++;
    }
    return i == n;
}

std::string_view trimmed(std::string_view token) {
    while (!token.empty() && (token.back() == ' ' || token.back() == '\n' || token.back() == '\r' || token.back() == '\t'))
        token.remove_suffix(1);
    return token;
}

enum class Integer { ok, not_integer, out_of_range };

Integer parse_integer(std::string_view token, int64_t &out) {
    size_t i = 0, n = token.size();
    bool negative = n > 0 && token[0] == '-';
    if (negative) i++;
    if (i >= n || !is_digit(token[i]) || (token[i] == '0' && i + 1 < n)) return Integer::not_integer;
    if (n - i <= 18) {
        int64_t value = 0;
        for (; i < n; i++) {
            if (!is_digit(token[i])) return Integer::not_integer;
            value = value * 10 + (token[i] - '0');
        }
        out = negative ? -value : value;
        return Integer::ok;
    }
    u128 value = 0;
    bool too_large = false;
    for (; i < n; i++) {
        if (!is_digit(token[i])) return Integer::not_integer;
        if (value > (u128(1) << 70)) too_large = true;
        else value = value * 10 + u128(token[i] - '0');
    }
    u128 limit = (u128(1) << 63) - (negative ? 0 : 1);
    if (too_large || value > limit) return Integer::out_of_range;
    out = negative ? int64_t(-(__int128)value) : int64_t(value);
    return Integer::ok;
}

u128 power(int n) {
    u128 value = 1;
    while (n-- > 0) value *= 10;
    return value;
}

// The exact decimal of a JSON number, rounded half away from zero to the column's scale if it has one.
bool parse_numeric(std::string_view token, const Column &column, Numeric &out) {
    static const u128 limit = power(38);
    size_t i = 0, n = token.size();
    bool negative = token[0] == '-';
    if (negative) i++;
    u128 mantissa = 0;
    int scale = 0;
    bool point = false;
    for (; i < n && token[i] != 'e' && token[i] != 'E'; i++) {
        if (token[i] == '.') { point = true; continue; }
        if (mantissa >= limit / 10) return false;
        mantissa = mantissa * 10 + u128(token[i] - '0');
        if (point) scale++;
    }
    if (i < n) {
        i++;
        bool down = token[i] == '-';
        if (token[i] == '+' || token[i] == '-') i++;
        int exponent = 0;
        for (; i < n; i++) if (exponent < 10000) exponent = exponent * 10 + (token[i] - '0');
        scale += down ? exponent : -exponent;
    }
    if (mantissa == 0) scale = scale < 0 ? 0 : scale > 38 ? 38 : scale;
    while (scale < 0) {
        if (mantissa >= limit / 10) return false;
        mantissa *= 10;
        scale++;
    }
    if (column.precision > 0) {
        while (scale > column.scale + 1 && mantissa > 0) {
            // Only the first digit beyond the scale matters for rounding half away from zero, so the later ones are
            // dropped.
            mantissa /= 10;
            scale--;
        }
        if (mantissa == 0) scale = column.scale;
        if (scale == column.scale + 1) {
            bool up = mantissa % 10 >= 5;
            mantissa = mantissa / 10 + (up ? 1 : 0);
            scale--;
        }
        while (scale < column.scale) {
            if (mantissa >= limit / 10) return false;
            mantissa *= 10;
            scale++;
        }
        if (mantissa >= power(column.precision)) return false;
    }
    if (scale > 38) return false;
    out = Numeric{};
    out.mantissa = negative ? -(__int128)mantissa : (__int128)mantissa;
    out.scale = scale;
    return true;
}

int64_t days_from_civil(int64_t y, int m, int d) {
    y -= m <= 2;
    int64_t era = (y >= 0 ? y : y - 399) / 400;
    int64_t yoe = y - era * 400;
    int64_t doy = (153 * (m + (m > 2 ? -3 : 9)) + 2) / 5 + d - 1;
    int64_t doe = yoe * 365 + yoe / 4 - yoe / 100 + doy;
    return era * 146097 + doe - 719468;
}

// Reads `YYYY-MM-DD[T ]HH:MM:SS[.f…][Z]`, the plain form. The general reader reads all others.
bool parse_plain_timestamp(std::string_view s, int64_t &out) {
    auto two = [&](size_t at) { return (s[at] - '0') * 10 + (s[at + 1] - '0'); };
    if (s.size() < 19 || s[4] != '-' || s[7] != '-' || (s[10] != ' ' && s[10] != 'T') || s[13] != ':' || s[16] != ':') return false;
    for (size_t at : {0, 1, 2, 3, 5, 6, 8, 9, 11, 12, 14, 15, 17, 18}) if (!is_digit(s[at])) return false;
    int year = two(0) * 100 + two(2), month = two(5), day = two(8), hour = two(11), minute = two(14), second = two(17);
    static const int month_days[] = {31, 28, 31, 30, 31, 30, 31, 31, 30, 31, 30, 31};
    if (year < 1 || month < 1 || month > 12 || day < 1 || hour > 23 || minute > 59 || second > 59) return false;
    int last = month_days[month - 1] + (month == 2 && year % 4 == 0 && (year % 100 != 0 || year % 400 == 0) ? 1 : 0);
    if (day > last) return false;
    int64_t micros = 0;
    size_t at = 19;
    if (at < s.size() && s[at] == '.') {
        at++;
        int64_t unit = 100000;
        size_t start = at;
        for (; at < s.size() && is_digit(s[at]); at++) {
            if (unit == 0) return false;
            micros += (s[at] - '0') * unit;
            unit /= 10;
        }
        if (at == start) return false;
    }
    if (at < s.size() && s[at] == 'Z') at++;
    if (at != s.size()) return false;
    out = (days_from_civil(year, month, day) * 86400 + hour * 3600 + minute * 60 + second) * 1000000 + micros;
    return true;
}

// Reads `YYYY-MM-DD`. The general reader reads all other forms.
bool parse_plain_date(std::string_view s, int32_t &out) {
    char text[20] = "0000-00-00T00:00:00";
    int64_t micros = 0;
    if (s.size() != 10) return false;
    std::memcpy(text, s.data(), 10);
    if (!parse_plain_timestamp(std::string_view(text, 19), micros)) return false;
    out = int32_t(micros / 86400000000);
    return true;
}

// 2001-01-01 and 2101-01-01 in seconds.
constexpr int64_t first_second = 978307200, last_second = 4133980800;

// How many of a unit make a second.
int64_t units(dp_time_unit unit) {
    return unit == DP_SECONDS ? 1 : unit == DP_MICROSECONDS ? 1000000 : unit == DP_NANOSECONDS ? 1000000000 : 1000;
}

bool is_plausible(int64_t number, dp_time_unit unit) {
    return number >= first_second * units(unit) && number < last_second * units(unit);
}

dp_time_unit found_unit(int64_t number) {
    for (auto unit : {DP_SECONDS, DP_MICROSECONDS, DP_NANOSECONDS})
        if (is_plausible(number, unit)) return unit;
    return DP_MILLISECONDS;
}

char lower(char c) { return c >= 'A' && c <= 'Z' ? char(c + 32) : c; }

bool is_same_word(std::string_view a, std::string_view b) {
    if (a.size() != b.size()) return false;
    for (size_t i = 0; i < a.size(); i++)
        if (lower(a[i]) != lower(b[i])) return false;
    return true;
}

// What a field of a record is. It is remembered, since the next record probably has the same field at the same place.
struct Key {
    FieldName field;
    size_t column;
    bool is_exact;
    int unknown;  // index into the unknown fields, or -1
    bool is_mark = false;  // of a deletion
};

struct Unknown {
    std::string name;
    int64_t records;
};

// How a column was found in a record.
enum Seen : uint8_t { no, by_name, by_other_case, by_several, by_other_case_malformed };

}  // namespace

struct dp_decoder {
    std::vector<Column> columns;
    std::vector<uint8_t> seen;
    ondemand::parser parser;
    std::vector<char> scratch;
    std::string message;
    dp_parse_time parse_time;
    dp_parse_value parse_value;
    void *context;
    dp_rules rules = DP_STRICT;
    dp_time_unit time_unit = DP_FOUND;
    size_t rows = 0;
    std::vector<Key> keys;
    std::vector<Unknown> unknowns;
    std::string unquoted;
    bool has_key = false;
    static constexpr size_t keys_max = 256, unknowns_max = 32;
    size_t flat_failures = 0;
    static constexpr size_t flat_bytes_max = 256, flat_failures_max = 4, flat_retry = 64;

    const char *fail(const std::string &text) {
        message = text;
        return message.c_str();
    }

    const char *fail(const Column &column, const char *text) { return fail("column \"" + column.name + "\": " + text); }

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

    // A value that only the general reader can read.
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
        return take_read(column, is_string, text);
    }

    // A value that the general reader makes of a string's contents or of JSON text.
    const char *take_read(Column &column, bool is_string, std::string_view text) {
        const void *bytes = nullptr;
        size_t length = 0;
        if (auto problem = parse_value(context, size_t(&column - columns.data()), is_string, text.data(), text.size(), &bytes, &length))
            return fail(column, problem);
        if (!column.has_text) {
            column.put_bytes(bytes);
            return nullptr;
        }
        return take_bytes(column, std::string_view(static_cast<const char *>(bytes), length));
    }

    const char *take_bytes(Column &column, std::string_view text) {
        if (column.text.size() + text.size() > UINT32_MAX) return fail(column, "too long");
        column.put_text(text);
        return nullptr;
    }

    static bool put_integer(Column &column, int64_t number) {
        if (column.type == DP_INT64) {
            column.put(number);
        } else if (column.type == DP_INT32) {
            if (number < INT32_MIN || number > INT32_MAX) return false;
            int32_t small = int32_t(number);
            column.put(small);
        } else {
            if (number < INT16_MIN || number > INT16_MAX) return false;
            int16_t small = int16_t(number);
            column.put(small);
        }
        return true;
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
            // Only the general reader knows whether "1.234" has a decimal point.
            bool may_group = text.size() > 4 && text[text.size() - 4] == '.' && is_number(text);
            return may_group ? take_read(column, true, text) : take_text(column, text);
        }
        // The reader also checks their contents.
        if (type == ondemand::json_type::object || type == ondemand::json_type::array) return take_parsed(column, type, value);
        text = trimmed(value.raw_json_token());
        if (auto problem = skip(value, 1)) return problem;
        return take_text(column, text);
    }

    // Reads a text field that is not NULL.
    const char *take_text(Column &column, std::string_view text) {
        int64_t number = 0;
        switch (column.type) {
        case DP_TEXT:
            if (std::memchr(text.data(), 0, text.size())) return fail(column, "holds a zero byte, which text cannot");
            return take_bytes(column, text);
        case DP_INT16: case DP_INT32: case DP_INT64:
            if (parse_integer(text, number) == Integer::ok && put_integer(column, number)) return nullptr;
            break;
        case DP_NUMERIC: {
            Numeric value;
            if (is_number(text) && parse_numeric(text, column, value)) {
                column.put(value);
                return nullptr;
            }
            break;
        }
        case DP_DOUBLE: {
            double value = 0;
            if (!is_number(text)) break;
            auto read = std::from_chars(text.data(), text.data() + text.size(), value);
            if (read.ec != std::errc()) break;
            column.put(value);
            return nullptr;
        }
        case DP_BOOLEAN: {
            uint8_t flag = text == "true" || text == "t" || text == "1";
            if (!flag && text != "false" && text != "f" && text != "0") break;
            column.put(flag);
            return nullptr;
        }
        case DP_TIMESTAMP: case DP_TIMESTAMPTZ: {
            int64_t micros = 0;
            if (!parse_plain_timestamp(text, micros)) {
                bool is_time = parse_integer(text, number) == Integer::ok && (time_unit != DP_FOUND || dp_is_plausible_time(number));
                if (!is_time || !dp_epoch_time(number, time_unit, &micros)) break;
            }
            column.put(micros);
            return nullptr;
        }
        case DP_DATE: {
            int32_t days = 0;
            if (!parse_plain_date(text, days)) break;
            column.put(days);
            return nullptr;
        }
        default: break;
        }
        if (std::memchr(text.data(), 0, text.size())) return fail(column, "holds a zero byte, which text cannot");
        return take_read(column, true, text);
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
        if (rules == DP_LENIENT && column.type != DP_JSON && !is_of_type(column, type)) return take_other(column, type, value);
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
                return rules == DP_LENIENT && is_number(token) ? take_read(column, false, token) : fail(column, "not an integer");
            case Integer::out_of_range: return fail(column, "out of range");
            case Integer::ok: break;
            }
            return put_integer(column, number) ? nullptr : fail(column, "out of range");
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
            // The general reader reads numbers that do not fit into 128 bits.
            const void *bytes = nullptr;
            size_t length = 0;
            if (parse_value(context, size_t(&column - columns.data()), type == ondemand::json_type::string, token.data(), token.size(), &bytes, &length))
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
            return take_bytes(column, text);
        }
        case DP_TIMESTAMP:
        case DP_TIMESTAMPTZ: {
            int64_t micros = 0;
            if (type == ondemand::json_type::number) {
                int64_t millis = 0;
                std::string_view token = trimmed(value.raw_json_token());
                if (parse_integer(token, millis) != Integer::ok) {
                    if (rules == DP_LENIENT && is_number(token)) return take_read(column, true, token);
                    return fail(column, "neither a timestamp nor whole milliseconds since 1970");
                }
                if (rules == DP_LENIENT) {
                    if (!dp_epoch_time(millis, time_unit, &micros)) return fail(column, "out of range");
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
                    if (rules == DP_LENIENT) return take_read(column, true, text);
                    if (!parse_time(text.data(), text.size(), column.type, &micros)) return fail(column, "not a timestamp");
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
                !parse_time(text.data(), text.size(), DP_INTERVAL, interval))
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

    // Reads the value of a deletion mark: true or 1, also as a string, deletes.
    static dp_mark mark_of(ondemand::value &value) {
        std::string_view text = trimmed(value.raw_json_token());
        if (text == "true" || text == "1" || text == "\"true\"" || text == "\"1\"") return DP_DELETED;
        if (text == "false" || text == "0" || text == "\"false\"" || text == "\"0\"" || text == "null") return DP_KEPT;
        return DP_MARK_MALFORMED;
    }

    dp_mark deletion_mark(const char *record, size_t length, bool reads_debezium) {
        ondemand::document document;
        ondemand::object object;
        if (parser.iterate(padded_string_view(padded(record, length), length, length + padding)).get(document)) return DP_KEPT;
        if (document.get_object().get(object)) return DP_KEPT;
        dp_mark mark = DP_KEPT;
        for (auto field : object) {
            ondemand::raw_json_string key;
            ondemand::value value;
            if (field.error() || field.key().get(key) || field.value().get(value)) return DP_KEPT;
            if (key == "_deleted" || (reads_debezium && key == "__deleted")) mark = mark_of(value);
            if (skip(value, 1)) return DP_KEPT;
        }
        const char *rest = nullptr;
        return document.current_location().get(rest) != SUCCESS ? mark : DP_KEPT;
    }

    // Counts the record's row, or undoes what the record has written.
    const char *end(const char *problem) {
        if (!problem) rows++;
        else for (auto &column : columns) take_back(column);
        return problem;
    }

    // Undoes what the current record has written to a column.
    void take_back(Column &column) {
        if (column.valid.size() == rows) return;
        column.valid.resize(rows);
        if (!column.has_text) return;
        uint32_t end = 0;
        if (rows > 0) std::memcpy(&end, column.values.data() + (rows - 1) * 4, 4);
        column.text.resize(end);
    }

    // Finds the column of a key by the lenient rules: the one with the same name, or else the only one whose name
    // differs just in upper and lower case.
    Key find(std::string_view raw, std::string_view name) {
        Key key{FieldName(raw), columns.size(), true, -1};
        for (size_t i = 0; i < columns.size(); i++)
            if (columns[i].name == name) {
                key.column = i;
                return key;
            }
        int others = 0;
        for (size_t i = 0; i < columns.size(); i++)
            if (is_same_word(columns[i].name, name)) {
                key.column = i;
                key.is_exact = false;
                others++;
            }
        if (others == 1) return key;
        key.column = columns.size();
        if (name == "_deleted" || name == "__deleted") {
            key.is_mark = true;
            return key;
        }
        for (size_t i = 0; i < unknowns.size(); i++)
            if (unknowns[i].name == name) key.unknown = int(i);
        if (key.unknown < 0 && unknowns.size() < unknowns_max) {
            key.unknown = int(unknowns.size());
            unknowns.push_back(Unknown{std::string(name), 0});
        }
        return key;
    }

    // The column of the field at this place of the record, by the lenient rules. It is only looked up if the last
    // record had another key there.
    const char *find(ondemand::field &field, const char *raw, size_t place, size_t &column, bool &is_exact, bool &is_mark) {
        auto use = [&](const Key &key) {
            column = key.column;
            is_exact = key.is_exact;
            is_mark = key.is_mark;
            if (key.unknown >= 0) unknowns[size_t(key.unknown)].records++;
        };
        if (place < keys.size()) {
            const Key &key = keys[place];
            if (key.field.is_at(raw)) {
                use(key);
                return nullptr;
            }
        }
        size_t length = 0;
        while (raw[length] != '"') length += raw[length] == '\\' ? 2 : 1;
        std::string_view name;
        if (field.unescaped_key().get(name)) return fail("a key is not a valid string");
        Key key = find(std::string_view(raw, length), name);
        use(key);
        // Later records are compared with this, so it must not be longer than what may be read of them.
        if (length > 64 || place >= keys_max) return nullptr;
        while (keys.size() <= place) keys.push_back(Key{FieldName("\""), columns.size(), true, -1});
        keys[place] = std::move(key);
        return nullptr;
    }

    // Reads the commonest records in one pass: short and flat ones, with known names, plain numbers and plain texts. For
    // them, preparing simdjson takes longer than reading. After anything else it returns false, and `decode` decides.
    bool decode_flat(const char *at, size_t length) {
        // The brace at the end stops every loop but that over a text.
        const char *last = at + length - 1;
        if (length < 2 || length > flat_bytes_max || *at != '{' || *last != '}') return false;
        const size_t count = columns.size();
        size_t next = 0, found = 0;
        uint32_t unknown = 0;
        for (size_t place = 0; at != last; place++) {
            if (*++at == ' ') at++;
            if (*at++ != '"') return false;
            const FieldName *name;
            if (next < count && columns[next].field.is_at(at)) {
                name = &columns[found = next].field;
            } else if (place < keys.size() && keys[place].field.is_at(at) && keys[place].is_exact && !keys[place].is_mark) {
                name = &keys[place].field;
                found = keys[place].column;
                uint32_t bit = keys[place].unknown < 0 ? 0 : 1u << keys[place].unknown;
                if (unknown & bit) return false;
                unknown |= bit;
            } else {
                return false;
            }
            at += name->plain_size;
            if (name->plain_size == 0 || at >= last || *at++ != ':') return false;
            if (*at == ' ') at++;
            Column *column = nullptr;
            if (found < count) {
                if (seen[found] != no) return false;
                seen[found] = by_name;
                column = &columns[found];
                next = found + 1;
            }
            at = *at == '"' ? take_flat_text(column, at + 1, last) : take_flat_number(column, at);
            if (!at || (at != last && *at != ',')) return false;
        }
        for (size_t i = 0; i < count; i++)
            if (seen[i] == no) return false;
        for (; unknown; unknown &= unknown - 1) unknowns[size_t(__builtin_ctz(unknown))].records++;
        return true;
    }

    // These two return what follows the value, or NULL. Without a column, the value is only checked.
    const char *take_flat_text(Column *column, const char *start, const char *last) {
        const char *at = start;
        while (at < last && is_plain(*at)) at++;
        if (*at != '"') return nullptr;
        if (!column) return at + 1;
        std::string_view text(start, size_t(at - start));
        if (column->type == DP_TEXT) return take_bytes(*column, text) ? nullptr : at + 1;
        int64_t micros = 0;
        if ((column->type != DP_TIMESTAMP && column->type != DP_TIMESTAMPTZ) || !parse_plain_timestamp(text, micros)) return nullptr;
        column->put(micros);
        return at + 1;
    }

    const char *take_flat_number(Column *column, const char *start) {
        static constexpr double tens[] = {1, 1e1, 1e2, 1e3, 1e4, 1e5, 1e6, 1e7, 1e8, 1e9, 1e10, 1e11, 1e12, 1e13, 1e14};
        const bool is_negative = *start == '-';
        const char *first = start + is_negative, *at = first;
        uint64_t digits = 0;
        for (; is_digit(*at); at++) digits = digits * 10 + uint64_t(*at - '0');
        const ptrdiff_t whole = at - first;
        ptrdiff_t scale = 0;
        if (*at == '.') {
            for (at++; is_digit(*at); at++, scale++) digits = digits * 10 + uint64_t(*at - '0');
            if (scale == 0) return nullptr;
        }
        if (whole == 0 || (whole > 1 && *first == '0') || whole + scale > 18) return nullptr;
        if (!column) return at;
        int64_t number = is_negative ? -int64_t(digits) : int64_t(digits);
        switch (column->type) {
        case DP_INT16: case DP_INT32: case DP_INT64: return scale == 0 && put_integer(*column, number) ? at : nullptr;
        case DP_TIMESTAMP: case DP_TIMESTAMPTZ:
            if (scale != 0 || !dp_epoch_time(number, time_unit, &number)) return nullptr;
            column->put(number);
            return at;
        case DP_DOUBLE:
            // Both are exact doubles, so their quotient is rounded once.
            if (whole + scale > 15) return nullptr;
            column->put((is_negative ? -double(digits) : double(digits)) / tens[scale]);
            return at;
        case DP_NUMERIC: {
            Numeric value;
            if (!parse_numeric(std::string_view(start, size_t(at - start)), *column, value)) return nullptr;
            column->put(value);
            return at;
        }
        default: return nullptr;
        }
    }

    // Tries `decode_flat`, unless it has often failed lately. It leaves nothing behind if it fails.
    bool try_flat(const char *record, size_t length) {
        if (flat_failures >= flat_failures_max && ++flat_failures % flat_retry != 0) return false;
        if (decode_flat(record, length)) {
            flat_failures = 0;
            return true;
        }
        flat_failures++;
        for (auto &column : columns) take_back(column);
        std::fill(seen.begin(), seen.end(), no);
        return false;
    }

    const char *decode(const char *record, size_t length, bool is_tombstone) {
        ondemand::document document;
        if (auto error = parser.iterate(padded_string_view(record, length, length + padding)).get(document)) {
            if (error == UTF8_ERROR) return fail(rules == DP_LENIENT ? not_utf8 : "not valid UTF-8");
            return fail(error == EMPTY ? "empty" : not_json);
        }
        ondemand::object object;
        if (document.get_object().get(object)) return fail("not a JSON object");
        size_t next = 0, place = 0;
        std::string refusal;
        for (auto field : object) {
            ondemand::raw_json_string key;
            if (field.error() || field.key().get(key)) return fail(not_json);
            size_t found = columns.size();
            bool is_exact = true, is_mark = false;
            const char *raw = key.raw();
            auto matches = [&](const Column &column) { return column.field.is_at(raw); };
            if (next < columns.size() && matches(columns[next])) {
                found = next;
            } else if (rules == DP_LENIENT) {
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
                }
            }
            place++;
            ondemand::value &value = field.value_unsafe().value();
            if (is_mark && !has_key) {
                dp_mark mark = mark_of(value);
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
                        take_back(columns[found]);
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
            if (seen[found] != no) take_back(columns[found]);
            if (auto problem = take(columns[found], value)) return problem;
            seen[found] = by_name;
            next = found + 1;
        }
        const char *rest = nullptr;
        if (!document.current_location().get(rest)) return fail("more follows the JSON object");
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
        return message.c_str();
    }

    const char *decode_fields(const char *record, size_t length, bool is_tombstone) {
        if (!simdjson::validate_utf8(record, length)) return fail(not_utf8);
        const char *at = record, *end = record + length;
        size_t count = 0;
        bool has_more = true;
        for (; has_more; count++) {
            std::string_view text;
            bool is_quoted = at < end && *at == '"';
            if (is_quoted) {
                const char *start = ++at;
                unquoted.clear();
                while (true) {
                    at = static_cast<const char *>(std::memchr(at, '"', size_t(end - at)));
                    if (!at) return fail("a quoted field is not closed");
                    if (at + 1 == end || at[1] != '"') break;
                    unquoted.append(start, size_t(at + 1 - start));
                    start = at += 2;
                }
                text = std::string_view(start, size_t(at - start));
                if (!unquoted.empty()) {
                    unquoted.append(text);
                    text = unquoted;
                }
                at++;
                if (at < end && *at != ',') return fail("text follows the closing quote of a field");
            } else {
                const char *start = at;
                while (at < end && *at != ',') at++;
                text = std::string_view(start, size_t(at - start));
            }
            has_more = at < end;
            at++;
            if (count >= columns.size()) {
                // Rows may end with separators that have no column behind them.
                if (text.empty()) continue;
                return fail_count(record, length);
            }
            Column &column = columns[count];
            if (is_tombstone && !column.is_key) {
                column.put_null();
            } else if (text.empty() && is_quoted && column.type == DP_BYTES && !take_text(column, text)) {
                // Types such as varchar(n) have an empty value, too.
                continue;
            } else if (text.empty() && (!is_quoted || column.type != DP_TEXT)) {
                if (!column.is_nullable) return fail(column, "must not be null");
                column.put_null();
            } else if (auto problem = take_text(column, text)) {
                // Databases write NULL in these ways, and the first records may have had none.
                bool is_null = !is_quoted && column.is_nullable && (text == "\\N" || text == "NULL" || text == "null");
                if (!is_null) return problem;
                column.put_null();
            }
        }
        return count < columns.size() ? fail_count(record, length) : nullptr;
    }

    const char *fail_count(const char *record, size_t length) {
        size_t count = 1;
        bool is_quoted = false;
        for (size_t i = 0; i < length; i++) {
            if (record[i] == '"') is_quoted = !is_quoted;
            if (record[i] == ',' && !is_quoted) count++;
        }
        return fail(std::to_string(count) + (count == 1 ? " field" : " fields") + ", where the table has " + std::to_string(columns.size()) + " columns");
    }
};

extern "C" {

dp_decoder *dp_decoder_new(const dp_column *columns, size_t count, dp_parse_time parse_time, dp_parse_value parse_value,
                           void *context, dp_rules rules, dp_time_unit time_unit) {
    auto decoder = new dp_decoder;
    decoder->rules = rules;
    decoder->time_unit = time_unit;
    decoder->parse_time = parse_time;
    decoder->parse_value = parse_value;
    decoder->context = context;
    for (size_t i = 0; i < count; i++) {
        Column column;
        column.name.assign(columns[i].name, columns[i].name_length);
        column.type = columns[i].type;
        column.is_nullable = columns[i].is_nullable;
        column.is_key = columns[i].is_key;
        column.precision = columns[i].precision;
        column.scale = columns[i].scale;
        column.stride = columns[i].stride;
        column.has_text = columns[i].type == DP_TEXT || columns[i].type == DP_BYTES || columns[i].type == DP_JSON;
        column.has_nulls = false;
        column.has_default = false;
        if (column.is_key) decoder->has_key = true;
        column.field = FieldName(column.name);
        decoder->columns.push_back(std::move(column));
    }
    decoder->seen.resize(count);
    return decoder;
}

void dp_decoder_free(dp_decoder *decoder) { delete decoder; }

void dp_decoder_set_default(dp_decoder *decoder, size_t column, const void *value, size_t length) {
    Column &target = decoder->columns[column];
    target.has_default = true;
    target.default_value.assign(static_cast<const char *>(value), length);
    if (!target.has_text) target.default_value.resize(target.stride);
}

void dp_decoder_begin(dp_decoder *decoder) {
    decoder->rows = 0;
    for (auto &column : decoder->columns) {
        column.valid.clear();
        column.text.clear();
        column.has_nulls = false;
    }
}

const char *dp_decoder_add(dp_decoder *decoder, const char *record, size_t length, size_t readable, int is_tombstone) {
    if (length >= 3 && std::memcmp(record, "\xEF\xBB\xBF", 3) == 0) {
        record += 3;
        length -= 3;
        readable -= 3;
    }
    if (readable < length + padding) {
        record = decoder->padded(record, length);
    }
    std::memset(decoder->seen.data(), 0, decoder->seen.size());
    if (decoder->rules == DP_LENIENT && !is_tombstone && decoder->try_flat(record, length)) return decoder->end(nullptr);
    const char *problem = decoder->decode(record, length, is_tombstone != 0);
    if (problem && decoder->rules == DP_LENIENT && decoder->message == not_json) problem = decoder->explain(std::string_view(record, length));
    return decoder->end(problem);
}

const char *dp_decoder_add_fields(dp_decoder *decoder, const char *record, size_t length, int is_tombstone) {
    return decoder->end(decoder->decode_fields(record, length, is_tombstone != 0));
}

int dp_epoch_time(int64_t number, dp_time_unit unit, int64_t *micros) {
    if (unit == DP_FOUND && is_plausible(number, DP_MILLISECONDS)) {
        *micros = number * 1000;
        return 1;
    }
    if (unit == DP_FOUND) unit = found_unit(number);
    int64_t value = 0;
    if (unit == DP_NANOSECONDS) value = number / 1000 - (number % 1000 < 0);
    else if (__builtin_mul_overflow(number, 1000000 / units(unit), &value)) return 0;
    // PostgreSQL's range of years, 4714 BC to 294276.
    if (value < -210866803200000000 || value == INT64_MAX) return 0;
    *micros = value;
    return 1;
}

dp_time_unit dp_found_unit(int64_t number) { return found_unit(number); }

int dp_is_plausible_time(int64_t number) { return is_plausible(number, found_unit(number)); }

const char *dp_decoder_unknown(const dp_decoder *decoder, size_t index, size_t *length, int64_t *records) {
    if (index >= decoder->unknowns.size()) return nullptr;
    *length = decoder->unknowns[index].name.size();
    *records = decoder->unknowns[index].records;
    return decoder->unknowns[index].name.data();
}

size_t dp_decoder_rows(const dp_decoder *decoder) { return decoder->rows; }

const void *dp_decoder_values(const dp_decoder *decoder, size_t column) { return decoder->columns[column].values.data(); }

const uint8_t *dp_decoder_valid(const dp_decoder *decoder, size_t column) { return decoder->columns[column].valid.data(); }

int dp_decoder_has_nulls(const dp_decoder *decoder, size_t column) { return decoder->columns[column].has_nulls; }

const char *dp_decoder_text(const dp_decoder *decoder, size_t column, size_t *length) {
    *length = decoder->columns[column].text.size();
    return decoder->columns[column].text.data();
}

int dp_has_tombstone_mark(const char *record, size_t length) {
    static const char mark[] = "\"_deleted\"";
    if (!memmem(record, length, mark, sizeof mark - 1)) return 0;
    thread_local dp_decoder reader;
    return reader.has_tombstone_mark(record, length) ? 1 : 0;
}

dp_mark dp_deletion_mark(const char *record, size_t length, int reads_debezium) {
    static const char mark[] = "_deleted\"";
    if (!memmem(record, length, mark, sizeof mark - 1)) return DP_KEPT;
    thread_local dp_decoder reader;
    return reader.deletion_mark(record, length, reads_debezium != 0);
}
}
