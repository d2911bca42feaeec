internal import Actors
internal import Commands
internal import Coordination
internal import Dataflow
internal import SQL
internal import Session

/// A table refuses records that are malformed, late or dated too far ahead, and its views then lack them. So that a
/// user notices this, the commands that run a node print a summary for each such table. This type is that summary: the
/// counts, and the first refused record as an example, as text or JSON.
struct Refusal: Sendable {
    let table: String
    let counters: SourceCounters
    /// The first refused record. It is nil if the record cannot be read at the moment.
    let first: First?

    struct First: Sendable {
        /// The reason's code, such as `malformed`.
        var code: String
        var message: String
        var record: String
    }

    /// The most characters that are shown of a record.
    private static let recordMax = 100

    /// The refusals of all tables, in order of their names. `known` holds first records that need not be read again.
    static func all(
        _ status: PipelineStatus, _ sessions: Sessions, known: inout [String: First]
    ) async -> [Refusal] {
        var refusals: [Refusal] = []
        for (table, source) in status.sources.sorted(by: { $0.key < $1.key }) {
            let counters = source.counters
            guard counters.late + counters.skewed + counters.malformed > 0 else { continue }
            if known[table] == nil { known[table] = await first(of: table, topic: source.topic, sessions) }
            refusals.append(Refusal(table: table, counters: counters, first: known[table]))
        }
        return refusals
    }

    private static func first(of table: String, topic: String, _ sessions: Sessions) async -> First? {
        var query = RowQuery(relation: topic + ".dead")
        query.columns = ["reason", "message", "record"]
        query.values = [("source", table)]
        query.order = ["_append_time", "_partition", "_offset"].map { ($0, false) }
        query.limit = 1
        var settings = SessionSettings()
        settings.waitLimit = .seconds(5)
        do throws(SessionError) {
            guard let batch = try await sessions.open(settings).execute(query).rows.next() else { return nil }
            let cells = batch.columns.map { TableText.text($0, 0) }
            return First(code: cells[0], message: cells[1], record: cells[2])
        } catch {
            // The counts are still right without the first record.
            return nil
        }
    }

    /// The tables whose topic had no usable record at all.
    static func total(_ refusals: [Refusal], _ status: PipelineStatus) -> [Refusal] {
        let used = Set(status.sources.values.filter { $0.counters.applied > 0 }.map(\.topic))
        return refusals.filter { refusal in status.sources[refusal.table].map { !used.contains($0.topic) } ?? false }
    }

    /// Such as `2 of 5 records refused: 1 malformed, 1 too far ahead`.
    var summary: String {
        let kinds = [
            (counters.malformed, "malformed"), (counters.skewed, "too far ahead"), (counters.late, "late"),
        ]
        let parts = kinds.filter { $0.0 > 0 }.map { "\(Display.count($0.0)) \($0.1)" }
        let refused = kinds.reduce(0) { $0 + $1.0 }
        return
            "\(table): \(Display.count(refused)) of \(Display.count(counters.read)) records refused: \(parts.joined(separator: ", "))"
    }

    /// The same summary without the record and the message, which may quote the record. This is for output that ends up
    /// in log files, from which Dataprism could not erase personal data later.
    var withoutValues: Refusal {
        Refusal(
            table: table, counters: counters, first: first.map { First(code: $0.code, message: $0.code, record: "") })
    }

    /// The first refused record and what to do about it, in lines.
    var details: [String] {
        guard let first else { return [] }
        let record = first.record.count > Self.recordMax ? first.record.prefix(Self.recordMax) + "…" : first.record[...]
        return ["the first: \(first.message)"] + (record.isEmpty ? [] : ["  \(record)"]) + [
            Remedy.text(first.code), "all of them: SELECT * FROM \"\(table).dead\"",
        ]
    }

    /// The event that a node prints with `--json`.
    var json: JSON {
        let counts: JSON = [
            "source": JSON(table), "read": JSON(counters.read), "applied": JSON(counters.applied),
            "malformed": JSON(counters.malformed), "skewed": JSON(counters.skewed), "late": JSON(counters.late),
        ]
        guard let first else { return counts }
        return counts + ["code": JSON(first.code), "message": JSON(first.message)]
    }
}

extension PipelineStatus {
    /// The number of refused records of all tables.
    var refused: Int64 {
        sources.values.reduce(0) { $0 + $1.counters.late + $1.counters.skewed + $1.counters.malformed }
    }
}
