internal import Dataflow

/// Tells which rows of a batch have changed again since its end.
struct SinkCorrections {
    private let columns: [Int]
    private let hasKey: Bool
    private let encoder: KeyEncoder
    private let batch: [Delta]
    /// Of the batch's rows, if they have a key.
    private var keys: [EncodedKeys] = []
    /// The hashes of the later changes. A false hit does no harm: the row only comes with the next batch.
    private var later: [UInt64] = []

    init(_ batch: [Delta], of sink: SinkDefinition) {
        self.batch = batch
        hasKey = !sink.key.isEmpty
        columns = hasKey ? sink.key : Array(sink.columns.indices)
        encoder = KeyEncoder(types: columns.map { sink.columns[$0].type }, equality: hasKey ? .sql : .exact)
    }

    private func encode(_ rows: Delta) -> EncodedKeys {
        encoder.encode(columns.map { rows.columns[$0] }, count: rows.count)
    }

    /// Without a key, only the opposite change is a correction.
    private func hash(_ keys: EncodedKeys, _ row: Int, isRemoved: Bool) -> UInt64 {
        hasKey || !isRemoved ? keys.hash(at: row) : ~keys.hash(at: row)
    }

    /// Takes the net change since the end of the batch.
    mutating func read(_ changes: [Delta]) {
        later = []
        for delta in changes {
            let keys: EncodedKeys = encode(delta)
            for row in 0..<delta.count { later.append(hash(keys, row, isRemoved: delta.weight(at: row) < 0)) }
        }
    }

    func hasChanged(_ row: Delta) -> Bool { later.contains(hash(encode(row), 0, isRemoved: row.weight(at: 0) > 0)) }

    /// The changes that a written row stands for. With a key, that is also the removal of the row that it replaces.
    mutating func changes(behind row: Delta) -> [Delta] {
        guard hasKey else { return [row] }
        if keys.isEmpty { keys = batch.map(encode) }
        let wanted: EncodedKeys = encode(row)
        return withExtendedLifetime(wanted) {
            zip(batch, keys).compactMap { delta, keys in
                let same: [Int32] = (0..<Int32(delta.count)).filter {
                    keys.hashes[Int($0)] == wanted.hashes[0] && SinkText.Key(keys, Int($0)) == SinkText.Key(wanted, 0)
                }
                return same.isEmpty ? nil : same.withUnsafeBufferPointer { delta.gather($0) }
            }
        }
    }
}
