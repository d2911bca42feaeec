internal import Coordination
internal import Dataflow
internal import SQL
internal import Session

/// Formats the answer of `TRACE`, the statement with which a user asks where some rows of a view came from. The answer
/// lists the traced rows, the input records that made them, the rows' changes, and the records that were dropped on the
/// way, including those that their table has refused or that a correction has deleted. Each of these lists has at most
/// `limit` lines. Notes at the end say what is left out, because of that limit, missing rights or deleted history.
final class TraceReport {
    static let columns: [ColumnSchema] = [
        ("part", DataType.text), ("step", .text), ("relation", .text), ("source", .text), ("_partition", .integer),
        ("_offset", .bigint), ("time", .timestamptz), ("data", .json), ("detail", .text),
    ].map { ColumnSchema(name: $0.0, type: $0.1) }

    /// What the lines of one list have in common.
    private struct Head {
        let part: String
        var step: String?
        let relation: RelationID
        var detail: String?
    }

    private let plan: TracePlan
    private let tables: TraceTables
    private let rights: Rights?
    private let limit: Int
    private let style: TextStyle
    private var lines: [[Datum]] = []
    private var notes: [Head] = []

    init(_ plan: TracePlan, _ tables: TraceTables, rights: Rights?, limit: Int, _ style: TextStyle) {
        self.plan = plan
        self.tables = tables
        self.rights = rights
        self.limit = limit
        self.style = style
    }

    func lines(served: [Delta], _ findings: TraceFindings) async throws -> [[Datum]] {
        let view: RelationID = plan.relation.id
        try add(Head(part: "row", relation: view), rows: served, plan.query.columns)
        try await add(Head(part: "record", relation: view), findings.records)
        if findings.isFaithful, findings.stops.isEmpty { try addChanges(findings) }
        for (table, slices) in findings.searches.sorted(by: { $0.key < $1.key }) {
            guard let schema: TableSchema = plan.catalog[table]?.schema else { continue }
            try addLetters(of: schema, slices)
            try await addVoid(of: schema, slices)
        }
        for drop in findings.drops.reversed() {
            // A condition is a part of the view's definition.
            let isShown: Bool =
                rights?.allows(.steer(drop.relation), in: plan.catalog) != false
                || [.deleted, .replaced, .waiting, .expired].contains(drop.step)
            let head: Head = Head(
                part: "dropped", step: drop.step.rawValue, relation: drop.relation,
                detail: isShown ? drop.detail : "its owner can see the condition")
            if drop.records.isEmpty { try add(head) } else { try await add(head, drop.records) }
        }
        noteGaps(findings)
        for note in notes { try add(note) }
        return lines
    }

    // MARK: Lines

    private func name(_ id: RelationID) -> String { plan.catalog.name(of: id) }

    private func add(
        _ head: Head, source: RelationID? = nil, at place: RecordPosition? = nil, time: Int64? = nil,
        data: String? = nil
    ) throws {
        try tables.take(512 + (data?.utf8.count ?? 0) + (head.detail?.utf8.count ?? 0))
        let names: [String?] = [head.part, head.step, name(head.relation), source.map(name)]
        let values: [Datum?] = [
            place.map { .integer(Int32($0.partition)) }, place.map { .bigint($0.offset) },
            (place?.time ?? time).map(Datum.timestamptz), data.map(Datum.json), head.detail.map(Datum.text),
        ]
        lines.append(names.map { $0.map(Datum.text) ?? .null } + values.map { $0 ?? .null })
    }

    private func note(_ step: String, _ relation: RelationID, _ text: String) {
        notes.append(Head(part: "note", step: step, relation: relation, detail: text))
    }

    private func noteLimit(_ count: Int, _ what: String, _ relation: RelationID) {
        if count > limit { note("limit", relation, "Only \(limit) of \(count) \(what) are shown.") }
    }

