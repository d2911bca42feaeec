// A column of a table while a batch of records is decoded.
#pragma once
#include "CRecords.h"
#include "bytes.h"

#include <algorithm>
#include <memory>
#include <string>
#include <vector>

// What somebody reads of a value. Only that must be built.
struct dp_need {
    dp_extent extent = DP_WHOLE;
    struct Member {
        dp::Bytes key;
        std::unique_ptr<dp_need> need;

        // The name has padding behind it.
        DP_INLINE bool has(std::string_view name) const {
            if (name.size() != key.size) return false;
            return name.size() > 16 ? name == key.view() : size_t(__builtin_ctz(~dp::bits(dp::load(name.data()) == dp::load(key.data())))) >= name.size();
        }
    };
    // Of parts: the members of an object in jsonb's order, and all elements of an array.
    std::vector<Member> members;
    std::unique_ptr<dp_need> elements;
};

namespace dp {

struct Numeric {
    __int128 mantissa;
    int32_t scale;
    int32_t padding[3];
};
static_assert(sizeof(Numeric) == 32, "as Swift lays it out");

// Whether a byte in a JSON string is ASCII, and stands for itself.
inline bool is_plain(char c) { return static_cast<signed char>(c) >= 0x20 && c != '"' && c != '\\'; }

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
    std::vector<std::string> aliases;
    FieldName field;
    dp_type type;
    dp_detail detail;
    size_t limit;
    bool is_nullable, is_key;
    int precision, scale;
    size_t stride;
    bool has_text;  // no fixed size: values are end offsets into text
    bool has_nulls = false;
    bool has_default = false;
    std::string default_value;
    dp_need need;
    // The decoder keeps room for one more value.
    size_t count = 0;
    std::vector<uint8_t> values;
    std::vector<uint8_t> valid;
    Bytes text;

    // A value whose type has the column's stride.
    template <typename Value> DP_INLINE void put(const Value &value) {
        static_assert(!std::is_pointer_v<Value>, "the value itself");
        size_t row = count++;
        std::memcpy(values.data() + row * sizeof value, &value, sizeof value);
        valid[row] = 1;
    }
    DP_INLINE bool put_integer(int64_t number) {
        if (type == DP_INT64) put(number);
        else if (type == DP_INT32 && number == int32_t(number)) put(int32_t(number));
        else if (type == DP_INT16 && number == int16_t(number)) put(int16_t(number));
        else return false;
        return true;
    }
    // The value is what was appended to `text` since the last one.
    DP_INLINE void end_text() { put(uint32_t(text.size)); }
    void put_text(std::string_view bytes) {
        text.append(bytes);
        end_text();
    }
    void put_null() {
        if (has_text) end_text();
        else std::memset(values.data() + count++ * stride, 0, stride);
        valid[count - 1] = 0;
        has_nulls = true;
    }
    void put_bytes(const void *bytes) {
        std::memcpy(values.data() + count * stride, bytes, stride);
        valid[count++] = 1;
    }
    void put_default() {
        if (has_text) put_text(default_value);
        else put_bytes(default_value.data());
    }
    // Undoes what was written behind the first rows.
    void keep(size_t rows) {
        count = rows;
        if (!has_text) return;
        uint32_t end = 0;
        if (rows > 0) std::memcpy(&end, values.data() + (rows - 1) * 4, 4);
        text.size = end;
    }
};

}  // namespace dp
