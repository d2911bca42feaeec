internal import Actors
internal import Dataflow
internal import Reading

/// Writes each batch to a table in one transaction, together with a mark that says so.
///
/// A batch's note is a random name for its row among the marks, and its number. A sink that begins anew gets a new
/// name, so it never takes another's mark for its own.
actor DatabaseSink: SinkTarget {
    private let sink: SinkDefinition
    private let name: String
    private let link: DatabaseLink
    private let spelling: SQLSpelling
    private var table: SinkTable?
    private var last: Mark = Mark(sink: String(UInt128.random(in: 0...UInt128.max), radix: 36), batch: 0)
    private var kept: (batch: Int64, text: KeptText)?

    private struct Mark: Sendable {
        let sink: String
        var batch: Int64
        /// The rows of the batch below this number have arrived, or were passed.
        var written: Int64 = .max

        init(sink: String, batch: Int64) { (self.sink, self.batch) = (sink, batch) }

        init?(_ record: SinkRecord) {
            let parts: [Substring] = record.note?.split(separator: ",") ?? []
            guard parts.count == 2, let batch: Int64 = Int64(parts[1]) else { return nil }
            self.init(sink: parts[0].filter { $0.isLetter || $0.isNumber }, batch: batch)
            if let rows: Range<Int> = record.part?.rows { written = Int64(rows.upperBound) }
        }
    }

    init(_ sink: SinkDefinition, _ access: DatabaseAccess, table: String) {
        (self.sink, name, link, spelling) = (sink, table, DatabaseLink(access), access.kind.spelling)
    }

    func open(_ record: SinkRecord?) async throws(ConnectorError) -> Bool {
        let (sink, name, mark): (SinkDefinition, String, Mark?) = (sink, name, record.flatMap(Mark.init))
        if let mark { last = mark }
        let found: (table: SinkTable, batch: Int64?) = try await link.run { session throws(ConnectorError) in
            var table: SinkTable = try SinkTable(sink, named: name, session)
            if let problem: String = try table.missing(session).first { throw ConnectorError(problem) }
            if !table.isComplete {
                try table.create(session)
                table = try SinkTable(sink, named: name, session)
            }
            guard let mark else { return (table, nil) }
            let whole: [[String?]] = try session.query(
                "SELECT batch FROM \(session.name(of: table.marks)) WHERE sink = '\(mark.sink)' AND written = \(Int64.max)"
            )
            return (table, whole.first?[0].flatMap { Int64($0) })
        }
        table = found.table
        return mark == nil || found.batch == mark?.batch
    }

    func prepare(_ batch: SinkBatch) -> String? {
        if let note: String = batch.record.note { return note }
        last.batch += 1
        return "\(last.sink),\(last.batch)"
    }

    func publish(_ batch: SinkBatch) async throws(ConnectorError) {
        guard let table, let mark: Mark = Mark(batch.record) else { throw ConnectorError("the sink is not open") }
        let text: KeptText =
            (kept?.batch == mark.batch ? kept?.text.ifValid(for: batch) : nil)
            ?? KeptText(SinkText(batch, of: sink, spelling, slices: 1, isMessages: true), of: batch)
        kept = (mark.batch, text)
        let rows: SinkRows = text.rows(ofSlice: 0)
        let range: Range<Int>? = batch.record.part?.slice == 1 ? 0..<0 : batch.record.part?.rows
        let owner: String = SQLSpelling.quoted(sink.name, by: "'")
        let refusal: ConnectorError? = try await link.run { session throws(ConnectorError) in
            let marks: String = session.name(of: table.marks)
            try session.query("BEGIN")
            // This also waits for a transaction of an earlier try.
            let found: [String?]? = try session.query(
                "SELECT batch, written FROM \(marks) WHERE sink = '\(mark.sink)' FOR UPDATE"
            ).first
            let done: [Int64] = found?.compactMap { $0.flatMap { Int64($0) } } ?? []
            if done.count == 2, (done[0], done[1]) >= (mark.batch, mark.written) {
                try session.query("ROLLBACK")
                guard done[0] > mark.batch else { return nil }
                throw ConnectorError(
                    "the table has later batches than the log knows. If the log was restored, resync the sink")
            }
            try session.query(
                found == nil
                    ? "INSERT INTO \(marks) VALUES ('\(mark.sink)', \(owner), \(mark.batch), \(mark.written))"
                    : "UPDATE \(marks) SET batch = \(mark.batch), written = \(mark.written) WHERE sink = '\(mark.sink)'"
            )
            do throws(ConnectorError) {
                try table.write(rows, in: range, session)
                try session.query("COMMIT")
                return nil
            } catch {
                guard session.hasRefusedRow else { throw error }
                try session.query("ROLLBACK")
                return error
            }
        }
        guard var refusal else {
            if range == nil { kept = nil }
            return
        }
        refusal.refusal = text.text.refusal(of: range ?? 0..<rows.count, in: rows, slice: 0, isTooLarge: false)
        throw refusal
    }
}
