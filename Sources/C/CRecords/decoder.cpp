// The columns of a decoder, and what all its readers share.
#include "decoder.h"

#include <charconv>

using namespace dp;

namespace {

char lower(char c) { return c >= 'A' && c <= 'Z' ? char(c + 32) : c; }

bool is_same_word(std::string_view a, std::string_view b) {
    if (a.size() != b.size()) return false;
    for (size_t i = 0; i < a.size(); i++)
        if (lower(a[i]) != lower(b[i])) return false;
    return true;
}

// A name in lower case, without the marks between its words. Marks at its start stay, so _id is not id.
std::string without_style(std::string_view name) {
    std::string word;
    bool has_begun = false;
    for (char c : name) {
        bool is_mark = c == '_' || c == '-' || c == ' ';
        if (!is_mark || !has_begun) word += lower(c);
        has_begun |= !is_mark;
    }
    return word;
}

}  // namespace

void dp_decoder::reserve(size_t more) {
    for (auto &column : columns) {
        if (column.valid.size() >= rows + more) return;
        column.valid.resize(std::max(rows + more, 2 * rows));
        column.values.resize(column.valid.size() * column.stride);
    }
}

Key dp_decoder::find(std::string_view raw, std::string_view name) const {
    Key key{FieldName(raw), columns.size(), true, -1};
    for (size_t i = 0; i < columns.size(); i++)
        if (columns[i].name == name) {
            key.column = i;
            return key;
        }
    int others = 0;
    for (size_t i = 0; i < columns.size(); i++)
        if (is_same_word(columns[i].name, name) ||
            std::any_of(columns[i].aliases.begin(), columns[i].aliases.end(), [&](auto &alias) { return is_same_word(alias, name); })) {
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
    if (!checks_names) return key;
    auto resembled = plain_names.find(without_style(name));
    if (resembled != plain_names.end()) key.resembled = resembled->second;
    return key;
}

const char *dp_decoder::take_read(Column &column, bool is_string, std::string_view text) {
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

const char *dp_decoder::take_bytes(Column &column, std::string_view text) {
    if (column.text.size + text.size() > UINT32_MAX) return fail(column, "too long");
    column.put_text(text);
    return nullptr;
}

const char *dp_decoder::take_text(Column &column, std::string_view text) {
    int64_t number = 0;
    switch (column.type) {
    case DP_TEXT:
        if (std::memchr(text.data(), 0, text.size())) return fail(column, "holds a zero byte, which text cannot");
        return take_bytes(column, text);
    case DP_INT16: case DP_INT32: case DP_INT64:
        if (parse_integer(text, number) == Integer::ok && column.put_integer(number)) return nullptr;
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

const char *dp_decoder::take_string(Column &column, std::string_view text) {
    // Only `parse_value` knows whether "1.234" has a decimal point.
    bool may_group = text.size() > 4 && text[text.size() - 4] == '.' && is_number(text);
    return may_group ? take_read(column, true, text) : take_text(column, text);
}

const char *dp_decoder::take_field(Column &column, std::string_view text, bool is_quoted) {
    // Types such as varchar(n) have an empty value, too.
    if (text.empty() && is_quoted && column.type == DP_BYTES && !take_text(column, text)) return nullptr;
    if (text.empty() && (!is_quoted || column.type != DP_TEXT)) {
        if (!column.is_nullable) return fail(column, "must not be null");
    } else {
        const char *problem = take_text(column, text);
        // Databases write NULL in these ways, and the first records may have had none.
        if (!problem || is_quoted || !column.is_nullable || (text != "\\N" && text != "NULL" && text != "null")) return problem;
    }
    column.put_null();
    return nullptr;
}

extern "C" {

dp_decoder *dp_decoder_new(const dp_column *columns, size_t count, dp_parse_time parse_time, dp_parse_value parse_value,
                           void *context, dp_rules rules, dp_time_unit time_unit) {
    auto decoder = new dp_decoder;
    decoder->rules = rules;
    decoder->time_unit = time_unit;
    decoder->parse_time = parse_time;
    decoder->parse_value = parse_value;
    decoder->context = context;
    decoder->columns.reserve(count);
    for (size_t i = 0; i < count; i++) {
        Column column;
        column.name.assign(columns[i].name, columns[i].name_length);
        for (size_t at; (at = column.name.rfind('\0')) != std::string::npos; column.name.resize(at))
            column.aliases.push_back(column.name.substr(at + 1));
        column.type = columns[i].type;
        column.detail = columns[i].detail;
        column.limit = columns[i].limit;
        column.is_nullable = columns[i].is_nullable;
        column.is_key = columns[i].is_key;
        column.precision = columns[i].precision;
        column.scale = columns[i].scale;
        column.stride = columns[i].stride;
        column.has_text = columns[i].type == DP_TEXT || columns[i].type == DP_BYTES || columns[i].type == DP_JSON;
        if (column.is_key) decoder->has_key = true;
        column.field = FieldName(column.name);
        decoder->columns.push_back(std::move(column));
    }
    return decoder;
}

void dp_decoder_free(dp_decoder *decoder) { delete decoder; }

void dp_decoder_check_names(dp_decoder *decoder) {
    decoder->checks_names = true;
    for (size_t i = 0; i < decoder->columns.size(); i++) decoder->plain_names.emplace(without_style(decoder->columns[i].name), int(i));
}

void dp_decoder_set_default(dp_decoder *decoder, size_t column, const void *value, size_t length) {
    Column &target = decoder->columns[column];
    target.has_default = true;
    target.default_value.assign(static_cast<const char *>(value), length);
    if (!target.has_text) target.default_value.resize(target.stride);
}

void dp_decoder_begin(dp_decoder *decoder) {
    decoder->rows = 0;
    for (auto &column : decoder->columns) {
        column.keep(0);
        column.has_nulls = false;
    }
}

dp_need *dp_decoder_need(dp_decoder *decoder, size_t column) { return &decoder->columns[column].need; }

void dp_need_set(dp_need *need, dp_extent extent) { *need = dp_need{extent, {}, nullptr}; }

dp_need *dp_need_add_member(dp_need *need, const char *key, size_t length) {
    dp_need::Member member{{}, std::make_unique<dp_need>()};
    member.key.append(std::string_view(key, length));
    auto later = std::find_if(need->members.begin(), need->members.end(), [&](auto &other) {
        return std::pair(other.key.size, other.key.view()) > std::pair(length, member.key.view());
    });
    return need->members.insert(later, std::move(member))->need.get();
}

dp_need *dp_need_add_elements(dp_need *need) { return (need->elements = std::make_unique<dp_need>()).get(); }

int dp_epoch_time(int64_t number, dp_time_unit unit, int64_t *micros) {
    const bool is_found = unit == DP_FOUND || unit == DP_PLAUSIBLE;
    if (is_found && is_plausible(number, DP_MILLISECONDS)) {
        *micros = number * 1000;
        return 1;
    }
    if (unit == DP_PLAUSIBLE && number != 0 && !dp_is_plausible_time(number)) return 0;
    if (is_found) unit = found_unit(number);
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

const char *dp_unclear_time(void) {
    return " is no time between 2001 and 2100, so its unit is unclear: set the table's time_unit to 'seconds', 'milliseconds', "
           "'microseconds' or 'nanoseconds', or send the time as text";
}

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
    *length = decoder->columns[column].text.size;
    return decoder->columns[column].text.data();
}
}
