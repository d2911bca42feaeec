/// A ``ProcessOperator`` runs a user's stateful function, or a `MATCH_RECOGNIZE`, over the rows of each key in time
/// order. This class remembers the keys for which a row has failed, each with the time of its first failure.
///
/// The state of such a key lacks the failed row from that time on, so its later results could be wrong. The operator
/// uses this class to withhold them.
final class StoppedKeys {
    private let keys: KeyTable
    private var times: StateArray<Int64> = StateArray()
    private let spec: OperatorKind.Process
    private let types: [DataType]

    /// - Parameter types: those of the operator's input.
    init(_ spec: OperatorKind.Process, types: [DataType]) {
        self.spec = spec
        self.types = types
        keys = KeyTable(encoder: KeyEncoder(types: spec.partitionBy.map { types[$0] }, equality: .sql))
    }

    var count: Int { keys.count }
    var byteCount: Int { keys.byteCount + times.byteCount }

    private func encodedKeys(of rows: Delta) -> EncodedKeys {
        keys.encoder.encode(spec.partitionBy.map { rows.columns[$0] }, count: rows.count)
    }

    /// Stops the key of each row at the row's time. The rows begin with the columns of the operator's input.
    func stop(_ all: Delta) {
        let rows: Delta = all.kept { !all.columns[spec.time].isNull($0) }
        guard rows.count > 0 else { return }
        var slots: [Int32] = Array(repeating: 0, count: rows.count)
        keys.findOrInsert(encodedKeys(of: rows), &slots)
        times.grow(to: Int(keys.slotEnd), with: .max)
        slots.withUnsafeBufferPointer { keys.noteChanges($0) }
        rows.columns[spec.time].withValues(as: Int64.self) { failed in
            for (slot, time) in zip(slots, failed) { times[Int(slot)] = min(times[Int(slot)], time) }
        }
    }

    /// Returns the results among `rows` that no failure could have changed.
    func known(_ rows: Delta) -> Delta {
        guard keys.count > 0 else { return rows }
        var slots: [Int32] = Array(repeating: 0, count: rows.count)
        keys.find(encodedKeys(of: rows), &slots)
        return rows.columns[spec.time].withValues(as: Int64.self) { own in
            rows.kept { slots[$0] < 0 || own[$0] < times[Int(slots[$0])] }
        }
    }

    /// The table for snapshots. Its rows have the columns of the operator's input, but only the key and the time have
    /// values.
    var table: StateTable {
        var table = StateTable(
            keys: keys, key: spec.partitionBy, types: types,
            write: { [self] slots, body in
                let rows: Delta = spec.rows(
                    keys: keys.decode(slots), times: slots.map { times[Int($0)] }, types: types)
                body(0, rows)
            }, read: { [self] rows, _ in stop(rows) })
        table.removeKeys = { [self] slots in
            for slot in slots {
                times[Int(slot)] = .max
                keys.remove(slot)
            }
        }
        return table
    }
}

extension OperatorKind.Process {
    /// Rows with the input's `types`, in which only the key and the time have values.
    func rows(keys: [Column], times: [Int64], types: [DataType]) -> Delta {
        var columns: [Column] = types.indices.map { column in
            partitionBy.firstIndex(of: column).map { keys[$0] } ?? Column(nulls: times.count, of: types[column])
        }
        columns[time] = Column(type: types[time], count: times.count) { (out: UnsafeMutableBufferPointer<Int64>) in
            _ = out.initialize(fromContentsOf: times)
        }
        return Delta(columns: columns, count: times.count)
    }
}
