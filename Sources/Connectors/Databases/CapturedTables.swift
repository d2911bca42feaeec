internal import Actors
internal import Dataflow
internal import Log

/// Buffers the rows that change data capture reads from a database's stream, by table, until their transaction has
/// committed. Queries must never see half of a transaction.
///
/// A ``ChangeStream`` adds the rows of the transaction that it is reading, and then commits or withdraws them. Between
/// two transactions, the ``Capture`` moves the committed records into a batch for Dataprism's log with ``take(into:)``.
/// The records of a large transaction wait in a ``RecordSpool`` on disk. If a table's existing rows are being read at
/// the same time (its *copy*), the copy is told of each transaction too.
final class CapturedTables {
    let all: [CapturedTable]
    /// A counter that grows whenever the fields of a table may have changed.
    var version: Int = 0
    let session: any DatabaseSession
    unowned let stream: any ChangeStream
    let task: SourceTask
    let server: String
    /// The memory limit in bytes, from the option `transaction_memory`.
    let bytesMax: Int
    private var touched: [CapturedTable] = []
    /// The size of the transactions that were committed since the last call of ``take(into:)``.
    private(set) var committedBytes: Int = 0
    /// The number of the last transaction. Within one append, these numbers give the order of commits.
    var commitNumber: Int32 = 0
    /// The temporary file for large transactions. It is replaced after each transaction that has used it.
    private var spool: RecordSpool = RecordSpool()

    /// The records that a transaction has for one table, on disk and in memory.
    typealias Part = (table: CapturedTable, spooled: [PackedRecords], records: RecordSet)

    /// A stream hands over its transactions when they have so many bytes.
    private static let batchBytes: Int = 1 << 20

    init(
        _ all: [CapturedTable], session: any DatabaseSession, stream: any ChangeStream, task: SourceTask,
        server: String, bytesMax: Int
    ) {
        (self.all, self.session, self.stream, self.task) = (all, session, stream, task)
        (self.server, self.bytesMax) = (server, bytesMax)
    }

    // MARK: Transactions

    var hasRecords: Bool { committedBytes > 0 }
    var isFull: Bool { committedBytes >= Self.batchBytes }

    /// Call this before a transaction's row is added to a table. Returns false if the row must be skipped, because the
    /// table's copy covers it or the table is stopped.
    ///
    /// - Parameter offset: any offset within the transaction's commit.
    @inline(__always)
    func touch(_ table: CapturedTable, at offset: UInt64) throws(ConnectorError) -> Bool {
        guard offset >= table.since else { return false }
        if table.start == nil {
            table.start = table.rows.mark
            touched.append(table)
        }
        var bytes: Int = 0
        for table in touched { bytes &+= table.rows.size }
        if bytes > min(bytesMax, RecordSpool.memoryBytes) &+ committedBytes { try spill() }
        return true
    }

    private func spill() throws(ConnectorError) {
        for table in touched {
            if let start: RowEncoder.Position = table.start {
                table.spooled += try spool.keep(table.rows.take(from: start))
            }
        }
    }

    /// Ends the open transaction, so that the next ``take(into:)`` includes its records.
    func commit(id: UInt32, end: UInt64) throws(ConnectorError) {
        if !touched.isEmpty { commitNumber += 1 }
        if touched.contains(where: { !$0.spooled.isEmpty }) {
            try spill()
            for (table, spooled, _) in withdraw() {
                table.largeCommitNumber = commitNumber
                table.copy?.miss(id: id, end: end)
                if table.rows.hasKey || table.state?.copy == nil { table.committed += spooled }
            }
            // Counting a full batch makes the stream hand the transaction over before it reads on.
            committedBytes += Self.batchBytes
        }
        for table in touched {
            guard let start: RowEncoder.Position = table.start.take(), table.rows.size > start.size else { continue }
            if !table.rows.hasKey, table.state?.copy != nil {
                // Without a key, a row must not come both from the stream and from the copy.
                let records: RecordSet = table.rows.take(from: start)
                table.copy?.remember(records, id: id, end: end)
            } else {
                table.copy?.remember(table.rows.records(from: start), id: id, end: end)
            }
            committedBytes += table.rows.size - start.size
            number(table)
        }
        touched.removeAll(keepingCapacity: true)
    }

    /// Gives the table's newest records the number of the last transaction.
    private func number(_ table: CapturedTable) {
        let count: Int = table.rows.mark.count
        table.commitNumbers.removeLast(max(table.commitNumbers.count - count, 0))
        table.commitNumbers += repeatElement(commitNumber, count: count - table.commitNumbers.count)
    }

