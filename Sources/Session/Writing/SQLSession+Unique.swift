internal import Dataflow
internal import SQL

// An `INSERT … ON CONFLICT` must find out which of its proposed rows collide with existing rows, to skip them or to
// update the existing rows instead. This file does that for unique keys, which are called "arbiters" in this role.
// While the statement holds the table's lock, it queries the rows that already have the proposed key values.

extension SQLSession {
    /// Sorts the proposed rows of an INSERT … ON CONFLICT. `new` has the indexes of the rows without a conflict. For DO
    /// UPDATE, `old` has the indexes of the conflicting rows, and `present` has the existing row that each collides
    /// with.
    func arbitrate(_ rows: Delta, updates: Bool, _ write: RunningWrite) async throws(SessionError) -> (
        new: [Int32], old: [Int32], present: Delta?
    ) {
        var (slots, present): ([[Int32]], [Delta]) = ([], [])
        for arbiter in write.arbiters {
            let values: Delta = try arbiter.values(of: rows)
            let own: [Int32] = arbiter.slots(of: values)
            slots.append(own)
            var asked: Set<Int32> = [-1]
            let wanted: Delta = values.kept { asked.insert(own[$0]).inserted }
            guard wanted.count > 0 else { continue }
            let found: Rows = try await self.rows(own: arbiter.key.rows(having: [wanted]), given: [wanted])
            while let batch: Delta = try await found.pull() {
                for slot in arbiter.slots(of: try arbiter.values(of: batch)) where arbiter.marks[Int(slot)] == .absent {
                    arbiter.marks[Int(slot)] = .present
                }
                if updates { present.append(batch) }
            }
        }
        var (new, old): ([Int32], [Int32]) = ([], [])
        for row in 0..<rows.count {
            var met: KeyValues.KeyStatus = .absent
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
        let (all, arbiter): (Delta, KeyValues) = (
            present.isEmpty ? rows.gather([]) : Delta(joining: present), write.arbiters[0]
        )
        let places: [Int32: Int32] = Dictionary(zip(arbiter.slots(of: try arbiter.values(of: all)), 0...)) { $1 }
        return (new, old, all.gather(old.compactMap { places[slots[0][Int($0)]] }))
    }

    static let affectedTwice: SessionError = SessionError(
        .statement, .cardinalityViolation, "ON CONFLICT DO UPDATE command cannot affect row a second time",
        hint: "Ensure that no rows proposed for insertion within the same command have duplicate constrained values.")
}
