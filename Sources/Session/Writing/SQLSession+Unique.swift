internal import Dataflow
internal import SQL

/// The values that one statement has met in a unique key.
final class UniqueValues {
    enum Mark { case absent, present, written }

    let key: UniqueKey
    private let table: KeyTable
    /// By the value's slot.
    var marks: [Mark] = []
    /// Values of the rows that the statement has written, which are checked at its end.
    fileprivate var written: [Delta] = []
    private var writtenBytes: Int = 0

    init(_ key: UniqueKey, of schema: TableSchema) {
        self.key = key
        table = KeyTable(encoder: KeyEncoder(types: key.columns.map { schema.columns[$0].type }, equality: .sql))
    }

    var byteCount: Int { table.byteCount + marks.count + writtenBytes }

    /// The key's columns of rows that begin with the table's.
    func values(of rows: Delta) -> Delta { Delta(columns: key.columns.map { rows.columns[$0] }, count: rows.count) }

    /// -1 for values with a NULL, which equal no others.
    func slots(of values: Delta) -> [Int32] {
        var slots: [Int32] = Array(repeating: 0, count: values.count)
        table.findOrInsert(table.encoder.encode(values.columns, count: values.count), &slots)
        marks.append(contentsOf: repeatElement(Mark.absent, count: Int(table.slotEnd) - marks.count))
        for column in values.columns where column.validity != nil {
            for row in slots.indices where column.isNull(row) { slots[row] = -1 }
        }
        return slots
    }

    /// Keeps the rows' values for the check. Returns the first row whose values it has got before.
    func note(_ rows: Delta) -> Int? {
        let values: Delta = values(of: rows)
        let slots: [Int32] = slots(of: values)
        for (row, slot) in slots.enumerated() where slot >= 0 {
            guard marks[Int(slot)] == .absent else { return row }
            marks[Int(slot)] = .written
        }
        let compared: Delta = values.kept { slots[$0] >= 0 }
        if compared.count > 0 { written.append(compared) }
        writtenBytes += compared.byteCount
        return nil
    }
}

/// UNIQUE constraints and indexes. In its turn, a statement asks the table which rows have the values that it writes.
extension SQLSession {
    /// Fails if a written value is in the table twice now.
    func checkUniqueKeys(of write: RunningWrite) async throws(SessionError) {
        for unique in write.uniques where !unique.written.isEmpty {
            let found: Rows = try await rows(having: unique.written, in: unique.key, shown: unique.key.columns, write)
            while let values: Delta = try await found.pull() {
                for (row, slot) in unique.slots(of: values).enumerated() {
                    guard unique.marks[Int(slot)] == .written else {
                        throw write.target.duplicate(of: unique.key.name, unique.key.columns, values.columns, row)
                    }
                    unique.marks[Int(slot)] = .present
                }
            }
        }
    }

    /// Divides the rows of an INSERT … ON CONFLICT into new ones and, for DO UPDATE, old ones with the rows they meet.
    func arbitrate(_ rows: Delta, updates: Bool, _ write: RunningWrite) async throws(SessionError) -> (
        new: [Int32], old: [Int32], present: Delta?
    ) {
        var (slots, present): ([[Int32]], [Delta]) = ([], [])
        for arbiter in write.arbiters {
            let values: Delta = arbiter.values(of: rows)
            let own: [Int32] = arbiter.slots(of: values)
            slots.append(own)
            var asked: Set<Int32> = [-1]
            let wanted: Delta = values.kept { asked.insert(own[$0]).inserted }
            guard wanted.count > 0 else { continue }
            let found: Rows = try await self.rows(
                having: [wanted], in: arbiter.key, shown: Array(write.table.columns.indices), write)
            while let batch: Delta = try await found.pull() {
                for slot in arbiter.slots(of: arbiter.values(of: batch)) where arbiter.marks[Int(slot)] == .absent {
                    arbiter.marks[Int(slot)] = .present
                }
                if updates { present.append(batch) }
            }
        }
        var (new, old): ([Int32], [Int32]) = ([], [])
        for row in 0..<rows.count {
            var met: UniqueValues.Mark = .absent
            for (arbiter, own) in zip(write.arbiters, slots) where own[row] >= 0 && met == .absent {
                met = arbiter.marks[Int(own[row])]
            }
            guard met == .absent || updates else { continue }
            guard met != .written else { throw Self.affectedTwice }
            for (arbiter, own) in zip(write.arbiters, slots) where own[row] >= 0 {
                arbiter.marks[Int(own[row])] = .written
            }
            if met == .absent { new.append(Int32(row)) } else { old.append(Int32(row)) }
        }
        guard !old.isEmpty else { return (new, old, nil) }
        // DO UPDATE has one arbiter.
        let (all, arbiter): (Delta, UniqueValues) = (
            present.isEmpty ? rows.gather([]) : Delta(joining: present), write.arbiters[0]
        )
        let places: [Int32: Int32] = Dictionary(zip(arbiter.slots(of: arbiter.values(of: all)), 0...)) { $1 }
        return (new, old, all.gather(old.compactMap { places[slots[0][Int($0)]] }))
    }

    static let affectedTwice: SessionError = SessionError(
        .statement, .cardinalityViolation, "ON CONFLICT DO UPDATE command cannot affect row a second time",
        hint: "Ensure that no rows proposed for insertion within the same command have duplicate constrained values.")

    private func rows(
        having values: [Delta], in key: UniqueKey, shown: [Int], _ write: RunningWrite
    ) async throws(SessionError) -> Rows {
        let catalog: Catalog = await catalogForRows()
        let query: WritePlan.Query
        do throws(SQLError) {
            query = try write.target.rows(having: values, in: key, shown: shown, catalog)
        } catch { throw SessionError(error) }
        let given: [Delta] = values.map {
            Delta(columns: $0.columns + [Column.bigints(Array(repeating: 0, count: $0.count))], count: $0.count)
        }
        return try await rows(of: query, given: given)
    }
}
