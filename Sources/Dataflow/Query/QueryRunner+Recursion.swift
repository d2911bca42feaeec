/// WITH RECURSIVE: makes its rows before the query runs.
extension QueryRunner {
    /// The rows of the base, then those that each step makes of the previous ones, until a step makes none. A recursion
    /// that does not end is stopped by the query's time limit or memory limit.
    static func rows(
        of recursion: QueryPlan.Recursion, _ scans: [RelationID: [Delta]], _ hold: (Int) -> QueryError?,
        _ isCancelled: () -> Bool
    ) throws(QueryError) -> [Delta] {
        var scans = scans
        var all: [Delta] = []
        var count = 0
        var bytes = 0
        let types = recursion.base.columns.map(\.type)
        let seen = recursion.isDistinct ? KeyTable(encoder: KeyEncoder(types: types, equality: .sql)) : nil
        var newest = try run(recursion.base, scans: scans, hold: hold, isCancelled: isCancelled).batches
        while true {
            if let seen { newest = newest.map { firsts(of: $0, seen) } }
            newest = newest.filter { $0.count > 0 }.map { batch in
                let places = (0..<batch.count).map { Int64(count + $0) }
                count += batch.count
                return Delta(columns: batch.columns + [Column.bigints(places)], count: batch.count)
            }
            if newest.isEmpty { return all }
            all += newest
            bytes += newest.reduce(0) { $0 + $1.byteCount }
            if hold(bytes) != nil || count > rowsMax {
                throw QueryError(
                    code: .outOfMemory,
                    message:
                        "WITH RECURSIVE has made \(count) rows, and more are to come; let a condition end it")
            }
            scans[recursion.name] = newest
            newest = try run(
                recursion.step, scans: scans, hold: { hold(bytes + $0) }, isCancelled: isCancelled
            ).batches
        }
    }

    /// The rows that are not equal to any row before.
    private static func firsts(of batch: Delta, _ seen: KeyTable) -> Delta {
        var next = seen.slotEnd
        var slots = [Int32](repeating: 0, count: batch.count)
        seen.findOrInsert(seen.encoder.encode(batch.columns, count: batch.count), &slots)
        var rows: [Int32] = []
        for (row, slot) in slots.enumerated() where slot == next {
            rows.append(Int32(row))
            next += 1
        }
        return rows.withUnsafeBufferPointer { batch.gather($0) }
    }
}
