internal import Actors
internal import Dataflow

/// Records that a database source has once finished reading all existing rows of its table (a *copy*). Queries may use
/// the table from then on, and must not see it half loaded. So each later copy must be a ``SecondCopy``, which replaces
/// the rows all at once.
///
/// The marker is one of the source's *positions*, the named values that it stores in the log, and outlasts a reset of
/// the source. Its value is the time at which the source was created, which distinguishes the source from an earlier
/// source over the same topic. This is a stored format.
enum FirstCopyMarker {
    static func name(_ table: FedTable) -> String { "complete/" + table.schema.topic }

    static func isSet(for table: FedTable, in positions: [String: [UInt8]]) -> Bool {
        positions[name(table)] == value(table)
    }

    static func set(for table: FedTable, in batch: inout TaskBatch) { batch.set(name(table), to: value(table)) }

    private static func value(_ table: FedTable) -> [UInt8] { Array(String(table.context.created).utf8) }
}
