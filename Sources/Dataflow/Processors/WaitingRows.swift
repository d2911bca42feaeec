/// A reordering buffer for ``ProcessOperator``, which must process rows in the order of their event times although they
/// may arrive out of order. Rows wait here until the *watermark* has passed their times, which means that no earlier
/// row can still arrive. Each row is a single insertion, and has a time.
///
/// Most batches become due as a whole, or in a few steps, so large batches are kept as they are. Other rows are stored
/// one by one, in the order of their times.
final class WaitingRows {
    private struct Batch {
        var rows: Delta
        var earliest: Int64
        var latest: Int64
        /// How often a part of the batch was taken.
        var cuts: Int
    }

    private let time: Int
    private var batches: [Batch] = []
    private var (batchRows, batchBytes): (Int, Int) = (0, 0)
    private let store: RowStore
    private var agenda: TimeHeap = TimeHeap()

    private static let (batchRowsMin, cutsMax): (Int, Int) = (128, 6)
    /// The approximate limits of what is taken at once.
    private static let (stepRowsMax, stepBytesMax): (Int, Int) = (1 << 18, 64 << 20)

    init(types: [DataType], time: Int) { (store, self.time) = (RowStore(types: types), time) }

    var count: Int { batchRows + store.count }
    var byteCount: Int { batchBytes + store.byteCount + agenda.byteCount }

    func add(_ rows: Delta, cuts: Int = 0) {
        rows.columns[time].withValues(as: Int64.self) { times in
            guard rows.count < Self.batchRowsMin || cuts > Self.cutsMax else {
                var batch: Batch = Batch(rows: rows, earliest: .max, latest: .min, cuts: cuts)
                for time in times {
                    (batch.earliest, batch.latest) = (min(batch.earliest, time), max(batch.latest, time))
                }
                batches.append(batch)
                (batchRows, batchBytes) = (batchRows + rows.count, batchBytes + rows.byteCount)
                return
            }
            var numbers: [Int32] = Array(repeating: 0, count: rows.count)
            Array(0..<Int32(rows.count)).withUnsafeBufferPointer {
                store.insert(rows.columns, rows: $0, numbers: &numbers)
            }
            for row in 0..<rows.count { agenda.push(numbers[row], at: times[row]) }
        }
    }

    /// Removes and returns all rows up to the time `until`, in no order. That time is `limit`, or earlier if the rows
    /// would be too many.
    func take(through limit: Int64) -> (rows: [Delta], until: Int64) {
        var until: Int64 = step(through: limit)
        var numbers: [Int32] = []
        let rowsMax: Int = min(Self.stepRowsMax, Self.stepBytesMax / (1 + store.byteCount / max(store.count, 4096)) + 1)
        while let item: TimeHeap.Item = agenda.pop(through: until) {
            numbers.append(item.number)
            if numbers.count == rowsMax { until = item.time }
        }
        var taken: [Delta] = []
        store.batches({ add in for number in numbers { add(number, 1) } }, { taken.append($1) })
        for number in numbers { store.remove(number) }
        let reached: [Batch] = batches.filter { $0.earliest <= until }
        if !reached.isEmpty { batches.removeAll { $0.earliest <= until } }
        for batch in reached {
            (batchRows, batchBytes) = (batchRows - batch.rows.count, batchBytes - batch.rows.byteCount)
            taken.append(batch.latest <= until ? batch.rows : cut(batch, through: until))
        }
        return (taken, until)
    }

    /// The time up to which the batches have the rows of one step.
    private func step(through limit: Int64) -> Int64 {
        guard batchRows > Self.stepRowsMax || batchBytes > Self.stepBytesMax else { return limit }
        var (rows, bytes): (Int, Int) = (0, 0)
        for batch in batches.filter({ $0.earliest <= limit }).sorted(by: { $0.earliest < $1.earliest }) {
            (rows, bytes) = (rows + batch.rows.count, bytes + batch.rows.byteCount)
            if rows > Self.stepRowsMax || bytes > Self.stepBytesMax { return batch.earliest }
        }
        return limit
    }

    /// Returns the rows up to a time, and keeps the others.
    private func cut(_ batch: Batch, through until: Int64) -> Delta {
        batch.rows.columns[time].withValues(as: Int64.self) { times in
            add(batch.rows.kept { times[$0] > until }, cuts: batch.cuts + 1)
            return batch.rows.kept { times[$0] <= until }
        }
    }

    /// Passes on all rows, and keeps them.
    func forEach(_ body: (Delta) -> Void) {
        for batch in batches { body(batch.rows) }
        store.batches({ add in for item in agenda.items { add(item.number, 1) } }, { body($1) })
    }
}
