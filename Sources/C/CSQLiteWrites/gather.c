#include "CSQLiteWrites.h"

#include <pthread.h>
#include <sqlite3.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdlib.h>
#include <string.h>

enum {
    // SQLite's own file system writes less than 128 KiB at once.
    gathered_bytes_max = 120 << 10,
    // See https://sqlite.org/fileformat2.html#wal_file_format and https://sqlite.org/walformat.html#wal_locks.
    frame_header_bytes = 24,
    write_lock = 0,
};

// What one connection has gathered. Its two files point to these copies of their methods.
typedef struct {
    sqlite3_io_methods log_methods, database_methods;
    const sqlite3_io_methods *real_log_methods, *real_database_methods;
    sqlite3_file *database;
    sqlite3_int64 offset;
    int count;
    // Whether the last write was the header of a frame that does not commit.
    bool awaits_page;
    char bytes[gathered_bytes_max];
} gathered;

static gathered *of_log(sqlite3_file *log) { return (gathered *)log->pMethods; }

static void forget(gathered *own) {
    own->count = 0;
    own->awaits_page = false;
}

static int flush(sqlite3_file *log) {
    gathered *own = of_log(log);
    const int count = own->count;
    forget(own);
    return count == 0 ? SQLITE_OK : own->real_log_methods->xWrite(log, own->bytes, count, own->offset);
}

static int write_log(sqlite3_file *log, const void *bytes, int count, sqlite3_int64 offset) {
    gathered *own = of_log(log);
    const bool follows = offset == own->offset + own->count;
    // The second field of a header is zero unless its frame commits.
    const bool is_open_header = count == frame_header_bytes && memcmp((const char *)bytes + 4, "\0\0\0\0", 4) == 0;
    const bool may_wait = is_open_header || (own->awaits_page && follows);
    if (!follows || own->count + count > gathered_bytes_max) {
        const int code = flush(log);
        if (code != SQLITE_OK) return code;
        own->offset = offset;
    }
    // A page has at most 64 KiB.
    memcpy(own->bytes + own->count, bytes, (size_t)count);
    own->count += count;
    own->awaits_page = is_open_header;
    return may_wait ? SQLITE_OK : flush(log);
}

static int read_log(sqlite3_file *log, void *bytes, int count, sqlite3_int64 offset) {
    return flush(log) ?: of_log(log)->real_log_methods->xRead(log, bytes, count, offset);
}

static int sync_log(sqlite3_file *log, int flags) { return flush(log) ?: of_log(log)->real_log_methods->xSync(log, flags); }

static int measure_log(sqlite3_file *log, sqlite3_int64 *size) { return flush(log) ?: of_log(log)->real_log_methods->xFileSize(log, size); }

static int truncate_log(sqlite3_file *log, sqlite3_int64 size) { return flush(log) ?: of_log(log)->real_log_methods->xTruncate(log, size); }

// SQLite closes a write-ahead log before its database.
static int close_log(sqlite3_file *log) {
    gathered *own = of_log(log);
    own->database->pMethods = own->real_database_methods;
    log->pMethods = own->real_log_methods;
    free(own);
    return log->pMethods->xClose(log);
}

// What still waits at the end of a transaction was rolled back. Written later, it would destroy another connection's commit.
static int lock_database(sqlite3_file *database, int first, int count, int flags) {
    gathered *own = (gathered *)((char *)database->pMethods - offsetof(gathered, database_methods));
    if (first == write_lock && (flags & SQLITE_SHM_UNLOCK) != 0) forget(own);
    return own->real_database_methods->xShmLock(database, first, count, flags);
}

static int open_file(sqlite3_vfs *vfs, const char *name, sqlite3_file *file, int flags, int *opened_flags) {
    (void)vfs;
    sqlite3_vfs *real = sqlite3_vfs_find(NULL);
    const int code = real->xOpen(real, name, file, flags, opened_flags);
    if (code != SQLITE_OK || (flags & SQLITE_OPEN_WAL) == 0) return code;
    sqlite3_file *database = sqlite3_database_file_object(name);
    // Without this property, SQLite cuts the frames of a commit at the end of a sector, and a piece could pass for a header.
    if ((database->pMethods->xDeviceCharacteristics(database) & SQLITE_IOCAP_POWERSAFE_OVERWRITE) == 0) return code;
    gathered *own = calloc(1, sizeof *own);
    if (own == NULL) return code;
    own->database = database;
    own->real_log_methods = file->pMethods;
    own->real_database_methods = database->pMethods;
    own->log_methods = *file->pMethods;
    own->log_methods.xWrite = write_log;
    own->log_methods.xRead = read_log;
    own->log_methods.xSync = sync_log;
    own->log_methods.xFileSize = measure_log;
    own->log_methods.xTruncate = truncate_log;
    own->log_methods.xClose = close_log;
    own->database_methods = *database->pMethods;
    own->database_methods.xShmLock = lock_database;
    file->pMethods = &own->log_methods;
    database->pMethods = &own->database_methods;
    return code;
}

static sqlite3_vfs gathering;

static void install(void) {
    gathering = *sqlite3_vfs_find(NULL);
    gathering.zName = "gathering";
    gathering.xOpen = open_file;
    sqlite3_vfs_register(&gathering, 0);
}

const char *sqlite_gathering_vfs(void) {
    static pthread_once_t once = PTHREAD_ONCE_INIT;
    pthread_once(&once, install);
    return gathering.zName;
}
