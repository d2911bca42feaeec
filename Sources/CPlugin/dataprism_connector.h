// Sources and sinks: items of the kinds DATAPRISM_SOURCE and DATAPRISM_SINK, whose `methods` point to a
// DataprismConnector. They move messages. The table's or the sink's format says what these mean.
#ifndef DATAPRISM_CONNECTOR_H
#define DATAPRISM_CONNECTOR_H

#include "dataprism_plugin.h"

enum {
    /// A statement must give the option.
    DATAPRISM_OPTION_REQUIRED = 1,
    /// Statements say where the value is, as file:PATH or env:NAME. The plug-in gets the value.
    DATAPRISM_OPTION_SECRET = 2,
    /// CREATE CONNECTION can keep it.
    DATAPRISM_OPTION_OF_CONNECTION = 4,
    /// It names files of the node. A statement with it needs USAGE ON FILES.
    DATAPRISM_OPTION_PATH = 8,
    /// It names a server. A statement with it needs USAGE ON ADDRESSES, also with a connection.
    DATAPRISM_OPTION_ADDRESS = 16,
    /// Another value gives the same rows, as for a password or a time-out. It then changes without a new version.
    DATAPRISM_OPTION_IN_PLACE = 32,
};

/// An option of WITH (…).
typedef struct DataprismOption {
    const char *name;
    const char *help;
    /// The default, or NULL.
    const char *standard;
    int32_t flags;
} DataprismOption;

/// Why a call has failed. The node closes the connector, and opens it again after a delay.
enum {
    DATAPRISM_FAILED = 0,
    /// The input or the target is not there, or a right is missing.
    DATAPRISM_MISSING = 1,
    /// Trying again cannot help.
    DATAPRISM_FINAL = 2,
    /// The sink's target has taken none of the changes, because of what one holds. The node looks for that one.
    DATAPRISM_REFUSED = 3,
};

/// Takes the answers of one call. It copies what it is given. Texts are UTF-8.
typedef struct DataprismReply {
    void (*fail)(struct DataprismReply *reply, int32_t kind, const char *message);
    /// For `list`: names a split. For `read`: adds a message.
    void (*add)(struct DataprismReply *reply, const void *bytes, int64_t size);
    /// For `read`: the position behind the messages. It is needed if there are any. `waiting` is the number of messages
    /// that are still to be read, or -1 if that is not known.
    void (*advance)(struct DataprismReply *reply, const char *position, int32_t has_ended, int64_t waiting);
    /// For these three.
    void *node;
} DataprismReply;

/// A row that a sink adds or removes, in the sink's format.
typedef struct DataprismChange {
    /// Empty if the rows have no key.
    const uint8_t *key;
    int64_t key_size;
    const uint8_t *message;
    int64_t message_size;
    int32_t is_removal;
} DataprismChange;

/// One thread makes all calls with one handle. They may block, but should return within some seconds.
typedef struct DataprismConnector {
    int32_t option_count;
    const DataprismOption *options;
    /// `values` has the value of each option, or NULL. Returns a handle for the other calls.
    void *(*open)(const DataprismItem *item, const char *const *values, DataprismReply *reply);
    /// It is not called if `open` has failed.
    void (*close)(void *handle);

    /// A source names its splits: the parts of its input that are each in order. It is asked again and again.
    void (*list)(void *handle, DataprismReply *reply);
    /// Adds the next messages of a split, if there are any. At first, `position` is NULL. It must take nothing away on
    /// the other side: the node may ask for the same position again.
    void (*read)(void *handle, const char *split, const char *position, DataprismReply *reply);
    /// All before this position is safely in the log. May be NULL.
    void (*acknowledge)(void *handle, const char *split, const char *position, DataprismReply *reply);

    /// A sink returns when its target has the changes for good. After a failure, the same ones may come again with the
    /// same `id`. No other changes ever get that id.
    void (*write)(void *handle, const char *id, const DataprismChange *changes, int64_t count, DataprismReply *reply);
} DataprismConnector;

#endif
