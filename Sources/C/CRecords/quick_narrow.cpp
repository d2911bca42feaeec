// The quick reader for all processors, and the choice of the wide code.
#define DP_READER narrow
#include "quick.h"

#ifdef __x86_64__
static const bool is_wide = [] {
    const char *choice = std::getenv("DATAPRISM_VECTORS");
    __builtin_cpu_init();
    return !(choice && std::string_view(choice) == "narrow") && __builtin_cpu_supports("avx2") && __builtin_cpu_supports("bmi") &&
        __builtin_cpu_supports("bmi2") && __builtin_cpu_supports("pclmul");
}();
#else
constexpr bool is_wide = false;
#endif

bool dp_is_wide() { return is_wide; }

void dp_decoder_narrow(dp_decoder *decoder) { decoder->is_wide = false; }

size_t dp_decoder_add_ordinary(dp_decoder *decoder, int is_csv, const char *bytes, size_t size, size_t *position,
                               const int32_t *lengths, size_t count, size_t record_bytes_max) {
    if (is_wide && decoder->is_wide) return dp::wide::add_ordinary(decoder, is_csv, bytes, size, position, lengths, count, record_bytes_max);
    return dp::narrow::add_ordinary(decoder, is_csv, bytes, size, position, lengths, count, record_bytes_max);
}

size_t dp_translate(const char *record, size_t length, const dp_spelling *spelling, char *row) {
    return is_wide ? dp::wide::translate(record, length, spelling, row) : 0;
}

ptrdiff_t dp_text_characters(const void *text, size_t size) { return is_wide ? dp::wide::text_characters(text, size) : -1; }

bool dp_text_case(const void *text, size_t size, bool is_upper, void *target) {
    return is_wide && dp::wide::text_case(text, size, is_upper, target);
}
