internal import Actors
internal import Dataflow
internal import Log

/// Everything that change data capture (``Capture``) knows about one database table while it runs: the stored state,
/// the records that wait to be appended to Dataprism's log, the running *copy* of the table's existing rows, and the
/// problems to show in the status. "Our" columns are those of the source's table in Dataprism.
///
/// Only ``state`` is needed after a restart. Changing it sets ``isChanged``, and the capture then adds the state to its
/// next batch.
final class CapturedTable {
    /// The table in Dataprism that gets the records.
    var fed: FedTable { didSet { rows.write(for: fed.schema) } }
    /// The name of the table in the database, from the option `table`.
    let name: String
    let rows: RowEncoder
    /// The state that the log stores. It is nil until the database's table has been found.
    var state: CaptureState? { didSet { if state != oldValue { isChanged = true } } }
    /// Whether the log lacks the newest ``state``.
    var isChanged: Bool = false
    /// The reason why the table gets no records, or nil if it gets them.
    var trouble: String?
    /// Whether its status shows a failure, such as columns that keep their last values.
    var isFailing: Bool = false
    /// The ways in which the table may differ from the database's table although it gets records.
    var warnings: [String] = []
    /// How the database's columns differ from ours. `toldChanges` is the last value that was appended to the log.
    var changes: [SchemaChange]?
    var toldChanges: [SchemaChange] = []
    /// Whether the database has widened a column, so that our column may refuse a value. See
    /// ``TableBinding/mayOverflow(_:)``.
    var mayOverflow: Bool = false
    /// The table's fingerprint in the catalogue, taken before the table was last described.
    var fingerprint: String?
    /// Whether the table began with a copy of the database's existing rows.
    let hasOldRows: Bool
    /// The running copy, or nil if no chunks are being read.
    var copy: TableCopy? { willSet { if newValue == nil, copy?.mayRevive == true { state?.copy?.mayRevive = true } } }
    /// Whether the table has been complete before. See ``FirstCopyMarker``.
    var wasComplete: Bool = false
    /// Whether its partitions have a ``RecordMarker/hold`` that has not ended.
    var isHeld: Bool = false
    /// The phase that this run of the task has last declared to the log.
    var declaredPhase: SourcePhase?
    /// The number of the transaction of each committed record in ``rows``, and of the records in ``committed``.
    var commitNumbers: [Int32] = []
    var largeCommitNumber: Int32 = 0
    /// Where the open transaction's records begin. nil if it has none for this table.
    var start: RowEncoder.Position?
    /// The open transaction's records before those in ``rows``, if it is large.
    var spooled: [PackedRecords] = []
    /// All records of a large transaction that was committed after those in ``rows``.
    var committed: [PackedRecords] = []
    /// The numbers of the table's rows. The value is nil unless the rows are numbered and the numbers are known.
    var numbers: RowNumbers?
    /// A copy of the state's `since`, which is cheaper to read for each row.
    var since: UInt64 = .max

    var positionName: String { Self.positionName(fed) }
    var remote: RemoteTable? { state?.binding.table }
    /// Whether the table has a key, so that rows that are copied again replace their former versions.
    var canCopyAgain: Bool { !fed.schema.primaryKey.isEmpty }
    /// Whether the copy is collected beside the rows that queries see: see ``SecondCopy``. Numbered rows need no such
    /// copy, because they come in one append.
    var needsSecondCopy: Bool {
        wasComplete && rows.hasKey && !rows.isNumbered && state?.copy?.keepsRowsRight == false
    }
    /// Whether the end of its copy removes the rows that the database no longer has.
    var followsDeletions: Bool { state?.misfit == nil && !fed.schema.takesInsertsOnly }
    /// Whether other nodes should read chunks of the copy. They are asked only after the first chunk, which shows that
    /// there are more chunks and that a chunk fits into memory.
    var wantsHelp: Bool {
        copy != nil && state?.copy?.isShared == true && state?.copy?.after != nil && number("tasks") > 1
    }

    func number(_ option: String) -> Int { fed.context.options.text(option).flatMap { Int($0) } ?? 1 }

    static func positionName(_ fed: FedTable) -> String { positionName(fed.schema.topic) }
    static func positionName(_ topic: String) -> String { "table/" + topic }
    static func positionNames(_ fed: FedTable) -> [String] {
        [positionName(fed), SchemaChange.positionName(fed.schema.topic)]
    }

    init(_ fed: FedTable, name: String, state: CaptureState?, isMySQL: Bool) {
        (self.fed, self.name, self.state) = (fed, name, state)
        rows = RowEncoder(isMySQL: isMySQL)
        rows.write(for: fed.schema)
        rows.removesFormerRows = true
        rows.refused = RefusedKeys(hashes: state?.refused ?? [])
        hasOldRows = fed.context.options.isOn("copy")
    }

    /// Orders a new copy of all rows, because the stream cannot tell what has become of them. A table without a key
    /// gets a dead letter with the reason instead, unless its copy is still running.
    ///
    /// - Parameter isForNewColumns: whether the columns that queries see have missed no change.
    func copyAgain(because reason: String, isForNewColumns: Bool = false) {
        guard canCopyAgain || state?.copy != nil else {
            if !isForNewColumns, !fed.schema.continuesAfterGaps { state?.lack = reason }
            return rows.addRefusal(because: "\(reason). The table has no key, so it cannot be copied again")
        }
        copy = nil
        let keepsRowsRight: Bool = isForNewColumns && state?.copy?.keepsRowsRight != false
        state?.copy = CaptureState.Copy(isForNewColumns: keepsRowsRight ? true : nil)
        rows.refused = RefusedKeys()
    }

    /// How complete the table is when the log has all that the stream has given.
    ///
    /// - Parameter hasCaughtUp: whether the stream has passed all that the database had when the task began.
    /// - Returns: nil if nothing is known that the log does not know already.
    func phase(hasCaughtUp: Bool) -> SourcePhase? {
        if trouble != nil { return .stopped }
        if state?.copy?.keepsRowsRight == false { return isFailing ? .stopped : wasComplete ? .copying : .loading }
        if isFailing || state?.lack != nil { return .stopped }
        return hasCaughtUp && state != nil ? .live : nil
    }

    /// Repairs the copy after chunks of other nodes were abandoned. Reading the chunks again corrects everything except
    /// deleted rows that the chunks have brought back.
    func repairAfterLeases() {
        if state?.copy?.mayRevive == true || copy?.mayRevive == true { copyAgain(because: "") }
    }
}
