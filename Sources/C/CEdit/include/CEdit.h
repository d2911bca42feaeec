#pragma once

/// Prepares the terminal for line editing, with a history of this many entries. From now on Ctrl-C ends the line being
/// typed; otherwise it is counted.
void edit_begin(int entries_max);

/// Adds a line to the history of this session.
void edit_remember(const char *line);

/// The next line in UTF-8 with its line end; valid until the next call. NULL at the end of input, and also if Ctrl-C
/// was typed: *interrupted is then 1.
const char *edit_line(const char *prompt, int *interrupted);

/// How often Ctrl-C was typed while no line was being read.
int edit_interrupt_count(void);
