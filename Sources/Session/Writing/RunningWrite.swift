internal import Coordination
internal import Dataflow
internal import Log
internal import Reading
internal import SQL

/// The state of an INSERT, UPDATE, DELETE or COPY while it writes to one table. The session passes it the rows batch by
/// batch. It encodes them as records for the log, on other threads if they are many, and adds the records to the open
/// transaction. It also collects what the statement needs at its end: the row count, the rows for RETURNING, and the
/// values of unique and foreign keys that must be checked.
final class RunningWrite {
    /// Rows that wait to be encoded. They have all columns of the table, but only the `written` columns go into the
    /// records.
    fileprivate struct Batch: Sendable {
        let rows: Delta
        let written: [Int]
        let deletes: Bool
        /// For each row, the key of its record: a ``PreviousKey``, a ``RecordBasis``, or none. It may be empty.
        let keys: [RecordKey?]
    }

    enum RecordKey: Sendable {
        case former(UInt64)
        case basis(Int64)

        fileprivate var bytes: [UInt8] {
            switch self {
            case .former(let hash): PreviousKey.key(hash)
            case .basis(let offset): RecordBasis.key(offset)
            }
        }
    }

    /// Encoded records, with the result of checking whether the table would accept them.
    struct Encoded: Sendable {
        var records: RecordSet = RecordSet()
        /// If this is set, it is used instead of ``records``.
        var packed: PackedRecords?
        var problem: AppendValidation.Problem?
        var earliestTime: Int64?
    }

    /// The extra state of a write that executes a prepared statement for many lists of arguments at once. Each list is
    /// one "run".
    struct Repeats {
        /// The arguments, with one row for each run.
        let arguments: Delta
        let conflictUpdate: RepeatedWrite.Steps?
        /// The runs that have written a row, if the statement has ON CONFLICT.
        var written: [Int] = []
        /// Whether an update has changed the value of a unique key. Single runs might then have met a duplicate.
        var hasChangedKeys: Bool = false
    }

    var repeats: Repeats?
    let plan: WritePlan
    let target: WriteTarget
    let statement: RunningStatement
    let open: Transaction
    /// The write's position among the transaction's writes, counted from 1.
    let number: Int32
    /// The table's keys, or nil if the write need not know which keys exist.
    var keys: TransactionTable?
    /// The unique and foreign keys whose values the write may change. ``arbiters`` are the keys in which ON CONFLICT
    /// looks.
    let checked: [KeyValues]
    let arbiters: [KeyValues]
    /// How many of the ``checked`` keys, from the first on, are unique keys.
    private let uniqueCount: Int
    /// The foreign keys that refer to values which it may remove.
    let referrers: [(key: ForeignKey, values: KeyValues)]
    /// How many rows of its source the write has seen, and how many it has written.
    var seenCount: Int = 0
    var count: Int = 0
    /// The offsets of the committed rows that ON CONFLICT has found, by the slots of their keys.
    var presentOffsets: [Int32: Int64] = [:]
    /// The rows from which RETURNING is computed.
    var returned: [Delta] = []
    var returnedBytes: Int = 0
    private var waiting: [Batch] = []
    private var waitingBytes: Int = 0
    /// The tasks that are encoding batches, oldest first.
    private var encoding: [Task<Encoded, Never>] = []

    /// The least size of rows, in bytes, for which encoding is worth a separate task.
    private static let taskBytes: Int = 512 << 10
    private static let tasksMax: Int = 3

    init(_ plan: WritePlan, _ target: WriteTarget, of statement: RunningStatement) throws(SessionError) {
        (self.plan, self.target, self.statement) = (plan, target, statement)
        (open, number) = (statement.open, statement.number)
        func changes(_ index: Int) -> Bool {
            guard plan.verb == .update, case .column(index, _)? = plan.rewrite?.row[index] else { return true }
            return false
        }
        let keys: [TableKey] =
            plan.verb == .delete || plan.verb == .truncate ? [] : target.uniques + target.references.map(\.child)
        func mayChange(_ key: TableKey) -> Bool { key.columns.isEmpty || key.columns.contains(where: changes) }
        checked = try keys.filter(mayChange).map(KeyValues.init)
        uniqueCount = keys.prefix(target.uniques.count).count(where: mayChange)
        arbiters = try plan.arbiters.map(KeyValues.init)
        var referrers: [(key: ForeignKey, values: KeyValues)] = []
        for key in target.referrers where key.parent.columns.contains(where: changes) {
            referrers.append((key, try KeyValues(key.parent)))
        }
        self.referrers = referrers
    }

    /// Notes the key values of rows that are added, removed, or changed from `old` to `new`, for later checks.
    func note(old: Delta?, new: Delta?) throws(SessionError) {
        if let new, new.count > 0 {
            for values in checked { try values.note(new, beside: old) }
            if let old, repeats != nil {
                for values in checked.prefix(uniqueCount) where try values.differ(old, new) {
                    repeats?.hasChangedKeys = true
                }
            }
        }
        if let old, old.count > 0 {
            for (_, values) in referrers { try values.note(old, beside: new, keepsBoth: true) }
        }
    }