    private func json(_ rows: Delta, _ row: Int, _ columns: [ColumnSchema]) -> String {
        var text: [UInt8] = []
        style.apply {
            JSONFormat.appendRow(columns.map(\.name), Array(rows.columns.prefix(columns.count)), row: row, to: &text)
        }
        return String(decoding: text, as: UTF8.self)
    }

    private func add(_ head: Head, source: RelationID? = nil, rows: [Delta], _ columns: [ColumnSchema]) throws {
        var count: Int = 0
        for batch in rows {
            for row in (0..<batch.count).prefix(max(limit - count, 0)) {
                try add(head, source: source, data: json(batch, row, columns))
            }
            count += batch.count
        }
        noteLimit(count, "rows of \(name(source ?? head.relation))", head.relation)
    }

    /// Adds a line for each of the newest found records of each table.
    private func add(_ head: Head, _ records: TraceFindings.Records) async throws {
        for (id, found) in records.sorted(by: { name($0.key) < name($1.key) }) {
            guard let table: TableSchema = plan.catalog[id]?.schema else {
                let columns: [ColumnSchema] = plan.catalog[id]?.columns ?? []
                try add(head, source: id, rows: Consolidation.consolidate(found, types: columns.map(\.type)), columns)
                continue
            }
            var all: [RecordPosition] = []
            for place in found.flatMap({ RecordPosition.all(in: $0, from: table.columns.count) }).sorted()
            where place != all.last {
                all.append(place)
            }
            guard let oldest: RecordPosition = all.suffix(limit).first else { continue }
            let offsets: OffsetSet = OffsetSet(
                offsets: Dictionary(grouping: all.suffix(limit), by: \.partition).mapValues { $0.map(\.offset) })
            var texts: [RecordPosition: String] = [:]
            for rows in table.primaryKey.isEmpty ? try await tables.rows(of: id, at: offsets, through: [{ $0 }]) : found
            {
                for (row, place) in RecordPosition.all(in: rows, from: table.columns.count).enumerated()
                where place >= oldest {
                    texts[place] = json(rows, row, table.columns)
                }
            }
            for place in all.suffix(limit) { try add(head, source: id, at: place, data: texts[place]) }
            noteLimit(all.count, "records of \(name(id))" + (head.step.map { " (\($0))" } ?? ""), head.relation)
        }
    }

    private func addChanges(_ findings: TraceFindings) throws {
        let view: RelationID = plan.relation.id
        var newest: [(time: Int64, weight: Int64, rows: Delta, row: Int)] = []
        for (time, batches) in findings.changes.reversed() where time > findings.horizon || time == .min {
            for isAdded in [true, false] {
                for rows in batches.reversed() where newest.count <= limit {
                    for row in (0..<rows.count).reversed() where (rows.weight(at: row) > 0) == isAdded {
                        newest.append((time, rows.weight(at: row), rows, row))
                    }
                }
            }
        }
        for (time, weight, rows, row) in newest.prefix(limit).reversed() {
            let head: Head = Head(
                part: "change", step: weight > 0 ? "added" : "removed", relation: view,
                detail: abs(weight) > 1 ? "\(abs(weight)) times" : nil)
            try add(head, time: time == .min ? nil : time, data: json(rows, row, plan.query.columns))
        }
        if newest.count > limit || findings.horizon > .min { note("limit", view, "Earlier changes are not shown.") }
    }

    // MARK: Records that give no rows

