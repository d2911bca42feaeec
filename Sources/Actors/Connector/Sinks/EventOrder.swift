internal import Dataflow

/// Sorts the rows of a batch for an *ordered* sink, which writes events in the order in which their records arrived.
/// Many threads compute the rows in parallel, so that order is lost on the way. Each row therefore ends with three
/// hidden columns: the partition, the offset and the append time of its source record. The result depends only on the
/// rows, so a batch that is repeated after a crash has the same order. This type also cancels removed rows against
/// equal added ones (``withoutOpposites``).
///
/// The events of a partition keep their order, and partitions are merged by append time. Before the events come the
/// removed rows, and then the rows whose source records are unknown, both sorted by their hashes.
struct EventOrder {
    struct Row {
        fileprivate var time: Int64
        fileprivate let partition: Int32
        fileprivate let offset: Int64
        let place: (delta: Int32, row: Int32)

        /// Whether both rows have the same rank. Such rows are ordered by their text.
        func ties(with other: Row) -> Bool { partition == other.partition && offset == other.offset }
    }

    private(set) var rows: [Row] = []
    private let changes: [Delta]
    private let width: Int
    private let written: [Int]
    private let encoder: KeyEncoder

    init(_ changes: [Delta], of sink: SinkDefinition) {
        self.changes = changes
        width = sink.columns.count
        written = sink.messageKey + sink.messageValue
        encoder = KeyEncoder(types: written.map { sink.columns[$0].type }, equality: .exact)
        rows.reserveCapacity(changes.reduce(0) { $0 + $1.count })
        for (index, delta) in changes.enumerated() where delta.count > 0 { add(delta, at: Int32(index)) }
        rows.sort { ($0.partition, $0.offset, $1.time) < ($1.partition, $1.offset, $0.time) }
        // Times may go back within a partition.
        for index in rows.indices.dropFirst() where rows[index].partition == rows[index - 1].partition {
            rows[index].time = max(rows[index].time, rows[index - 1].time)
        }
        rows.sort { ($0.time, $0.partition, $0.offset) < ($1.time, $1.partition, $1.offset) }
    }

    private func encode(_ delta: Delta) -> EncodedKeys {
        encoder.encode(written.map { delta.columns[$0] }, count: delta.count)
    }

    private mutating func add(_ delta: Delta, at index: Int32) {
        let partitions: Column = delta.columns[width]
        let offsets: [Int64] = delta.columns[width + 1].withValues(as: Int64.self) { Array($0) }
        let times: [Int64] = delta.columns[width + 2].withValues(as: Int64.self) { Array($0) }
        var keys: EncodedKeys?
        partitions.withValues(as: Int32.self) { numbers in
            for row in 0..<delta.count {
                let isRemoved: Bool = delta.weight(at: row) < 0
                guard isRemoved || partitions.isNull(row) else {
                    rows.append(
                        Row(time: times[row], partition: numbers[row], offset: offsets[row], place: (index, Int32(row)))
                    )
                    continue
                }
                keys = keys ?? encode(delta)
                let hash = Int64(bitPattern: keys?.hash(at: row) ?? 0)
                let partition: Int32 = isRemoved ? (partitions.isNull(row) ? -2 : -3 - numbers[row]) : -1
                rows.append(Row(time: .min, partition: partition, offset: hash, place: (index, Int32(row))))
            }
        }
    }

    /// The changes without the pairs that cancel: each removed row cancels the first added row with equal values, even
    /// if the two come from different records.
    var withoutOpposites: [Delta] {
        let keys: [EncodedKeys] = changes.map(encode)
        var weights: [[Int64]] = changes.map { (0..<$0.count).map($0.weight) }
        withExtendedLifetime(keys) {
            var removed: [SinkText.Key: [(delta: Int, row: Int)]] = [:]
            for (delta, row) in rows.lazy.map({ (Int($0.place.delta), Int($0.place.row)) }) {
                let key = SinkText.Key(keys[delta], row)
                if weights[delta][row] < 0 { removed[key, default: []].append((delta, row)) }
                while weights[delta][row] > 0, let other = removed[key]?.last {
                    weights[delta][row] -= 1
                    weights[other.delta][other.row] += 1
                    if weights[other.delta][other.row] == 0 { removed[key]?.removeLast() }
                }
            }
        }
        return zip(changes, weights).map { delta, own in
            Delta(columns: delta.columns, weights: Column.bigints(own), count: delta.count).kept { own[$0] != 0 }
        }.filter { $0.count > 0 }
    }
}