    /// Passes the noted key values to the statement, which checks them at its end.
    func handOverKeys() {
        statement.checks += checked.filter { !$0.noted.isEmpty }.map { KeyCheck($0.key, $0.noted) }
        for (key, values) in referrers where !values.noted.isEmpty {
            statement.removals.append(
                (key, plan.verb == .delete ? key.constraint.onDelete : key.constraint.onUpdate, values.noted))
        }
    }

    var table: TableSchema { target.schema }

    func add(_ rows: Delta, written: [Int], deletes: Bool = false, keys: [RecordKey?] = []) {
        guard rows.count > 0 else { return }
        waiting.append(Batch(rows: rows, written: written, deletes: deletes, keys: keys))
        waitingBytes += rows.byteCount
        guard waitingBytes >= Self.taskBytes else { return }
        let (batches, table): ([Batch], TableSchema) = (takeWaiting(), table)
        encoding.append(Task { @concurrent in RunningWrite.encode(batches, table, isLarge: true) })
    }

    /// Notes the rows that the write updates or deletes, so that COMMIT can check them. `offsets` are the offsets of
    /// their records.
    func note(updated rows: Delta, offsets: Column) {
        let read: Delta = Delta(columns: table.primaryKey.map { rows.columns[$0] } + [offsets], count: rows.count)
        let all: [Int64] = read.offsets(at: read.columns.count - 1)
        let committed: Delta = read.kept { all[$0] < TransactionTable.firstOffset }
        guard committed.count > 0 else { return }
        var own: TransactionWork.Rows = open.work.topics.removeValue(forKey: table.topic) ?? TransactionWork.Rows()
        own.updated.append(committed)
        own.updatedBytes += committed.byteCount
        open.work.topics[table.topic] = own
    }

    private func takeWaiting() -> [Batch] {
        waitingBytes = 0
        return exchange(&waiting, with: [])
    }

    /// Returns the oldest encoding task if the write must wait for it: because too many are running, or at the end.
    func nextTask(isEnding: Bool) -> Task<Encoded, Never>? {
        encoding.count > (isEnding ? 0 : Self.tasksMax) ? encoding.removeFirst() : nil
    }

    /// Encodes the rows that have not been given to a task.
    func encodeRest() -> Encoded { Self.encode(takeWaiting(), table, isLarge: false) }

    /// Adds records to the transaction.
    func take(_ encoded: Encoded) throws(SessionError) {
        if let problem: AppendValidation.Problem = encoded.problem { throw problem.error(ofTable: table.name) }
        guard encoded.packed != nil || encoded.records.count > 0 else { return }
        var rows: TransactionWork.Rows = open.work.topics.removeValue(forKey: table.topic) ?? TransactionWork.Rows()
        if let packed: PackedRecords = encoded.packed {
            rows.records.append(packed)
        } else {
            rows.records.append(encoded.records)
        }
        rows.tables.insert(table.id)
        if let time: Int64 = encoded.earliestTime { rows.earliestTime = min(rows.earliestTime ?? time, time) }
        if target.relation.isUncommittedVersion { rows.isOfNewVersion = true }
        rows.needsLock = rows.needsLock || target.tables.contains { !$0.primaryKey.isEmpty }
        open.work.topics[table.topic] = rows
    }

    private static func encode(_ batches: [Batch], _ table: TableSchema, isLarge: Bool) -> Encoded {
        guard !batches.isEmpty else { return Encoded() }
        let records: RecordSet = RecordSet(
            joining: batches.map { batch in
                let own: RecordSet = RecordEncoder.records(
                    batch.rows, of: table, written: batch.written, deletes: batch.deletes)
                guard !batch.keys.isEmpty else { return own }
                return zip(batch.keys, own.records).reduce(into: RecordSet()) {
                    $0.append(key: $1.0?.bytes, value: $1.1.value)
                }
            })
        var encoded: Encoded = isLarge ? Encoded(packed: PackedRecords(records)) : Encoded(records: records)
        guard !isLarge || mayRefuse(table, records) else { return encoded }
        let verdict = AppendValidation(records, tables: [table], appendTime: WallClock.microseconds)
        encoded.problem = verdict.firsts.first
        encoded.earliestTime = verdict.earliestTime
        return encoded
    }

    /// Whether the table could refuse one of the records. Plain values that fit their columns can always be read back,
    /// so large amounts of them are not decoded on trial.
    private static func mayRefuse(_ table: TableSchema, _ records: RecordSet) -> Bool {
        table.eventTime != nil || table.format != .json || !table.rules.isLenient
            || table.columns.contains { $0.type == .json || $0.type == .jsonb || $0.type.element != nil }
            || records.lengths.contains { max($0.key, $0.value) > SourceDecoder.recordBytesMax }
    }
}
