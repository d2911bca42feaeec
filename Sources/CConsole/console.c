// The console's files. Those of libraries come from Debian's packages, which scripts/setup installs.
// A new file in web/ needs an entry here. Several parts in one entry are served as one file.
#include "console.h"

#include <string.h>

#pragma clang diagnostic ignored "-Wc23-extensions"

static const unsigned char font[] = {
#embed "/usr/share/fonts/truetype/inter-vf/Inter-roman.var.ttf"
};

static const struct {
    const char *name;
    const unsigned char *text;
} files[] = {
    {"lib/codemirror.js", (const unsigned char[]){
#embed "/usr/share/javascript/codemirror/lib/codemirror.js" suffix(,)
#embed "/usr/share/javascript/codemirror/mode/sql/sql.js" suffix(,)
#embed "/usr/share/javascript/codemirror/addon/hint/show-hint.js" suffix(,)
#embed "/usr/share/javascript/codemirror/addon/edit/matchbrackets.js" suffix(,)
#embed "/usr/share/javascript/codemirror/addon/display/placeholder.js" suffix(,)
#embed "/usr/share/javascript/codemirror/addon/runmode/runmode.js" suffix(,)
    0}},
    {"lib/chart.js", (const unsigned char[]){
#embed "/usr/share/javascript/chart.js/chart.min.js" suffix(,)
    0}},
    {"lib/dagre.js", (const unsigned char[]){
#embed "/usr/share/nodejs/dagre/dist/dagre.min.js" suffix(,)
    0}},
    {"style.css", (const unsigned char[]){
#embed "/usr/share/javascript/codemirror/lib/codemirror.css" suffix(,)
#embed "/usr/share/javascript/codemirror/addon/hint/show-hint.css" suffix(,)
    0}},
    {"index.html", (const unsigned char[]){
#embed "web/index.html" suffix(,)
    0}},
};

enum { file_count = sizeof files / sizeof *files };

const unsigned char *dataprism_console_file(const char *name, size_t *size) {
    if (strcmp(name, "lib/inter.ttf") == 0) {
        *size = sizeof font;
        return font;
    }
    for (size_t index = 0; index < file_count; index++) {
        if (strcmp(name, files[index].name) != 0) continue;
        *size = strlen((const char *)files[index].text);
        return files[index].text;
    }
    return NULL;
}

uint64_t dataprism_console_hash(void) {
    uint64_t hash = sizeof font;
    for (size_t index = 0; index < file_count; index++) {
        for (const unsigned char *byte = files[index].text; *byte; byte++) hash = (hash ^ *byte) * 0x100000001b3;
    }
    return hash;
}
