#pragma once
#include <sqlite3.h>

/// Stops the last connection that closes from copying the write-ahead log. The SQLite function is variadic, so Swift
/// cannot call it.
static inline int sqlite3_never_checkpoint_on_close(sqlite3 *connection) {
    return sqlite3_db_config(connection, SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, 1, (int *)0);
}
