#include "console.h"

const unsigned char *dataprism_console_file(const char *name, size_t *size) { return NULL; }
