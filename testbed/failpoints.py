"""Libraries that make a node fail at a chosen point, when it is started with them in LD_PRELOAD."""

import subprocess
from pathlib import Path

RULE_BYTES = 128


def build_failpoints(library):
    subprocess.run(["cc", "-O1", "-Wall", "-Wextra", "-Werror", "-shared", "-fPIC", "-o", library,
                    Path(__file__).with_name("failpoints.c")], check=True)


FAULT = """
#define _GNU_SOURCE
#include <dlfcn.h>
#include <string.h>
int EVP_Digest(const void *bytes, size_t size, void *hash, void *length, void *kind, void *engine) {
    if (size == 6 && !memcmp(bytes, "poison", 6)) __builtin_trap();
    return ((typeof(&EVP_Digest))dlsym(RTLD_NEXT, "EVP_Digest"))(bytes, size, hash, length, kind, engine);
}
"""
