internal import Dataflow

/// Finds out whether a row that a sink's target has refused has been corrected since.
///
/// A sink writes the changes of a view in batches, and stops at a row that its target, such as a database, refuses. The
/// user may then fix the data, but the fix is in a later batch, behind the refused row. So ``SinkTask`` shows the later
/// changes to this type. If one of them concerns the refused row, the sink leaves that row to the next batch, where it
/// meets its correction, instead of waiting.
struct SinkCorrections {
    private let columns: [Int]
    private let hasKey: Bool
    private let encoder: KeyEncoder
    private let batch: [Delta]
    /// The encoded keys of the batch's rows, if the sink has a key. They are computed on first use.
    private var keys: [EncodedKeys] = []
    /// The positions of the batch's rows, sorted by the hashes of their keys.
    private var places: [(hash: UInt64, delta: Int32, row: Int32)] = []
    /// The sorted hashes of the later changes. A false hit does no harm: the row only comes with the next batch.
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

    /// The hash by which a change is matched. Without a key, only the opposite change of the same row is a correction,
    /// so a removal gets the inverted hash.
    private func hash(_ keys: EncodedKeys, _ row: Int, isRemoved: Bool) -> UInt64 {
        hasKey || !isRemoved ? keys.hash(at: row) : ~keys.hash(at: row)
    }

    /// Replaces the known later changes by `changes`, the net change since the end of the batch.
    mutating func read(_ changes: [Delta]) {
        later = []
        for delta in changes {
            let keys: EncodedKeys = encode(delta)
            for row in 0..<delta.count { later.append(hash(keys, row, isRemoved: delta.weight(at: row) < 0)) }
        }
        later.sort()
    }

    func hasChanged(_ row: Delta) -> Bool {
        let wanted: UInt64 = hash(encode(row), 0, isRemoved: row.weight(at: 0) > 0)
        return later[Self.first(of: later.count) { later[$0] >= wanted }...].first == wanted
    }

    /// The changes that a written row stands for. With a key, that is also the removal of the row that it replaces.
    mutating func changes(behind row: Delta) -> [Delta] {
        guard hasKey else { return [row] }
        if keys.isEmpty {
            keys = batch.map(encode)
            for (delta, keys) in keys.enumerated() {
                for row in 0..<keys.count { places.append((keys.hash(at: row), Int32(delta), Int32(row))) }
            }
            places.sort { $0.hash < $1.hash }
        }
        let wanted: EncodedKeys = encode(row)
        let hash: UInt64 = wanted.hash(at: 0)
        let alike = places[Self.first(of: places.count) { places[$0].hash >= hash }...].prefix { $0.hash == hash }
        return withExtendedLifetime(wanted) {
            alike.filter { SinkText.Key(keys[Int($0.delta)], Int($0.row)) == SinkText.Key(wanted, 0) }.map { place in
                [place.row].withUnsafeBufferPointer { batch[Int(place.delta)].gather($0) }
            }
        }
    }

    /// The first index from which on the test holds, or `count`.
    private static func first(of count: Int, _ holds: (Int) -> Bool) -> Int {
        var (low, high): (Int, Int) = (0, count)
        while low < high {
            let middle: Int = (low + high) / 2
            if holds(middle) { high = middle } else { low = middle + 1 }
        }
        return low
    }
}