    private func addLetters(of table: TableSchema, _ slices: [TraceSlice]) throws {
        guard rights?.allows(.readDeadLetters(table.id)) != false else {
            return note("rights", table.id, "You may not read the dead letters of \(name(table.id)).")
        }
        guard let seen: TraceTables.Seen = tables.seen[table.id], !seen.letters.isEmpty else { return }
        let searches: [LetterSearch] = try slices.map { try LetterSearch($0, of: table) }
        var found: [(place: RecordPosition, letters: Delta, row: Int)] = []
        var unknown: Int = seen.lettersLeftOut
        for letters in seen.letters {
            try tables.take(0)
            for (row, place) in RecordPosition.all(in: letters, from: 0).enumerated() {
                let record: String = TextFormat.string(letters.columns[6].datum(at: row))
                let verdicts: [Bool?] = searches.map { $0.matches(record, at: place) }
                if verdicts.contains(true) {
                    found.append((place, letters, row))
                } else if verdicts.contains(nil) {
                    unknown += 1
                }
            }
        }
        for (place, letters, row) in found.sorted(by: { $0.place < $1.place }).suffix(limit) {
            let step: TraceFindings.Step = letters.columns[4].datum(at: row) == .text("late") ? .late : .refused
            let message: String = TextFormat.string(letters.columns[5].datum(at: row))
            try add(
                Head(part: "dropped", step: step.rawValue, relation: table.id, detail: message), source: table.id,
                at: place,
                data: json(
                    Delta(columns: [letters.columns[6]], count: letters.count), row, [TableSchema.deadLetterColumns[6]])
            )
        }
        noteLimit(found.count, "dead letters of \(name(table.id))", table.id)
        guard unknown > 0 else { return }
        note(
            "unread", table.id,
            "\(name(table.id)).dead has \(unknown) more that could not be tested against the condition.")
    }

    /// Adds the matching records that amendments have deleted or replaced. Only the table's owner sees these, because
    /// only the owner can bring them back.
    private func addVoid(of table: TableSchema, _ slices: [TraceSlice]) async throws {
        let amendments: [Amendment] = (table.amendments ?? []).filter {
            [.delete, .update, .dismiss].contains($0.kind)
        }
        guard !amendments.isEmpty, table.primaryKey.isEmpty else { return }
        guard rights?.allows(.own(table.id)) != false, rights?.allows(.readDeadLetters(table.id)) != false else {
            return note("rights", table.id, "Only the owner of \(name(table.id)) sees what amendments have deleted.")
        }
        // The log may still have the values of an erasure that is under way.
        let erased: OffsetSet = OffsetSet(joining: (table.amendments ?? []).filter { $0.kind == .erase }.map(\.void))
        let void: [Delta] = try await tables.rows(
            of: table.id, at: OffsetSet(joining: amendments.map(\.void)), through: try slices.map { try $0.prefilter() }
        )
        for amendment in amendments {
            let own: [Delta] = void.map { rows in
                let places: [RecordPosition] = RecordPosition.all(in: rows, from: table.columns.count)
                return rows.kept {
                    amendment.void.contains(places[$0].offset, in: places[$0].partition)
                        && !erased.contains(places[$0].offset, in: places[$0].partition)
                }
            }
            let step: TraceFindings.Step = amendment.kind == .update ? .replaced : .deleted
            let detail: String = "by amendment \(amendment.number) (\(amendment.kind.rawValue.uppercased()))"
            try await add(
                Head(part: "dropped", step: step.rawValue, relation: table.id, detail: detail), [table.id: own])
        }
    }

    private func noteGaps(_ findings: TraceFindings) {
        for id in findings.stops.sorted() {
            note(
                "rights", id,
                "The trace stops at \(name(id)). To go on, you need SELECT on all rows and columns of it and of its inputs, and HISTORY on those that are tables with a key."
            )
        }
        for id in tables.seen.filter(\.value.isTrimmed).keys.sorted() where plan.catalog.refusal?(.read, id) == nil {
            let end: String? = plan.catalog[id]?.cut.map { cut in
                style.apply { ", up to \(TextFormat.string(.timestamptz(cut.time)))" }
            }
            note(
                "trimmed", id,
                "The first records of \(name(id)) were deleted\(end ?? ""). Records and changes may be missing here.")
        }
        if !findings.isFaithful {
            note(
                "incomplete", plan.relation.id,
                "The records in the log do not give these rows, so no changes are shown.")
        }
        if lines.isEmpty, findings.stops.isEmpty {
            note("nothing", plan.relation.id, "No record that could meet the condition was found.")
        }
    }
}
