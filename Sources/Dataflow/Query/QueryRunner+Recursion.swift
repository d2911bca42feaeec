// Evaluates `WITH RECURSIVE` in ad-hoc queries. The recursive step runs again and again on the rows of the previous
// round, until it gives no new rows or the query's LIMIT is reached.

/// Collects the rows of a recursion, round by round. Each row gets its sequence number as a last column.
struct RecursionRounds {
    private(set) var all: [Delta] = []
    private(set) var count: Int = 0
    private(set) var bytes: Int = 0
    private let seen: KeyTable?
    private let name: RelationID
    /// Set if the query shows only the recursion's first rows. The query is then tried whenever the rows have doubled.
    private var first: (plan: QueryPlan, due: Int)?

    init(_ recursion: QueryPlan.Recursion, of query: QueryPlan) {
        let types: [DataType] = recursion.base.columns.map(\.type)
        seen = recursion.isDistinct ? KeyTable(encoder: KeyEncoder(types: types, equality: .sql)) : nil
        name = recursion.name
        var plan: QueryPlan = query
        plan.recursions = nil
        guard let limit: Int = plan.limit, plan.isPlain, case let split = plan.split({ $0 == recursion.name }),
            split.rest.graph.nodes.count == 1, query.recursions?.last?.name == name,
            let key: SortKey = split.fragments[name]?.sources(of: plan.orderBy).first, key.column == types.count
        else { return }
        first = (plan, limit)
    }

    /// Takes the rows of the base or of a step. Returns the new rows, which the next step reads, or nil if the
    /// recursion is finished.
    mutating func add(_ rows: [Delta], _ isCancelled: () -> Bool) throws(QueryError) -> [Delta]? {
        let newest: [Delta] = rows.map(unseen).filter { $0.count > 0 }.map { batch in
            defer { count += batch.count }
            let places: Column = .bigints((0..<batch.count).map { Int64(count + $0) })
            return Delta(columns: batch.columns + [places], count: batch.count)
        }
        all += newest
        bytes += newest.reduce(0) { $0 + $1.byteCount + 160 * $1.columns.count }
        if let (plan, due) = first, count >= due {
            if try QueryRunner.run(plan, scans: [name: all], isCancelled: isCancelled).rowCount == plan.limit {
                return nil
            }
            first?.due = 2 * count
        }
        return newest.isEmpty ? nil : newest
    }

    private func unseen(_ batch: Delta) -> Delta {
        guard let seen else { return batch }
        var next: Int32 = seen.slotEnd
        var slots = [Int32](repeating: 0, count: batch.count)
        seen.findOrInsert(seen.encoder.encode(batch.columns, count: batch.count), &slots)
        // New keys get their slots in order.
        return batch.kept { row in
            guard slots[row] == next else { return false }
            next += 1
            return true
        }
    }
}

extension QueryRunner {
    /// The rows of the base, then those that each step makes of the previous ones, until a step makes none. A recursion
    /// that does not end is stopped by the query's time limit or memory limit.
    static func rows(
        of recursion: QueryPlan.Recursion, in query: QueryPlan, _ given: [RelationID: [Delta]],
        _ hold: (Int) -> QueryError?,
        _ isCancelled: () -> Bool
    ) throws(QueryError) -> [Delta] {
        var scans: [RelationID: [Delta]] = given
        var rounds = RecursionRounds(recursion, of: query)
        var made: QueryResult = try run(recursion.base, scans: scans, hold: hold, isCancelled: isCancelled)
        while let newest: [Delta] = try rounds.add(made.batches, isCancelled) {
            if hold(rounds.bytes) != nil || rounds.count > rowsMax {
                throw QueryError(
                    code: .outOfMemory,
                    message:
                        "WITH RECURSIVE has made \(rounds.count) rows, and more are to come; let a condition end it")
            }
            scans[recursion.name] = newest
            made = try run(recursion.step, scans: scans, hold: { hold(rounds.bytes + $0) }, isCancelled: isCancelled)
        }
        return rounds.all
    }
}
