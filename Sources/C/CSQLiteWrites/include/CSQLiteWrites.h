#pragma once

/// The name of a file system for SQLite that makes few large writes of a commit's many small ones.
///
/// SQLite writes each frame of its write-ahead log with two calls. Here, a frame waits in memory only if it does not commit its
/// transaction. The frame that commits takes all others with it, and fails if they cannot be written. So the files are the same
/// as without gathering whenever another connection may read them.
///
/// A checkpoint's writes are not gathered, because SQLite may publish them without a further call that could report an error.
const char *sqlite_gathering_vfs(void);
