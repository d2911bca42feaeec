internal import Dataflow

// To answer a TRACE statement, which asks what records have produced some rows of a view, a `Tracer` runs the view's
// operators again and keeps their rows in memory. These are its helpers for such batches of rows (`Delta`): selecting
// rows by their values, cancelling insertions against removals, packing small batches, and grouping changes by time.

/// The set of values that some rows have in certain columns. It serves to find other rows with the same values.
struct RowValueSet {
    private var table: KeyTable?

    init(_ rows: [Delta], _ columns: some Sequence<Int>, equality: KeyEncoder.Equality = .exact) {
        let places: [Int] = Array(columns)
        for batch in rows where batch.count > 0 {
            let values: [Column] = places.map { batch.columns[$0] }
            let known: KeyTable = table ?? KeyTable(encoder: KeyEncoder(types: values.map(\.type), equality: equality))
            var slots: [Int32] = Array(repeating: 0, count: batch.count)
            known.findOrInsert(known.encoder.encode(values, count: batch.count), &slots)
            table = known
        }
    }

    func contains(_ values: [Column], count: Int) -> [Bool] {
        var slots: [Int32] = Array(repeating: -1, count: count)
        if let table { table.find(table.encoder.encode(values, count: count), &slots) }
        return slots.map { $0 >= 0 }
    }
}

extension Delta {
    var isTruncation: Bool { count == 1 && UpsertWeight.swept(by: weight(at: 0)) != nil }

    func kept(_ passes: [Bool]) -> Delta {
        var rows: [Int32] = []
        for row in passes.indices where passes[row] { rows.append(Int32(row)) }
        return rows.count == count ? self : rows.withUnsafeBufferPointer { gather($0) }
    }

    func selecting(_ places: [Int]) -> Delta {
        Delta(columns: places.map { columns[$0] }, weights: weights, count: count)
    }

    func numbers(_ column: Int) -> [Int64] { columns[column].withValues(as: Int64.self) { Array($0.prefix(count)) } }
}

extension [Delta] {
    var rowCount: Int { reduce(0) { $0 + $1.count } }

    /// The rows whose values in these columns are in the set, or those whose values are not.
    func having(_ columns: some Sequence<Int>, in set: RowValueSet, _ isInside: Bool = true) -> [Delta] {
        let places: [Int] = [Int](columns)
        return map { rows in
            rows.kept(set.contains(rows.selecting(places).columns, count: rows.count).map { $0 == isInside })
        }.filter { $0.count > 0 }
    }

    func having(weight isWanted: (Int64) -> Bool) -> [Delta] {
        map { rows in rows.kept { isWanted(rows.weight(at: $0)) } }.filter { $0.count > 0 }
    }

    /// These batches without the rows that cancel each other. Equal rows may stay apart.
    var net: [Delta] {
        let takesBack: Bool = contains { $0.weights?.withValues(as: Int64.self) { $0.contains { $0 <= 0 } } == true }
        return takesBack ? Consolidation.consolidate(self, types: self[0].columns.map(\.type)) : self
    }

    /// The same rows in the same order, in fewer batches.
    var packed: [Delta] {
        var groups: [[Delta]] = []
        var room: Int = 0
        for rows in self {
            if rows.count > room || rows.isTruncation {
                groups.append([])
                room = rows.isTruncation ? 0 : Delta.rowsMax
            }
            groups[groups.count - 1].append(rows)
            // Large rows fill a batch sooner.
            room -= Swift.max(rows.count, rows.byteCount >> 10)
        }
        return groups.map { parts in
            let hasWeights: Bool = parts.contains { $0.weights != nil }
            return Delta(
                columns: parts[0].columns.indices.map { place in .concatenating(parts.map { $0.columns[place] }) },
                weights: hasWeights ? .bigints(parts.flatMap { (0..<$0.count).map($0.weight) }) : nil,
                count: parts.rowCount)
        }
    }
}

/// The changes of some rows, by the append times of the records that caused them.
struct TraceHistory {
    /// All changes up to this time are merged, and are filed under this time.
    var horizon: Int64 = .min
    var changes: [Int64: [Delta]] = [:]

    var all: [Delta] { changes.sorted { $0.key < $1.key }.flatMap(\.value) }

    /// The changes for a reader with a later horizon.
    func changes(from later: Int64) -> [Int64: [Delta]] {
        var merged: [Int64: [Delta]] = [:]
        for (time, rows) in changes.sorted(by: { $0.key < $1.key }) { merged[max(time, later), default: []] += rows }
        return merged
    }
}

extension TraceHistory {
    /// Makes the rows from the records of partitions. Only the last `most` append times are kept apart.
    init(records partitions: [[Delta]], timeColumn: Int, most: Int) {
        // The order of a partition holds even if its times go back.
        func forEachRun(_ partition: [Delta], from first: Int64, _ body: (Int64, Delta, Range<Int>) -> Void) {
            var time: Int64 = first
            for rows in partition {
                let times: [Int64] = rows.numbers(timeColumn)
                var start: Int = 0
                while start < rows.count {
                    time = max(time, times[start])
                    let end: Int = times[start...].firstIndex { $0 > time } ?? rows.count
                    body(time, rows, start..<end)
                    start = end
                }
            }
        }
        var newest: Set<Int64> = []
        for partition in partitions {
            var times: [Int64] = []
            forEachRun(partition, from: .min) { time, _, _ in if time != times.last { times.append(time) } }
            newest.formUnion(times.suffix(most + 1))
        }
        let horizon: Int64 = newest.sorted().dropLast(most).last ?? .min
        var changes: [Int64: [Delta]] = [:]
        for partition in partitions {
            forEachRun(partition, from: horizon) { time, rows, run in
                changes[time, default: []].append(run.count == rows.count ? rows : rows.slice(run))
            }
        }
        self.init(horizon: horizon, changes: changes.mapValues(\.packed))
    }
}
