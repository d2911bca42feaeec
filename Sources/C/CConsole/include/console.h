// The files of the web console, which are part of the binary.
#pragma once
#include <stddef.h>
#include <stdint.h>

/// The bytes of the file with this name and their number, or NULL.
const unsigned char *dataprism_console_file(const char *name, size_t *size);

/// A hash of all files.
uint64_t dataprism_console_hash(void);
