// The quick reader for all processors, and the choice between the two.
#define DP_READER narrow
#include "quick.h"

bool dp_is_wide() {
#ifdef __x86_64__
    static const char *const choice = std::getenv("DATAPRISM_VECTORS");
    static const bool is_wide = !(choice && std::string_view(choice) == "narrow") && __builtin_cpu_supports("avx2") &&
        __builtin_cpu_supports("bmi") && __builtin_cpu_supports("bmi2") && __builtin_cpu_supports("pclmul");
    return is_wide;
#else
    return false;
#endif
}

void dp_decoder_narrow(dp_decoder *decoder) { decoder->is_wide = false; }

size_t dp_decoder_add_ordinary(dp_decoder *decoder, int is_csv, const char *bytes, size_t size, size_t *position,
                               const int32_t *lengths, size_t count, size_t record_bytes_max) {
#ifdef __x86_64__
    if (decoder->is_wide) return dp::wide::add_ordinary(decoder, is_csv, bytes, size, position, lengths, count, record_bytes_max);
#endif
    return dp::narrow::add_ordinary(decoder, is_csv, bytes, size, position, lengths, count, record_bytes_max);
}
