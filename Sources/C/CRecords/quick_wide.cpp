// All that needs a processor with AVX2.
#ifdef __x86_64__
// All shared headers come first. Otherwise the linker could choose their wide copies for all processors.
#include "decoder.h"

#include <charconv>
#include <cmath>
#include <deque>
#include <immintrin.h>
#include <unordered_map>

#define DP_READER wide
#define DP_WIDE
#pragma clang attribute push(__attribute__((target("avx2,bmi,bmi2,pclmul"))), apply_to = function)
#include "quick.h"
#include "wide_csv.h"
#include "wide_texts.h"
#pragma clang attribute pop
#endif
