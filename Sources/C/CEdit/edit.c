#define _GNU_SOURCE
#include "CEdit.h"
#include <errno.h>
#include <fcntl.h>
#include <histedit.h>
#include <locale.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

static EditLine *editor;
static History *entries;
static const char *prompt_text = "";
static int was_interrupted;
// A file that collects the answers must not get the prompts.
static FILE *screen;
static volatile sig_atomic_t is_reading;
static volatile sig_atomic_t interrupts;
// A signal may arrive on any thread. This pipe tells the thread that reads a line.
static int signals[2] = {-1, -1};

static void on_signal(int number) {
    int before = errno;
    if (is_reading) {
        char byte = (char)number;
        if (write(signals[1], &byte, 1) < 0) errno = before; // Full: enough are on their way.
    } else if (number == SIGINT) {
        interrupts++;
    }
    errno = before;
}

static void catch_signal(int number, void (*handler)(int)) {
    struct sigaction action = {0};
    action.sa_handler = handler;
    action.sa_flags = SA_RESTART;
    sigaction(number, &action, NULL);
}

int edit_interrupt_count(void) { return (int)interrupts; }

static char *prompt(EditLine *line) {
    (void)line;
    return (char *)prompt_text;
}

/// Stops the process after Ctrl-Z, with the terminal in the state that the shell expects.
static void suspend(EditLine *line) {
    el_set(line, EL_PREP_TERM, 0);
    catch_signal(SIGTSTP, SIG_DFL);
    kill(0, SIGTSTP);
    catch_signal(SIGTSTP, on_signal);
    el_set(line, EL_PREP_TERM, 1);
    el_set(line, EL_REFRESH);
}

/// Gives libedit its characters: returns 1 for one, 0 at the end of input, -1 to give the line up.
static int next_character(EditLine *line, wchar_t *character) {
    mbstate_t state = {0};
    for (;;) {
        struct pollfd sources[2] = {{STDIN_FILENO, POLLIN, 0}, {signals[0], POLLIN, 0}};
        if (poll(sources, 2, -1) < 0) {
            if (errno == EINTR) continue;
            return -1;
        }
        char byte;
        if (sources[1].revents != 0 && read(signals[0], &byte, 1) == 1) {
            if (byte == SIGINT) {
                was_interrupted = 1;
                return -1;
            }
            if (byte == SIGTSTP) {
                suspend(line);
            } else {
                fputs("\r\033[J", screen);
                el_resize(line);
                el_set(line, EL_REFRESH);
            }
            continue;
        }
        if (sources[0].revents == 0) continue;
        ssize_t count = read(STDIN_FILENO, &byte, 1);
        if (count < 0 && (errno == EINTR || errno == EAGAIN)) continue;
        if (count <= 0) return (int)count;
        size_t length = mbrtowc(character, &byte, 1, &state);
        if (length == (size_t)-2) continue;
        if (length != (size_t)-1) return 1;
        memset(&state, 0, sizeof state);
    }
}

/// Keys that people expect and that libedit leaves free, with the sequences of the usual terminals.
static const char *const keys[][2] = {
    {"^I", "ed-insert"},
    {"^R", "em-inc-search-prev"},
    {"\\e[H", "ed-move-to-beg"},
    {"\\eOH", "ed-move-to-beg"},
    {"\\e[1~", "ed-move-to-beg"},
    {"\\e[7~", "ed-move-to-beg"},
    {"\\e[F", "ed-move-to-end"},
    {"\\eOF", "ed-move-to-end"},
    {"\\e[4~", "ed-move-to-end"},
    {"\\e[8~", "ed-move-to-end"},
    {"\\e[3~", "ed-delete-next-char"},
    {"\\e[1;5C", "em-next-word"},
    {"\\e[1;5D", "ed-prev-word"},
    {"\\e[1;3C", "em-next-word"},
    {"\\e[1;3D", "ed-prev-word"},
};

void edit_begin(int entries_max) {
    // The input is UTF-8 even if the environment names no locale.
    setlocale(LC_CTYPE, "");
    if (MB_CUR_MAX < 4) setlocale(LC_CTYPE, "C.UTF-8");
    if (pipe2(signals, O_CLOEXEC | O_NONBLOCK) != 0) return;
    screen = isatty(STDOUT_FILENO) ? stdout : stderr;
    editor = el_init("dataprism", stdin, screen, stderr);
    if (editor == NULL) return;
    entries = history_init();
    HistEvent event;
    history(entries, &event, H_SETSIZE, entries_max);
    history(entries, &event, H_SETUNIQUE, 1);
    el_set(editor, EL_PROMPT, prompt);
    el_set(editor, EL_EDITOR, "emacs");
    el_set(editor, EL_HIST, history, entries);
    el_set(editor, EL_GETCFN, next_character);
    for (size_t index = 0; index < sizeof keys / sizeof keys[0]; index++) {
        el_set(editor, EL_BIND, keys[index][0], keys[index][1], NULL);
    }
    el_source(editor, NULL);
    catch_signal(SIGINT, on_signal);
    catch_signal(SIGWINCH, on_signal);
}

void edit_remember(const char *line) {
    HistEvent event;
    if (entries != NULL) history(entries, &event, H_ENTER, line);
}

const char *edit_line(const char *text, int *interrupted) {
    *interrupted = 0;
    if (editor == NULL) return NULL;
    prompt_text = text;
    was_interrupted = 0;
    is_reading = 1;
    catch_signal(SIGTSTP, on_signal);
    el_resize(editor);
    // libedit does this only after the prompt. A key that came between would be shown twice, and Ctrl-D would be lost.
    el_set(editor, EL_PREP_TERM, 1);
    int count = 0;
    const char *line = el_gets(editor, &count);
    catch_signal(SIGTSTP, SIG_DFL);
    is_reading = 0;
    if (was_interrupted) {
        *interrupted = 1;
        fputs("^C\n", screen);
        return NULL;
    }
    return count > 0 ? line : NULL;
}
