// The console's files. Those of libraries come from Debian's packages, which scripts/setup installs.
// A new file in web/ needs an entry here. Several parts in one entry are served as one file.
#include "console.h"

#include <string.h>

#pragma clang diagnostic ignored "-Wc23-extensions"

static const unsigned char font[] = {
#if __has_embed("/usr/share/fonts/truetype/inter-vf/InterVariable.ttf")
#embed "/usr/share/fonts/truetype/inter-vf/InterVariable.ttf"
#else
#embed "/usr/share/fonts/truetype/inter-vf/Inter-roman.var.ttf"
#endif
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
#embed "web/style/tokens.css" suffix(,)
#embed "web/style/base.css" suffix(,)
#embed "web/style/layout.css" suffix(,)
#embed "web/style/parts.css" suffix(,)
#embed "web/style/graph.css" suffix(,)
#embed "web/style/editor.css" suffix(,)
    0}},
    {"core/api.js", (const unsigned char[]){
#embed "web/core/api.js" suffix(,)
    0}},
    {"core/catalog.js", (const unsigned char[]){
#embed "web/core/catalog.js" suffix(,)
    0}},
    {"core/csv.js", (const unsigned char[]){
#embed "web/core/csv.js" suffix(,)
    0}},
    {"core/dom.js", (const unsigned char[]){
#embed "web/core/dom.js" suffix(,)
    0}},
    {"core/dropping.js", (const unsigned char[]){
#embed "web/core/dropping.js" suffix(,)
    0}},
    {"core/format.js", (const unsigned char[]){
#embed "web/core/format.js" suffix(,)
    0}},
    {"core/libraries.js", (const unsigned char[]){
#embed "web/core/libraries.js" suffix(,)
    0}},
    {"core/names.js", (const unsigned char[]){
#embed "web/core/names.js" suffix(,)
    0}},
    {"core/poll.js", (const unsigned char[]){
#embed "web/core/poll.js" suffix(,)
    0}},
    {"core/rows.js", (const unsigned char[]){
#embed "web/core/rows.js" suffix(,)
    0}},
    {"core/theme.js", (const unsigned char[]){
#embed "web/core/theme.js" suffix(,)
    0}},
    {"core/times.js", (const unsigned char[]){
#embed "web/core/times.js" suffix(,)
    0}},
    {"graph/canvas.js", (const unsigned char[]){
#embed "web/graph/canvas.js" suffix(,)
    0}},
    {"graph/overview.js", (const unsigned char[]){
#embed "web/graph/overview.js" suffix(,)
    0}},
    {"graph/part.js", (const unsigned char[]){
#embed "web/graph/part.js" suffix(,)
    0}},
    {"index.html", (const unsigned char[]){
#embed "web/index.html" suffix(,)
    0}},
    {"logo.svg", (const unsigned char[]){
#embed "web/logo.svg" suffix(,)
    0}},
    {"main.js", (const unsigned char[]){
#embed "web/main.js" suffix(,)
    0}},
    {"pages/access.js", (const unsigned char[]){
#embed "web/pages/access.js" suffix(,)
    0}},
    {"pages/connectors.js", (const unsigned char[]){
#embed "web/pages/connectors.js" suffix(,)
    0}},
    {"pages/dead.js", (const unsigned char[]){
#embed "web/pages/dead.js" suffix(,)
    0}},
    {"pages/history.js", (const unsigned char[]){
#embed "web/pages/history.js" suffix(,)
    0}},
    {"pages/nodes.js", (const unsigned char[]){
#embed "web/pages/nodes.js" suffix(,)
    0}},
    {"pages/pipeline.js", (const unsigned char[]){
#embed "web/pages/pipeline.js" suffix(,)
    0}},
    {"pages/quality.js", (const unsigned char[]){
#embed "web/pages/quality.js" suffix(,)
    0}},
    {"pages/relation-plan.js", (const unsigned char[]){
#embed "web/pages/relation-plan.js" suffix(,)
    0}},
    {"pages/relation.js", (const unsigned char[]){
#embed "web/pages/relation.js" suffix(,)
    0}},
    {"pages/relations.js", (const unsigned char[]){
#embed "web/pages/relations.js" suffix(,)
    0}},
    {"pages/release-reports.js", (const unsigned char[]){
#embed "web/pages/release-reports.js" suffix(,)
    0}},
    {"pages/releases.js", (const unsigned char[]){
#embed "web/pages/releases.js" suffix(,)
    0}},
    {"pages/snapshots.js", (const unsigned char[]){
#embed "web/pages/snapshots.js" suffix(,)
    0}},
    {"pages/source-connection.js", (const unsigned char[]){
#embed "web/pages/source-connection.js" suffix(,)
    0}},
    {"pages/source-steps.js", (const unsigned char[]){
#embed "web/pages/source-steps.js" suffix(,)
    0}},
    {"pages/source.js", (const unsigned char[]){
#embed "web/pages/source.js" suffix(,)
    0}},
    {"pages/sql-names.js", (const unsigned char[]){
#embed "web/pages/sql-names.js" suffix(,)
    0}},
    {"pages/sql-saved.js", (const unsigned char[]){
#embed "web/pages/sql-saved.js" suffix(,)
    0}},
    {"pages/sql.js", (const unsigned char[]){
#embed "web/pages/sql.js" suffix(,)
    0}},
    {"ui/answers.js", (const unsigned char[]){
#embed "web/ui/answers.js" suffix(,)
    0}},
    {"ui/buttons.js", (const unsigned char[]){
#embed "web/ui/buttons.js" suffix(,)
    0}},
    {"ui/chart.js", (const unsigned char[]){
#embed "web/ui/chart.js" suffix(,)
    0}},
    {"ui/code.js", (const unsigned char[]){
#embed "web/ui/code.js" suffix(,)
    0}},
    {"ui/completion.js", (const unsigned char[]){
#embed "web/ui/completion.js" suffix(,)
    0}},
    {"ui/dialog.js", (const unsigned char[]){
#embed "web/ui/dialog.js" suffix(,)
    0}},
    {"ui/editor.js", (const unsigned char[]){
#embed "web/ui/editor.js" suffix(,)
    0}},
    {"ui/icons.js", (const unsigned char[]){
#embed "web/ui/icons.js" suffix(,)
    0}},
    {"ui/login.js", (const unsigned char[]){
#embed "web/ui/login.js" suffix(,)
    0}},
    {"ui/palette.js", (const unsigned char[]){
#embed "web/ui/palette.js" suffix(,)
    0}},
    {"ui/panel.js", (const unsigned char[]){
#embed "web/ui/panel.js" suffix(,)
    0}},
    {"ui/parts.js", (const unsigned char[]){
#embed "web/ui/parts.js" suffix(,)
    0}},
    {"ui/result-chart.js", (const unsigned char[]){
#embed "web/ui/result-chart.js" suffix(,)
    0}},
    {"ui/result.js", (const unsigned char[]){
#embed "web/ui/result.js" suffix(,)
    0}},
    {"ui/shell.js", (const unsigned char[]){
#embed "web/ui/shell.js" suffix(,)
    0}},
    {"ui/trace.js", (const unsigned char[]){
#embed "web/ui/trace.js" suffix(,)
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
