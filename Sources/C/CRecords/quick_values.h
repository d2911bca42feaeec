// The usual spellings of values. Each function puts a value into its column, or returns false and leaves the text to the
// decoder's general functions. Texts are valid UTF-8 without zero bytes, and have padding behind them.
#pragma once
#include "scanner.h"

#include <charconv>
#include <cmath>

namespace dp::DP_READER {

template <typename Real> DP_INLINE bool read_real(const Number &number, Real &value) {
    constexpr size_t exact_digits = sizeof(Real) == 8 ? 15 : 7;
    if (!number.has_exponent && number.whole + number.scale <= exact_digits) {
        // Both are exact, so their quotient is rounded once.
        value = Real(int64_t(number.digits)) / Real(tens[number.scale]);
        if (number.is_negative) value = -value;
        return true;
    }
    return std::from_chars(number.token.data(), number.token.data() + number.token.size(), value).ec == std::errc() && std::isnormal(value);
}

template <typename Real> DP_INLINE bool put_real(Column &column, const Number &number) {
    Real value;
    return read_real(number, value) && (column.put(value), true);
}

DP_INLINE bool put_numeric(Column &column, const Number &number) {
    const int scale = int(number.scale);
    if (number.is_short() && column.precision == 0) return column.put(Numeric{number.mantissa(), scale, {}}), true;
    // Most need no rounding, and have room.
    if (number.is_short() && scale <= column.scale && column.scale <= 18 && int(number.whole) <= column.precision - column.scale)
        return column.put(Numeric{__int128(number.mantissa()) * tens[column.scale - scale], column.scale, {}}), true;
    Numeric value;
    return parse_numeric(number.token, column, value) && (column.put(value), true);
}

// For a column of numbers.
DP_INLINE bool put_number(Column &column, const Number &number) {
    switch (column.type) {
    case DP_INT16: case DP_INT32: case DP_INT64: return number.is_short_integer() && column.put_integer(number.mantissa());
    case DP_NUMERIC: return put_numeric(column, number);
    case DP_DOUBLE: return put_real<double>(column, number);
    case DP_REAL: return put_real<float>(column, number);
    default: return false;
    }
}

// The value of two digits; above 99 if they are none.
DP_INLINE unsigned two_digits(const char *at) {
    unsigned high = uint8_t(at[0] - '0'), low = uint8_t(at[1] - '0');
    return high * 10 + (low > 9 ? 100 : low);
}

// `YYYY-MM-DD` as days since 1970.
DP_INLINE bool read_date(const char *at, int32_t &days) {
    static constexpr uint8_t lengths[] = {31, 29, 31, 30, 31, 30, 31, 31, 30, 31, 30, 31};
    unsigned century = two_digits(at), rest = two_digits(at + 2), month = two_digits(at + 5), day = two_digits(at + 8);
    unsigned year = century * 100 + rest;
    if (at[4] != '-' || at[7] != '-' || century > 99 || rest > 99 || year == 0 || month - 1 > 11 || day - 1 >= lengths[month - 1]) return false;
    if (month * 32 + day == 2 * 32 + 29 && (rest == 0 ? century : rest) % 4 != 0) return false;
    // Years begin in March here, so that a leap day is the last one.
    static constexpr uint16_t before[] = {306, 337, 0, 31, 61, 92, 122, 153, 184, 214, 245, 275};
    year -= month <= 2;
    days = int32_t(year * 365 + year / 4 - year / 100 + year / 400 + before[month - 1] + day - 1) - 719468;
    return true;
}

// `YYYY-MM-DD[T ]HH:MM:SS[.f…][Z|±HH[[:]MM]]`. The offset counts only for a column with a time zone.
DP_INLINE bool read_timestamp(std::string_view text, bool has_zone, int64_t &micros) {
    const char *at = text.data(), *end = at + text.size();
    int32_t days;
    if (text.size() < 19 || (at[10] != 'T' && at[10] != ' ') || at[13] != ':' || at[16] != ':' || !read_date(at, days)) return false;
    unsigned hour = two_digits(at + 11), minute = two_digits(at + 14), second = two_digits(at + 17);
    if (hour > 23 || minute > 59 || second > 59) return false;
    micros = (int64_t(days) * 86400 + hour * 3600 + minute * 60 + second) * 1000000;
    at += 19;
    if (at < end && *at == '.') {
        int64_t fraction = 0;
        size_t count = 0;
        for (at++; at < end && is_digit(*at) && count < 15; at++, count++) fraction = fraction * 10 + (*at - '0');
        if (count == 0) return false;
        // PostgreSQL rounds by way of a double.
        micros += count <= 6 ? fraction * tens[6 - count] : int64_t(std::nearbyint(double(fraction) / double(tens[count]) * 1e6));
    }
    const ptrdiff_t rest = end - at;
    if (rest == 0 || (rest == 1 && *at == 'Z')) return true;
    if ((*at != '+' && *at != '-') || (rest != 3 && rest != 5 && (rest != 6 || at[3] != ':'))) return false;
    hour = two_digits(at + 1);
    minute = rest == 3 ? 0 : two_digits(end - 2);
    if (hour > 15 || minute > 59) return false;
    if (has_zone) micros += (*at == '+' ? -60000000 : 60000000) * int64_t(hour * 60 + minute);
    return true;
}

inline bool put_uuid(Column &column, std::string_view text) {
    const char *at = text.data();
    uint64_t words[2] = {0, 0};
    if (text.size() != 36 || at[8] != '-' || at[13] != '-' || at[18] != '-' || at[23] != '-') return false;
    bool is_valid = parse_hexadecimal(at, 8, words[0]) && parse_hexadecimal(at + 9, 4, words[0]) && parse_hexadecimal(at + 14, 4, words[0]) &&
        parse_hexadecimal(at + 19, 4, words[1]) && parse_hexadecimal(at + 24, 12, words[1]);
    return is_valid && (column.put(words), true);
}

DP_INLINE void put_padded_text(Column &column, std::string_view text) {
    if (column.need.extent != DP_NOTHING) column.text.append_padded(text);
    column.end_text();
}

DP_INLINE size_t count_characters(std::string_view text) {
    size_t count = text.size();
    if (count <= 32 && !bits((load(text.data()) | load(text.data() + 16)) < 0)) return count;
    for (size_t at = 0; at < text.size(); at += 16) {
        unsigned following = bits(load(text.data() + at) < -64) & (text.size() - at < 16 ? (1u << (text.size() - at)) - 1 : 0xFFFF);
        for (; following; following &= following - 1) count--;
    }
    return count;
}

// The contents of a JSON string, or a field, for a column whose values JSON writes as strings.
DP_INLINE bool put_string(Column &column, std::string_view text) {
    int64_t micros;
    int32_t days;
    if (DP_LIKELY(column.type == DP_TEXT)) return put_padded_text(column, text), true;
    switch (column.type) {
    case DP_TIMESTAMP: case DP_TIMESTAMPTZ: return read_timestamp(text, column.type == DP_TIMESTAMPTZ, micros) && (column.put(micros), true);
    case DP_DATE: return text.size() == 10 && read_date(text.data(), days) && (column.put(days), true);
    default: break;
    }
    switch (column.detail) {
    case DP_VARCHAR: return (text.size() <= column.limit || count_characters(text) <= column.limit) && (put_padded_text(column, text), true);
    case DP_CHAR: {
        size_t count = count_characters(text);
        if (count > column.limit) return false;
        if (column.need.extent != DP_NOTHING) {
            column.text.append_padded(text);
            column.text.fill(' ', column.limit - count);
        }
        return column.end_text(), true;
    }
    case DP_UUID: return put_uuid(column, text);
    case DP_ROUNDED_TIMESTAMP: case DP_ROUNDED_TIMESTAMPTZ:
        return read_timestamp(text, column.detail == DP_ROUNDED_TIMESTAMPTZ, micros) && micros % tens[6 - column.limit] == 0 &&
            (column.put(micros), true);
    default: return false;
    }
}

}  // namespace dp::DP_READER
