#pragma once
#include <hiredis/hiredis.h>

// Since hiredis 1.0, this has two dots, and Swift fails if it tries to import it as a number.
#undef HIREDIS_SONAME