    /// Takes back what the open transaction has added.
    func withdraw() -> [Part] {
        spool = RecordSpool()
        return exchange(&touched, with: []).compactMap { table in
            table.start.take().map { (table, exchange(&table.spooled, with: []), table.rows.take(from: $0)) }
        }
    }

    /// Moves the records of the committed transactions into `batch`. Call it only between two transactions.
    func take(into batch: inout TaskBatch) throws(ConnectorError) {
        let placed: RecordSpool = RecordSpool()
        for table in all where table.rows.size > 0 || !table.committed.isEmpty {
            number(table)
            let commits: [Int32] = exchange(&table.commitNumbers, with: [])
            if table.mayOverflow, try hasSchemaMismatch(table) {
                _ = table.rows.take()
                table.committed = []
                table.state?.binding.overflows = true
                stop(table, "")
                try look(at: table, keepsDescription: stream.tellsAlterations)
                continue
            }
            let hasOrder: Bool = table.fed.schema.hasCommitOrder
            let records: RecordSet = hasOrder ? table.rows.take(placedAt: commits) : table.rows.take()
            let chunks: [PackedRecords] = exchange(&table.committed, with: [])
            table.storeRefusedKeys()
            // The next copy numbers all rows anew.
            if table.rows.isNumbered, table.state?.copy != nil || table.trouble != nil || table.state?.misfit != nil {
                continue
            }
            if table.needsSecondCopy {
                // The chunks of a copy that has not begun will have these changes.
                try table.copy?.second?.add(records, chunks)
                // The result of a look-up join is never corrected later, so a looked-up table needs each change when it
                // is committed.
                guard table.fed.schema.use?.isLookedUp == true else { continue }
            }
            try add(records, chunks, of: table, to: &batch, placed, commit: hasOrder ? table.largeCommitNumber : nil)
        }
        committedBytes = 0
        for table in all where table.rows.labels.takeUpdates() { try look(at: table) }
    }

    private func hasSchemaMismatch(_ table: CapturedTable) throws(ConnectorError) -> Bool {
        for chunk in table.committed {
            let records: RecordSet
            do { records = try chunk.unpacked() } catch { throw ConnectorError(error.message) }
            if SchemaMismatch.first(among: records, hasKey: table.rows.hasKey, for: table.fed.schema) != nil {
                return true
            }
        }
        return SchemaMismatch.first(in: table.rows, for: table.fed.schema) != nil
    }

    /// Adds records, and then those that wait on disk. It numbers them if the table needs that.
    ///
    /// - Parameter commit: the number of the transaction that the chunks are of.
    func add(
        _ records: RecordSet, _ chunks: [PackedRecords], of table: CapturedTable, to batch: inout TaskBatch,
        _ spool: RecordSpool = RecordSpool(), commit: Int32? = nil
    ) throws(ConnectorError) {
        func keyed(_ records: RecordSet) throws(ConnectorError) -> RecordSet {
            guard table.numbers?.byteCount ?? 0 <= bytesMax else {
                throw ConnectorError(
                    "\(table.name) has no key, and counting its rows takes more than \(bytesMax >> 20) MiB: raise the connection's option transaction_memory"
                )
            }
            return table.numbers?.number(records, table.rows.fields) ?? records
        }
        batch.add(try keyed(records), to: table.fed)
        try spool.add(chunks, of: table.fed, to: &batch) { (chunk) throws(ConnectorError) in
            let records: RecordSet = try keyed(chunk)
            return commit.map { records.with(places: Array(repeating: $0, count: records.count)) } ?? records
        }
        if table.numbers?.isAstray == true {
            copyAgain(table, because: "the database has deleted a row that the source lacks")
        }
    }

    func copyAgain(_ table: CapturedTable, because reason: String, isForNewColumns: Bool = false) {
        task.note(
            "\(table.name) \(table.canCopyAgain ? "is copied again" : "may lack changes"): \(reason)", of: table.fed)
        table.copyAgain(because: reason, isForNewColumns: isForNewColumns)
    }

    /// Schedules a new copy, for a cause that may occur all the time. A running copy finishes first, because otherwise
    /// no copy would ever finish.
    func copyAgainSoon(_ table: CapturedTable, because reason: String) {
        guard table.canCopyAgain, table.state?.copy?.ends != nil else { return copyAgain(table, because: reason) }
        table.state?.copy?.repeats = true
    }

    func note(_ text: String, of table: CapturedTable) { task.note(text, of: table.fed) }
}
