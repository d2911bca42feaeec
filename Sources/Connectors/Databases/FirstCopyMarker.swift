internal import Actors
internal import Dataflow

/// A stored position that records that a captured or polled database table was once copied completely. Queries may use
/// the table from then on, so each later copy must be a ``SecondCopy``, which replaces the rows all at once.
///
/// The marker outlasts a reset. Its value is the time at which the source was created, which distinguishes the source
/// from an earlier source over the same topic. This is a stored format.
enum FirstCopyMarker {
    static func name(_ table: FedTable) -> String { "complete/" + table.schema.topic }

    static func isSet(for table: FedTable, in positions: [String: [UInt8]]) -> Bool {
        positions[name(table)] == value(table)
    }

    static func set(for table: FedTable, in batch: inout TaskBatch) { batch.set(name(table), to: value(table)) }

    private static func value(_ table: FedTable) -> [UInt8] { Array(String(table.context.created).utf8) }
}
