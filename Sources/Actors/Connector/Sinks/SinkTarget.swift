package import Dataflow
package import Log

// A sink writes the changes of a table or view to an external system, in batches. This file has the protocol that a
// connector implements to receive these batches, the batch itself, and the record of a batch that the log keeps so that
// the sink can continue after a crash. A batch covers a range of *epochs*, the numbered steps of the pipeline. The
// sink's *input* is the query whose changes it writes, which a deployed change of the SQL can replace.

/// The destination of a sink's changes: a folder, a server or an external topic. ``SinkTask`` makes one call at a time,
/// and repeats a call that throws.
///
/// A batch goes out in three steps, so that it arrives once, whatever fails in between: it is prepared, then recorded
/// in the log, then published. After a crash or a failure, the last recorded batch may or may not have been published,
/// and ``open(_:)`` finds out which.
package protocol SinkTarget: Sendable {
    /// Makes the target ready, and returns whether `last`, the last recorded batch, has arrived by now. If it has not,
    /// or if that cannot be known, the batch is prepared and published again with the same rows.
    func open(_ last: SinkRecord?) async throws(ConnectorError) -> Bool

    /// Says what the target has that a new sink would overwrite or delete, such as `the table public.prices has rows`.
    /// nil if it has nothing of that kind. It changes nothing, and may be called before ``open(_:)``.
    func foreignData() async throws(ConnectorError) -> String?

    /// Whether a row may replace one that another writer has put there under the same key. It changes nothing either.
    func replacesRows() async throws(ConnectorError) -> Bool

    /// Does all that can be done before the batch is recorded, and returns the batch's ``SinkRecord/note``. After a
    /// crash the batch may never be recorded; its rows then come again as part of a larger batch.
    func prepare(_ batch: SinkBatch) async throws(ConnectorError) -> String?

    /// Makes the batch visible. A second call has no further effect.
    ///
    /// A target that can refuse rows says which in ``ConnectorError/refusal``. From then on the record has a
    /// ``SinkRecord/part``, and only that goes out.
    func publish(_ batch: SinkBatch) async throws(ConnectorError)

    /// Whether ``publish(_:)`` may begin while the log records the batch. See ``SinkBatch/isRecorded``.
    var awaitsRecord: Bool { get }

    /// Whether ``open(_:)`` can find out that a batch has arrived. If not, the arrival is recorded in the log. A batch
    /// cannot be repeated after its arrival: the workers then forget its rows, one worker after the other, so a
    /// snapshot may have only some of them.
    var knowsArrival: Bool { get }

    /// Whether the target gets the first batch, and one after each change of the sink's input, even without rows. A
    /// target needs these if it must create or alter its columns.
    var hasSchema: Bool { get }

    /// Notes for the user that opening and writing have produced.
    func notes() async -> [String]
}

extension SinkTarget {
    package var knowsArrival: Bool { true }
    package var hasSchema: Bool { false }
    package var awaitsRecord: Bool { false }
    package func notes() -> [String] { [] }
    package func foreignData() -> String? { nil }
    package func replacesRows() -> Bool { true }
}

/// A committed epoch, with everything that a replay needs to stop there.
package struct SinkPoint: Sendable, Hashable {
    package var epoch: Epoch
    /// The offset up to which the epoch has read each partition, encoded as text.
    package var frontier: String
    /// The pipeline's clock at the epoch: the time of the last clock tick that it has read. nil before the first tick.
    package var clock: Int64?
    /// See ``SinkDefinition/input``.
    package var input: Int64?

    package init(epoch: Epoch, frontier: String, clock: Int64?, input: Int64? = nil) {
        self.input = input
        self.epoch = epoch
        self.frontier = frontier
        self.clock = clock
    }
}

