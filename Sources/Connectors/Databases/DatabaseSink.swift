internal import Actors
internal import Dataflow
internal import Reading

/// Keeps a database table equal to a table or view of Dataprism, exactly once. After a crash, the sink must know
/// whether its last batch of changes has arrived. So each batch is written in one transaction, together with a
/// *marker*: a row in the database's table `_dataprism_sinks` that records the batch as written.
///
/// Before a batch is written, Dataprism's log stores a note with the batch's number and a random name, which identifies
/// the sink's marker row. A sink that begins anew gets a new name, so it never mistakes another sink's marker for its
/// own. The numbers have no gaps, so the marker also shows whether the server has lost batches.
actor DatabaseSink: SinkTarget {
    private let sink: SinkDefinition
    private let name: String
    private let link: LinkPool
    private let followsColumns: Bool
    private var table: SinkTable?
    private var last = Marker(sink: String(UInt128.random(in: 0...UInt128.max), radix: 36), batch: 0)
    private var kept: (batch: Int64, text: CachedText)?

    private struct Marker: Sendable {
        let sink: String
        var batch: Int64
        /// The rows of the batch below this index have arrived, or were skipped.
        var written: Int64 = .max

        init(sink: String, batch: Int64) { (self.sink, self.batch) = (sink, batch) }

        init?(_ record: SinkRecord) {
            let parts: [Substring] = record.note?.split(separator: ",") ?? []
            guard parts.count == 2, let batch: Int64 = Int64(parts[1]) else { return nil }
            self.init(sink: parts[0].filter { $0.isLetter || $0.isNumber }, batch: batch)
            if let rows: Range<Int> = record.part?.rows { written = Int64(rows.upperBound) }
        }
    }

    init(_ sink: SinkDefinition, _ link: LinkPool, table: String, followsColumns: Bool) {
        (self.sink, name, self.link, self.followsColumns) = (sink, table, link, followsColumns)
    }

    /// Creates or adapts the database's table. Returns whether the batch that `record` describes has arrived, or true
    /// if there is no such batch.
    func open(_ record: SinkRecord?) async throws(ConnectorError) -> Bool {
        let sink: SinkDefinition = sink
        let name: String = name
        let mark: Marker? = record.flatMap(Marker.init)
        let followsColumns: Bool = followsColumns
        if let mark { last = mark }
        let found: (table: SinkTable, batch: Int64?) = try await link.run { session throws(ConnectorError) in
            var table: SinkTable = try SinkTable(sink, named: name, session)
            if followsColumns, try table.followColumns(session) { table = try SinkTable(sink, named: name, session) }
            if let problem: String = try table.missing(session).first { throw ConnectorError(problem) }
            if !table.isComplete {
                try table.create(session)
                table = try SinkTable(sink, named: name, session)
            }
            try table.checkNewTypes(session)
            try table.noteColumns(session)
            guard let mark else { return (table, nil) }
            let whole: [[String?]] = try session.query(
                "SELECT batch FROM \(session.name(of: table.marks)) WHERE sink = '\(mark.sink)' AND written = \(Int64.max)"
            )
            return (table, whole.first?[0].flatMap { Int64($0) })
        }
        if table?.table != found.table.table { kept = nil }
        table = found.table
        return mark == nil || found.batch == mark?.batch
    }

    func foreignData() async throws(ConnectorError) -> String? {
        try await link.run { [name] session throws(ConnectorError) in
            // If rights are missing, nothing is reported here, because opening the sink names them.
            guard let found: RemoteTable = try session.describe(name),
                try session.missing(toWrite: found, exists: true).isEmpty,
                try !session.query("SELECT 1 FROM \(session.name(of: found)) LIMIT 1").isEmpty
            else { return nil }
            return "the table \(found.fullName) has rows"
        }
    }

    func notes() -> [String] { table?.notes ?? [] }

    func prepare(_ batch: SinkBatch) -> String? { batch.record.note ?? "\(last.sink),\(last.batch + 1)" }

    func publish(_ batch: SinkBatch) async throws(ConnectorError) {
        guard let table, let mark = Marker(batch.record) else { throw ConnectorError("the sink is not open") }
        let text: CachedText =
            (kept?.batch == mark.batch ? kept?.text.ifValid(for: batch) : nil)
            ?? CachedText(SinkText(batch, of: sink, table.format, slices: 1, isMessages: true), of: batch)
        (kept, last) = ((mark.batch, text), mark)
        let rows: SinkRows = text.text.ordered(text.rows(ofSlice: 0), by: table.links)
        let range: Range<Int>? = batch.record.part?.slice == 1 ? 0..<0 : batch.record.part?.rows
        let refusal: ConnectorError? = try await link.run { session throws(ConnectorError) in
            try Self.commit(TableWrite(rows, in: range, to: table, session), as: mark, table, session)
        }
        guard var refusal else {
            if range == nil { kept = nil }
            return
        }
        refusal.refusal = text.text.refusal(of: range ?? 0..<rows.count, in: rows, slice: 0, isTooLarge: false)
        throw refusal
    }

    /// Writes the rows and the marker in one transaction. Returns why a row was refused, or nil if all rows have
    /// arrived, now or earlier.
    private static func commit(_ write: TableWrite, as mark: Marker, _ table: SinkTable, _ session: any DatabaseSession)
        throws(ConnectorError) -> ConnectorError?
    {
        let (marks, owner): (String, String) = (
            session.name(of: table.marks), SQLSpelling.quoted(table.sink.name, by: "'")
        )
        let (full, resync): (String, String) = (table.table.fullName, "resync the sink, with ALTER SINK … RESYNC")
        // A second marker row says how many rows the table must at least have, which reveals a table that was emptied.
        // It has −1 if others are known to remove rows.
        let counter: String = mark.sink + " rows"
        try session.query(session.isMySQL ? "BEGIN" : "BEGIN; SET CONSTRAINTS ALL DEFERRED")
        // This also waits for a transaction of an earlier try.
        let stored: [[String?]] = try session.query(
            "SELECT sink, batch, written FROM \(marks) WHERE sink IN ('\(mark.sink)', '\(counter)') FOR UPDATE")
        func read(_ name: String) -> (batch: Int64, written: Int64)? {
            stored.first { $0[0] == name }.map { (Int64($0[1] ?? "") ?? 0, Int64($0[2] ?? "") ?? 0) }
        }
        func store(_ name: String, _ written: Int64) throws(ConnectorError) {
            try session.query(
                read(name) == nil
                    ? "INSERT INTO \(marks) VALUES ('\(name)', \(owner), \(mark.batch), \(written))"
                    : "UPDATE \(marks) SET batch = \(mark.batch), written = \(written) WHERE sink = '\(name)'")
        }
        func isEmpty() throws(ConnectorError) -> Bool {
            try session.query("SELECT 1 FROM \(session.name(of: table.table)) LIMIT 1").isEmpty
        }
        let done: (batch: Int64, written: Int64) = read(mark.sink) ?? (0, 0)
        if done >= (mark.batch, mark.written) {
            try session.query("ROLLBACK")
            guard done.batch > mark.batch else { return nil }
            throw ConnectorError(
                "the table has later batches than the log knows. If the log was restored, resync the sink")
        }
        guard done.batch >= mark.batch - 1 else {
            throw ConnectorError(
                "\(full) has only \(done.batch) of the \(mark.batch - 1) batches that were written: its server was restored "
                    + "or replaced. Empty the table, and \(resync)")
        }
        // An earlier version of Dataprism does not update the counter, so the counter is valid only if it was written
        // with the last batch.
        let least: Int64 = read(counter).flatMap { $0.batch == done.batch || $0.written < 0 ? $0.written : nil } ?? 0
        let staying: Int64 = max(least - Int64(write.removedCount), 0)
        if staying > 0, try isEmpty() {
            // A job in the database may remove an append-only stream's rows on purpose. So the error comes once, and
            // the next try goes on.
            if table.sink.isAppendOnly, table.sink.key.isEmpty {
                try store(counter, -1)
                try session.query("COMMIT")
            }
            throw ConnectorError(
                "\(full) was emptied or made anew. To write its earlier rows again, empty it and \(resync)")
        }
        try store(mark.sink, mark.written)
        var refusal: ConnectorError?
        do throws(ConnectorError) {
            refusal = try write.run().map { ConnectorError($0) }
            if refusal == nil {
                // Another task may delete this one's rows, and a trigger may put them elsewhere.
                var count: Int64 = table.sink.task == nil ? max(staying, Int64(write.addedCount)) : 0
                if staying == 0, count > 0, try isEmpty() { count = 0 }
                if least >= 0, count > 0 || least > 0 { try store(counter, count) }
                try session.query("COMMIT")
                return nil
            }
        } catch {
            guard session.hasRefusedRow else { throw error }
            refusal = error
        }
        try session.query("ROLLBACK")
        if session.isMySQL { try session.query("SET foreign_key_checks = DEFAULT") }
        return refusal
    }
}
