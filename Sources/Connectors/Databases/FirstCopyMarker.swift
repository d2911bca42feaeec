internal import Actors
internal import Dataflow

/// The position that says that a captured or polled table was once complete. Each later copy is then a ``SecondCopy``.
///
/// It outlasts a reset. Its value is the time at which the source was created, which tells the source from an earlier one over
/// the same topic. This is a stored format.
enum FirstCopyMarker {
    static func name(_ table: FedTable) -> String { "complete/" + table.schema.topic }

    static func isSet(for table: FedTable, in positions: [String: [UInt8]]) -> Bool {
        positions[name(table)] == value(table)
    }

    static func set(for table: FedTable, in batch: inout TaskBatch) { batch.set(name(table), to: value(table)) }

    private static func value(_ table: FedTable) -> [UInt8] { Array(String(table.context.created).utf8) }
}