/// A batch as the log records it: the changes after one epoch, up to another.
package struct SinkRecord: Sendable, Hashable {
    /// The number of the writer that recorded it. No two processes have the same one.
    package var writer: Int64
    /// Where the batch begins. nil for the first batch, which has all rows of the sink's input.
    package var from: SinkPoint?
    package var to: SinkPoint
    /// The target's own text, by which it finds out whether the batch has arrived. It contains no spaces.
    package var note: String?
    /// Whether rows of different workers have cancelled each other in the batch.
    package var isNetted = false
    /// Where the batch continues after the target has refused some of its rows; nil until then. From then on the rows
    /// are netted, so that their numbers do not depend on the workers. Rows that cancel each other are in the same
    /// slice.
    package var part: SinkPart?
    /// Whether the batch has left rows to the next one, and whether it has inherited such rows from the previous one.
    /// ``SinkLog`` keeps these rows.
    package var leavesRows: Bool = false
    package var inheritsRows: Bool = false

    /// Identifies where the batch's part begins, by epoch, slice and row, such as `42.0.17`.
    package var place: String {
        "\(to.epoch).\(part?.slice ?? 0).\(part?.rows?.lowerBound ?? 0)" + (part?.task.map { ".\($0)" } ?? "")
    }

    /// The note of a batch that has arrived at a target which cannot tell.
    package static let arrived = "arrived"

    package init(writer: Int64, from: SinkPoint?, to: SinkPoint, note: String? = nil) {
        self.writer = writer
        self.from = from
        self.to = to
        self.note = note
    }

    /// The record as words with blanks between them. The basic form is `1`, the writer, then the epoch, clock and
    /// frontier of both points, with `-` for a missing value, and then the note if there is one. If the sink's input
    /// was replaced or rows were netted, the `1` becomes `2`, the inputs of both points, and `net` or `-`. If rows were
    /// refused, four more words come first: `3`, the part, `leaves` or `-`, and `inherits` or `-`.
    package var encoded: [UInt8] {
        func text(_ point: SinkPoint?) -> String {
            guard let point else { return "- - -" }
            return "\(point.epoch) \(point.clock.map { "\($0)" } ?? "-") \(point.frontier)"
        }
        let inputs: [String] = [from?.input, to.input].map { $0.map { "\($0)" } ?? "-" }
        let head: String =
            inputs == ["-", "-"] && !isNetted ? "1" : "2 \(inputs[0]) \(inputs[1]) \(isNetted ? "net" : "-")"
        let rows: [String] = [part?.text ?? "-", leavesRows ? "leaves" : "-", inheritsRows ? "inherits" : "-"]
        let front: String = rows == ["-", "-", "-"] ? "" : "3 \(rows.joined(separator: " ")) "
        return Array(("\(front)\(head) \(writer) \(text(from)) \(text(to))" + (note.map { " " + $0 } ?? "")).utf8)
    }

    /// Parses ``encoded``. Returns nil if the bytes are not a record, or come from a later version of Dataprism.
    package init?(_ bytes: [UInt8]) {
        var fields = String(decoding: bytes, as: UTF8.self).split(separator: " ")
        var (front, head): ([Substring], [Substring]) = (["3", "-", "-", "-"], ["2", "-", "-", "-"])
        if fields.count > 4, fields[0] == "3" {
            front = Array(fields[..<4])
            fields.removeFirst(4)
        }
        if fields.count > 4, fields[0] == "2" {
            head = Array(fields[..<4])
            fields.replaceSubrange(..<4, with: ["1"])
        }
        func point(_ first: Int) -> SinkPoint? {
            Int64(fields[first]).map {
                SinkPoint(epoch: Epoch($0), frontier: String(fields[first + 2]), clock: Int64(fields[first + 1]))
            }
        }
        guard (8...9).contains(fields.count), fields[0] == "1", let writer = Int64(fields[1]), let to = point(5) else {
            return nil
        }
        self.init(writer: writer, from: point(2), to: to, note: fields.count > 8 ? String(fields[8]) : nil)
        from?.input = Int64(head[1])
        (self.to.input, isNetted) = (Int64(head[2]), head[3] == "net")
        (part, leavesRows, inheritsRows) = (SinkPart(front[1]), front[2] == "leaves", front[3] == "inherits")
        guard part != nil || front[1] == "-" else { return nil }
    }
}

/// A batch to write: the net change between two epochs, however many epochs lie between them.
package struct SinkBatch: Sendable {
    package var record: SinkRecord
    package var changes: [Delta]
    /// Set while the log is still recording the batch. Nothing of the batch may become visible before it returns true.
    package var isRecorded: Task<Bool, Never>?

    package init(record: SinkRecord, changes: [Delta]) {
        self.record = record
        self.changes = changes
    }

    package var rowCount: Int { changes.reduce(0) { $0 + $1.count } }
    /// Counts the rows that are added or removed. Equal rows count as often as they occur.
    package static func count(_ changes: [Delta]) -> Int64 {
        changes.reduce(0) { sum, delta in
            sum + (delta.weights?.withValues(as: Int64.self) { $0.reduce(0) { $0 + abs($1) } } ?? Int64(delta.count))
        }
    }
    static func removesRows(_ changes: [Delta]) -> Bool {
        changes.contains { $0.weights?.withValues(as: Int64.self) { $0.contains { $0 < 0 } } == true }
    }
    /// How much memory the rows take. As text, they take about as much.
    package var byteCount: Int { changes.reduce(0) { $0 + $1.byteCount } }
}
