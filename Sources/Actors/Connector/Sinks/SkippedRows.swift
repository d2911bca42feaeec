internal import Dataflow

/// Remembers the changes that a sink has skipped, so that a later change does not damage the sink's target.
///
/// A sink writes added and removed rows to an external system, its target. If the target refuses a row, the sink may
/// skip that change and keep it as a *dead letter*. Suppose that it skips the insertion of a row, and that the view
/// later removes the same row. That removal *undoes* the skipped change. The target never got the row, so the removal
/// could delete an equal row that did arrive. ``SinkTask`` uses this type to prevent that:
///
/// - If the sink has no key, a change is identified by a hash of its row and its sign. The opposite change undoes it,
///   and is *withheld*: it is taken out of its batch.
///
/// - If the sink has a key, a change is identified by a hash of the key. Any later change of that key undoes it, and is
///   written as usual.
///
/// In both cases, the skipped change is forgotten once it is undone.
struct SkippedRows {
    /// For each hash, how often the change was skipped, and the offset of its newest dead letter in the log.
    private var changes: [UInt64: (count: Int, offset: Int64)] = [:]

    var isEmpty: Bool { changes.isEmpty }

    func count(of hash: UInt64) -> Int { changes[hash]?.count ?? 0 }

    /// Adds a skipped change. Changes that lie more than `span` offsets back may be forgotten.
    mutating func add(_ hash: UInt64, at offset: Int64, span: Int64) {
        changes[hash] = (count(of: hash) + 1, offset)
        if changes.count > 2 * span { changes = changes.filter { $0.value.offset >= offset - span } }
    }

    mutating func remove(_ hashes: [UInt64]) {
        for hash in hashes {
            if count(of: hash) > 1 { changes[hash]?.count -= 1 } else { changes[hash] = nil }
        }
    }

    /// Returns the hash that identifies each change in `rows`. With `undone`, it returns instead the hash of the change
    /// that each would undo: without a key, opposite changes have inverted hashes.
    ///
    /// `ALTER SINK … RESYNC` writes all rows again, so earlier skips no longer matter. It changes `forgetsUpTo`, which
    /// salts the hashes, so that none of the earlier hashes matches.
    static func hashes(of rows: Delta, undone: Bool, _ sink: SinkDefinition) -> [UInt64] {
        let columns: [Column] = sink.key.isEmpty ? sink.withoutPlaces(rows).columns : sink.key.map { rows.columns[$0] }
        let types: [DataType] = sink.key.isEmpty ? sink.columns.map(\.type) : columns.map(\.type)
        let encoder = KeyEncoder(types: types, equality: sink.key.isEmpty ? .exact : .sql)
        let keys: EncodedKeys = encoder.encode(columns, count: rows.count)
        let salt: UInt64 = UInt64(truncatingIfNeeded: sink.forgetsUpTo ?? 0) &* 0x9E37_79B9_7F4A_7C15
        return (0..<rows.count).map { row in
            let hash: UInt64 = keys.hash(at: row) ^ salt
            return !sink.key.isEmpty || (rows.weight(at: row) < 0) == undone ? hash : ~hash
        }
    }

    /// Whether any change in `batch` undoes a skipped change.
    func areUndone(by batch: [Delta], _ sink: SinkDefinition) -> Bool {
        !isEmpty && batch.contains { Self.hashes(of: $0, undone: true, sink).contains { count(of: $0) > 0 } }
    }

    /// For a sink with a key: the hashes of the skipped changes that `batch` undoes.
    func undone(by batch: [Delta], _ sink: SinkDefinition) -> [UInt64] {
        isEmpty
            ? [] : Set(batch.flatMap { Self.hashes(of: $0, undone: true, sink) }.filter { count(of: $0) > 0 }).sorted()
    }

    /// For a sink without a key: removes from `batch` the changes that undo skipped changes, and returns the hashes of
    /// these skipped changes. Opposite changes within the batch must have been cancelled before.
    func withhold(from batch: inout [Delta], _ sink: SinkDefinition) -> [UInt64] {
        var (rest, undone): (SkippedRows, [UInt64]) = (self, [])
        batch = batch.compactMap { delta in
            var (kept, weights, before): ([Int32], [Int64], Int) = ([], [], undone.count)
            for (row, hash) in Self.hashes(of: delta, undone: true, sink).enumerated() {
                var weight: Int64 = delta.weight(at: row)
                while weight != 0, rest.count(of: hash) > 0 {
                    weight -= weight.signum()
                    rest.remove([hash])
                    undone.append(hash)
                }
                guard weight != 0 else { continue }
                kept.append(Int32(row))
                weights.append(weight)
            }
            guard undone.count > before else { return delta }
            guard !kept.isEmpty else { return nil }
            var rows: Delta = kept.withUnsafeBufferPointer { delta.gather($0) }
            let column = ColumnBuilder(type: .bigint)
            for weight in weights { column.append(Datum.bigint(weight)) }
            rows.weights = column.finish()
            return rows
        }
        return undone
    }
}
