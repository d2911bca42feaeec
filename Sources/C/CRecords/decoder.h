// A decoder has two readers. The quick one takes ordinary records in one pass, and leaves all others alone. The general
// one decides about those, and says what is wrong. What the quick one takes, the general one would read the same.
#pragma once
#include "scalars.h"

#include <unordered_map>

namespace dp {

// What a field of a record is.
struct Key {
    FieldName field;
    size_t column;
    bool is_exact;
    int unknown;  // index into the unknown fields, or -1
    bool is_mark = false;  // of a deletion
    int resembled = -1;  // for an unknown field, the column whose name it has in another style
};

struct Unknown {
    std::string name;
    int64_t records;
};

class GeneralJSON;

// The quick reader for all processors, and for those with AVX2.
namespace narrow { decltype(dp_decoder_add_ordinary) add_ordinary; }
namespace wide {
decltype(dp_decoder_add_ordinary) add_ordinary;
decltype(dp_translate) translate;
decltype(dp_text_characters) text_characters;
decltype(dp_text_case) text_case;
}

// What the value of a deletion mark says: true or 1, also as a string, deletes.
inline dp_mark mark_of(std::string_view text) {
    if (text == "true" || text == "1" || text == "\"true\"" || text == "\"1\"") return DP_DELETED;
    if (text == "false" || text == "0" || text == "\"false\"" || text == "\"0\"" || text == "null") return DP_KEPT;
    return DP_MARK_MALFORMED;
}

constexpr char not_utf8[] = "not valid UTF-8; if the text has another encoding, name it, such as encoding = 'windows-1252'";

}  // namespace dp

// Functions that return a text return NULL, or why the record is refused.
struct dp_decoder {
    std::vector<dp::Column> columns;
    size_t rows = 0;
    bool has_key = false;
    bool checks_names = false;
    // For checking names: the columns by their names without case and without marks between words.
    std::unordered_map<std::string, int> plain_names;
    dp_rules rules = DP_STRICT;
    dp_time_unit time_unit = DP_FOUND;
    dp_parse_time parse_time = nullptr;
    dp_parse_value parse_value = nullptr;
    void *context = nullptr;
    std::vector<dp::Unknown> unknowns;
    static constexpr size_t unknowns_max = 32;
    std::string message;
    // Made when they are first needed.
    std::shared_ptr<dp::GeneralJSON> general;
    std::shared_ptr<void> quick;
    bool is_wide = dp_is_wide();

    const char *fail(const std::string &text) {
        message = text;
        return message.c_str();
    }
    const char *fail(const dp::Column &column, const char *text) { return fail("column \"" + column.name + "\": " + text); }

    // Makes room for so many more rows.
    void reserve(size_t more);
    // Counts the record's row, or undoes what the record has written.
    const char *end(const char *problem) {
        if (!problem) rows++;
        else for (auto &column : columns) column.keep(rows);
        return problem;
    }

    // Finds the column of a key by the lenient rules: the one with the same name, or else the only one whose name
    // differs just in upper and lower case.
    dp::Key find(std::string_view raw, std::string_view name) const;
    // Whether that key is of an unknown field that must be added to `unknowns`.
    bool is_new(const dp::Key &key) const {
        return key.column == columns.size() && !key.is_mark && key.unknown < 0 && unknowns.size() < unknowns_max;
    }

    // A value that `parse_value` makes of a string's contents or of JSON text.
    const char *take_read(dp::Column &column, bool is_string, std::string_view text);
    const char *take_bytes(dp::Column &column, std::string_view text);
    // A text that is not NULL, as PostgreSQL reads text for the column's type.
    const char *take_text(dp::Column &column, std::string_view text);
    // A JSON string for a column whose values are no strings.
    const char *take_string(dp::Column &column, std::string_view text);
    // A field of comma-separated values.
    const char *take_field(dp::Column &column, std::string_view text, bool is_quoted);
};
