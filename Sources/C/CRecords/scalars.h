// Numbers and times in their plain spellings.
#pragma once
#include "column.h"

namespace dp {

typedef unsigned __int128 u128;

inline bool is_digit(char c) { return c >= '0' && c <= '9'; }

// JSON's grammar of numbers.
inline bool is_number(std::string_view token) {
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

inline std::string_view trimmed(std::string_view token) {
    while (!token.empty() && (token.back() == ' ' || token.back() == '\n' || token.back() == '\r' || token.back() == '\t'))
        token.remove_suffix(1);
    return token;
}

enum class Integer { ok, not_integer, out_of_range };

inline Integer parse_integer(std::string_view token, int64_t &out) {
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

// Appends hexadecimal digits to a value.
inline bool parse_hexadecimal(const char *at, size_t count, uint64_t &value) {
    bool is_valid = true;
    for (size_t i = 0; i < count; i++) {
        unsigned digit = uint8_t(at[i] - '0'), letter = uint8_t((at[i] | 0x20) - 'a');
        is_valid &= (digit < 10) | (letter < 6);
        value = value << 4 | ((digit < 10 ? digit : letter + 10) & 15);
    }
    return is_valid;
}

inline u128 power(int n) {
    u128 value = 1;
    while (n-- > 0) value *= 10;
    return value;
}

// The exact decimal of a JSON number, rounded half away from zero to the column's scale if it has one.
inline bool parse_numeric(std::string_view token, const Column &column, Numeric &out) {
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

inline int64_t days_from_civil(int64_t y, int m, int d) {
    y -= m <= 2;
    int64_t era = (y >= 0 ? y : y - 399) / 400;
    int64_t yoe = y - era * 400;
    int64_t doy = (153 * (m + (m > 2 ? -3 : 9)) + 2) / 5 + d - 1;
    int64_t doe = yoe * 365 + yoe / 4 - yoe / 100 + doy;
    return era * 146097 + doe - 719468;
}

// Reads `YYYY-MM-DD[T ]HH:MM:SS[.f…][Z]`, the plain form. `dp_parse_value` reads all others.
inline bool parse_plain_timestamp(std::string_view s, int64_t &out) {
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

// Reads `YYYY-MM-DD`. `dp_parse_value` reads all other forms.
inline bool parse_plain_date(std::string_view s, int32_t &out) {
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
inline int64_t units(dp_time_unit unit) {
    return unit == DP_SECONDS ? 1 : unit == DP_MICROSECONDS ? 1000000 : unit == DP_NANOSECONDS ? 1000000000 : 1000;
}

inline bool is_plausible(int64_t number, dp_time_unit unit) {
    return number >= first_second * units(unit) && number < last_second * units(unit);
}

inline dp_time_unit found_unit(int64_t number) {
    for (auto unit : {DP_SECONDS, DP_MICROSECONDS, DP_NANOSECONDS})
        if (is_plausible(number, unit)) return unit;
    return DP_MILLISECONDS;
}

}  // namespace dp
