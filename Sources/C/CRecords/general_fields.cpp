// The general reader of comma-separated values.
#include "decoder.h"

using namespace dp;

namespace {

bool is_utf8(const char *at, const char *end) {
    while (at < end) {
        size_t length = uint8_t(*at) < 0x80 ? 1 : character_length(at, end);
        if (length == 0) return false;
        at += length;
    }
    return true;
}

const char *fail_count(dp_decoder &decoder, const char *record, size_t length) {
    size_t count = 1;
    bool is_quoted = false;
    for (size_t i = 0; i < length; i++) {
        if (record[i] == '"') is_quoted = !is_quoted;
        if (record[i] == ',' && !is_quoted) count++;
    }
    return decoder.fail(std::to_string(count) + (count == 1 ? " field" : " fields") + ", where the table has " + std::to_string(decoder.columns.size()) + " columns");
}

const char *decode_fields(dp_decoder &decoder, const char *record, size_t length, bool is_tombstone) {
    if (!is_utf8(record, record + length)) return decoder.fail(not_utf8);
    const char *at = record, *end = record + length;
    std::string unquoted;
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
                if (!at) return decoder.fail("a quoted field is not closed");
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
            if (at < end && *at != ',') return decoder.fail("text follows the closing quote of a field");
        } else {
            const char *start = at;
            while (at < end && *at != ',') at++;
            text = std::string_view(start, size_t(at - start));
        }
        has_more = at < end;
        at++;
        if (count >= decoder.columns.size()) {
            // Rows may end with separators that have no column behind them.
            if (text.empty()) continue;
            return fail_count(decoder, record, length);
        }
        Column &column = decoder.columns[count];
        if (is_tombstone && !column.is_key) column.put_null();
        else if (auto problem = decoder.take_field(column, text, is_quoted)) return problem;
    }
    return count < decoder.columns.size() ? fail_count(decoder, record, length) : nullptr;
}

}  // namespace

const char *dp_decoder_add_fields(dp_decoder *decoder, const char *record, size_t length, int is_tombstone) {
    decoder->reserve(1);
    return decoder->end(decode_fields(*decoder, record, length, is_tombstone != 0));
}
