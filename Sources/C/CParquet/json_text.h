// Values as the JSON that tables read. The shims of Parquet and Protobuf share it.
#pragma once
#include <algorithm>
#include <charconv>
#include <cmath>
#include <cstdint>
#include <cstdio>
#include <ctime>
#include <stdexcept>
#include <string>
#include <string_view>

namespace json_text {

constexpr char digits[] = "0123456789abcdef";

inline void string(std::string &out, std::string_view text) {
    out += '"';
    size_t start = 0;
    for (size_t at = 0; at < text.size(); at++) {
        const unsigned char byte = text[at];
        if (byte >= 0x20 && byte != '"' && byte != '\\') continue;
        out.append(text.data() + start, at - start);
        start = at + 1;
        out += byte < 0x20 ? "\\u00" : "\\";
        if (byte < 0x20) out += digits[byte >> 4];
        out += byte < 0x20 ? digits[byte & 15] : char(byte);
    }
    out.append(text.data() + start, text.size() - start);
    out += '"';
}

inline void hexadecimal(std::string &out, std::string_view bytes) {
    for (const unsigned char byte : bytes) (out += digits[byte >> 4]) += digits[byte & 15];
}

inline void bytes(std::string &out, std::string_view bytes) {
    out += "\"\\\\x";
    hexadecimal(out, bytes);
    out += '"';
}

template <class Number> void number(std::string &out, Number value) {
    if constexpr (std::is_floating_point_v<Number>) {
        if (!std::isfinite(value)) {
            out += std::isnan(value) ? "\"NaN\"" : value > 0 ? "\"Infinity\"" : "\"-Infinity\"";
            return;
        }
    }
    char text[40];
    out.append(text, std::to_chars(text, text + sizeof text, value).ptr);
}

inline void padded(std::string &out, int64_t value, size_t width) {
    const size_t start = out.size();
    number(out, value);
    if (out.size() - start < width) out.insert(start, width - (out.size() - start), '0');
}

// Without quotes. The hours may be more than 24.
inline void clock(std::string &out, int64_t microseconds) {
    if (microseconds < 0) out += '-';
    const uint64_t all = microseconds < 0 ? -uint64_t(microseconds) : microseconds;
    padded(out, all / 3600000000, 2);
    padded(out += ':', all / 60000000 % 60, 2);
    padded(out += ':', all / 1000000 % 60, 2);
    if (all % 1000000) padded(out += '.', all % 1000000, 6);
}

inline bool is_beyond_years(int64_t seconds) { return seconds >= INT64_MAX / 1000000 || seconds <= -INT64_MAX / 1000000; }

// A date, or with `has_clock` a timestamp. The column refuses years that it cannot hold.
inline void moment(std::string &out, int64_t seconds, int64_t microseconds, bool has_clock, bool is_utc) {
    if (has_clock && is_beyond_years(seconds)) {
        out += seconds > 0 ? "\"infinity\"" : "\"-infinity\"";
        return;
    }
    seconds += microseconds / 1000000;
    microseconds %= 1000000;
    if (microseconds < 0) seconds--, microseconds += 1000000;
    std::tm parts;
    const time_t whole = seconds;
    if (!gmtime_r(&whole, &parts)) throw std::range_error("a time is out of range");
    const int64_t year = parts.tm_year + 1900LL;
    padded(out += '"', year > 0 ? year : 1 - year, 4);
    padded(out += '-', parts.tm_mon + 1, 2);
    padded(out += '-', parts.tm_mday, 2);
    if (has_clock) clock(out += ' ', (parts.tm_hour * 3600 + parts.tm_min * 60 + parts.tm_sec) * 1000000LL + microseconds);
    if (is_utc) out += "+00";
    out += year > 0 ? "\"" : " BC\"";
}

}  // namespace json_text
