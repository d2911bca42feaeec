/// The incremental hash join, for inner, outer, semi and anti joins. It stores the rows of both sides. Each batch is
/// matched with the stored rows of the other side, and is then stored itself.
///
/// A row's *weight* counts its copies, and is negative for a retraction. Matching pairs are emitted at once, because a
/// pair's weight is just the product of its rows' weights. Whether a row is shown without a partner (in a semi join:
/// with one) depends on how many partners it has. Such changes wait for the *barrier*, the end of the pipeline's
/// present step (*epoch*), so that a partner that is replaced within an epoch does not seem to disappear; see
/// ``Arrangement/Tally``. But an outer join does not wait while a side only gains rows: in a chain of outer joins, each
/// waiting join would double the rows that are still to be retracted.
///
/// A plain `EXISTS` or `NOT EXISTS` keeps only a count for each key of its right side. If it can look up its left rows
/// in a table, it keeps nothing else.
final class JoinOperator: Operator {
    private let spec: OperatorKind.Join
    private var left: Arrangement
    private var right: Arrangement
    private let condition: CompiledExpression?
    /// The columns of a pair that the condition reads.
    private let conditionColumns: [Int]
    /// The number of pairs for which the condition was evaluated. nil until the first evaluation.
    private(set) var comparedPairs: Int64?
    /// Whether all rows of the constant side, if there is one, have arrived.
    private var isComplete = false
    /// Bit *p* is set if input *p* has retracted rows since the last barrier.
    private var shrunkPorts: Int = 0
    /// Rows that arrived while the table of ``lookup`` had emitted only a part of its changes.
    private var early: [Delta] = []
    /// For each port, changes that may meet keys with many rows. They wait for the other half of an update, which often
    /// cancels most of their effect.
    private var held: [[Delta]] = [[], []]
    private var heldCounts: [Int] = [0, 0]
    private static var heldRowsMax: Int { 4 * Delta.rowsMax }

    override var lookup: TableLookup? {
        didSet {
            if lookup?.port == 0, left.rows.count > 0 { left = left.renewed() }
            if lookup?.port == 1, right.rows.count > 0 { right = right.renewed() }
        }
    }

    init(_ spec: OperatorKind.Join, left: [DataType], right: [DataType]) throws(GraphError) {
        guard spec.leftKeys.count == spec.rightKeys.count,
            zip(spec.leftKeys, spec.rightKeys).allSatisfy({ left[$0] == right[$1] })
        else { throw GraphError("the keys of a join have the same types on both sides") }
        self.spec = spec
        if let expression = spec.condition {
            condition = try CompiledExpression(expression)
            conditionColumns = expression.columns.sorted()
        } else {
            condition = nil
            conditionColumns = []
        }
        let strict = spec.leftKeys.indices.filter { !spec.nullSafe.contains($0) }
        let spans: (left: JoinSpans, right: JoinSpans)? = try JoinSpans.sides(of: spec, left: left, right: right)
        self.left = Arrangement(
            types: left, key: spec.leftKeys, strict: strict.map { spec.leftKeys[$0] }, expiry: spec.leftExpiry,
            isTallied: spec.kind.tracksLeft, spans: spans?.left)
        self.right = Arrangement(
            types: right, key: spec.rightKeys, strict: strict.map { spec.rightKeys[$0] }, expiry: spec.rightExpiry,
            isTallied: spec.kind.tracksRight, isCounting: spec.onlyCountsRows(of: right), spans: spans?.right)
    }

    /// Whether the join can find a row's partners in a large key without reading all rows of that key.
    var searches: Bool { left.hasSpans }

    override func process(_ delta: Delta, port: Int, emit: (Delta) -> Void) {
        let waits: Bool = delta.weights != nil && (port == 0 ? right : left).hasLargeKeys && lookup == nil
        guard waits || heldCounts[port] > 0 else { return take(delta, port, emit) }
        held[port].append(delta)
        heldCounts[port] += delta.count
        if heldCounts[port] >= Self.heldRowsMax { takeHeld(port, emit) }
    }

    private func takeHeld(_ port: Int, _ emit: (Delta) -> Void) {
        guard !held[port].isEmpty else { return }
        heldCounts[port] = 0
        let types: [DataType] = (port == 0 ? left : right).types
        for rows in Consolidation.consolidate(exchange(&held[port], with: []), types: types) { take(rows, port, emit) }
    }

    private func take(_ delta: Delta, _ port: Int, _ emit: (Delta) -> Void) {
        if let lookup, lookup.port != port {
            if lookup.node.isEmitting { return early.append(delta) }
            takeEarly(emit)
        }
        let (mine, other) = port == 0 ? (left, right) : (right, left)
        // The rows need not be stored if a table has them, or if no rows that they could match will come later.
        let isPassing = lookup?.port == port || isComplete && spec.constant == (port == 0 ? .right : .left)
        let rows = mine.withoutNullKeys(delta)
        if mine.isTallied, rows.count < delta.count { show(mine.withNullKeys(delta), hasPartner: false, port, emit) }
        guard rows.count > 0 else { return }
        if port == 1, right.isCounting, let lookup, lookup.port == 0 { return count(rows, showing: lookup, emit) }
        defer { if other.isTallied, spec.kind.isWide { settleIfGrowing(rows, port, emit) } }
        mine.encode(rows)
        // Equal rows are about to be merged, so they must first agree on whether they are shown with a partner.
        if !isPassing, mine.mustSettle(before: rows) { settle(mine, port, emit) }
        guard mine.isTallied else {
            meet(rows, mine, other, port, nil, emit)
            return isPassing ? () : mine.add(rows)
        }
        withUnsafeTemporaryAllocation(of: Int64.self, capacity: rows.count) { partners in
            partners.initialize(repeating: 0)
            meet(rows, mine, other, port, partners.baseAddress, emit)
            withUnsafeTemporaryAllocation(of: UInt8.self, capacity: rows.count) { shown in
                if isPassing {
                    for row in 0..<rows.count { shown[row] = partners[row] > 0 ? 1 : 0 }
                } else {
                    mine.add(rows, partners: partners.baseAddress, shown: shown.baseAddress)
                }
                let wanted: UInt8 = spec.kind == .semi ? 1 : 0
                withUnsafeTemporaryAllocation(of: Int32.self, capacity: rows.count) { kept in
                    var count = 0
                    for row in 0..<rows.count where shown[row] == wanted {
                        kept[count] = Int32(truncatingIfNeeded: row)
                        count &+= 1
                    }
                    guard count > 0 else { return }
                    let part =
                        count == rows.count ? rows : rows.gather(UnsafeBufferPointer(rebasing: kept[0..<count]))
                    show(part, hasPartner: spec.kind == .semi, port, emit)
                }
            }
        }
    }

    /// Counts rows of the right side. Emits the table's rows whose keys get their first partner, or lose their last
    /// one.
    private func count(_ rows: Delta, showing table: TableLookup, _ emit: (Delta) -> Void) {
        var crossing: [Int32] = []
        var signs: [Int64] = []
        right.encode(rows)
        right.addCounts(rows) { row, hasPartner in
            crossing.append(row)
            signs.append(hasPartner == (spec.kind == .semi) ? 1 : -1)
        }
        guard !crossing.isEmpty else { return }
        right.encode(crossing.withUnsafeBufferPointer { rows.gather($0) })
        table.match(right.encoded) { pairs in
            let changes = Delta(
                columns: left.types.indices.map { pairs.gather(column: $0) },
                weights: Column.bigints(pairs.batch.map { signs[Int($0)] }), count: pairs.batch.count)
            // A partner that is replaced within the batch changes nothing.
            guard signs.contains(1), signs.contains(-1) else { return emit(changes) }
            Consolidation.consolidate([changes], types: left.types).forEach(emit)
        }
    }

    /// Converts left rows to their stored form, which has the number of each row's partners as a last column.
    func withPartnerCounts(_ all: Delta) -> Delta {
        var rows: Delta = left.withoutNullKeys(all)
        var partners: [Int64] = Array(repeating: 0, count: rows.count)
        left.encode(rows)
        partners.withUnsafeMutableBufferPointer { meet(rows, left, right, 0, $0.baseAddress) { _ in } }
        rows.columns.append(Column.bigints(partners))
        return rows
    }

    private func takeEarly(_ emit: (Delta) -> Void) {
        guard !early.isEmpty, let port: Int = lookup?.port else { return }
        var waiting: [Delta] = exchange(&early, with: [])
        for rows in waiting { take(rows, 1 - port, emit) }
        waiting.removeAll(keepingCapacity: waiting.count <= 32)
        if early.isEmpty { early = waiting }
    }

    override func abandonEpoch() {
        (early, held, heldCounts) = ([], [[], []], [0, 0])
        super.abandonEpoch()
    }

    /// Finds the other side's rows for the keys that `mine` has encoded.
    private func match(_ rows: Delta, _ mine: Arrangement, _ other: Arrangement, _ port: Int, _ body: (Pairs) -> Void) {
        guard let lookup, lookup.port != port else {
            return other.match(rows, of: mine, until: stop) {
                body(Pairs(batch: $0, stored: $1, weights: $2, store: other.rows, columns: nil))
            }
        }
        lookup.match(mine.encoded, body)
    }

    private func settleIfGrowing(_ rows: Delta, _ port: Int, _ emit: (Delta) -> Void) {
        if rows.weights?.withValues(as: Int64.self, { $0.contains { $0 < 0 } }) == true { shrunkPorts |= 1 << port }
        if shrunkPorts & 1 << port == 0 { settle(port == 0 ? right : left, 1 - port, emit) }
    }

    /// Emits the pairs of a batch and, if needed, counts partners on both sides.
    private func meet(
        _ rows: Delta, _ mine: Arrangement, _ other: Arrangement, _ port: Int,
        _ partners: UnsafeMutablePointer<Int64>?, _ emit: (Delta) -> Void
    ) {
        let longest: Int = rows.longestText
        func take(_ all: Pairs) {
            matching(all, rows, port) { pairs in
                if let partners {
                    for index in 0..<pairs.batch.count {
                        partners[Int(pairs.batch[index])] += pairs.weights[index]
                    }
                }
                if other.isTallied { other.tally(pairs.stored) { rows.weight(at: Int(pairs.batch[$0])) } }
                guard spec.kind.isWide else { return }
                emit(pairs.joined(to: rows, port: port, stop))
            }
        }
        match(rows, mine, other, port) { all in
            all.forEachChunk(with: rows, longest: longest) { if stop?.isSet != true { take($0) } }
        }
    }

    /// Passes the pairs for which the condition is true to `body`.
    private func matching(
        _ pairs: Pairs, _ rows: Delta, _ port: Int, _ body: (Pairs) -> Void
    ) {
        guard let condition else { return body(pairs) }
        let width = left.types.count
        // Only the columns that the condition reads are gathered; nothing looks at the others.
        let unread: Column = Column.bigints([])
        let columns: [Column] = Column.list(width + right.types.count, rows: pairs.batch.count) { column in
            guard conditionColumns.contains(column) else { return unread }
            let index: Int = column < width ? column : column - width
            return (column < width) == (port == 0)
                ? rows.columns[index].gather(pairs.batch) : pairs.gather(column: index)
        }
        var failures: [RowError] = []
        let count = pairs.batch.count
        comparedPairs = (comparedPairs ?? 0) + Int64(count)
        let isTrue = condition.evaluate(columns, count: count, errors: &failures)
        if !failures.isEmpty { report(failures, of: pairs.joined(to: rows, port: port, stop)) }
        withUnsafeTemporaryAllocation(of: Int32.self, capacity: 2 * count) { numbers in
            withUnsafeTemporaryAllocation(of: Int64.self, capacity: count) { weights in
                var kept = 0
                isTrue.withValues(as: UInt8.self) { values in
                    for row in 0..<count where values[row] != 0 && !isTrue.isNull(row) {
                        numbers[kept] = pairs.batch[row]
                        numbers[count &+ kept] = pairs.stored[row]
                        weights[kept] = pairs.weights[row]
                        kept &+= 1
                    }
                }
                guard kept > 0 else { return }
                body(
                    Pairs(
                        batch: UnsafeBufferPointer(rebasing: numbers[0..<kept]),
                        stored: UnsafeBufferPointer(rebasing: numbers[count..<count + kept]),
                        weights: UnsafeBufferPointer(rebasing: weights[0..<kept]), store: pairs.store,
                        columns: pairs.columns))
            }
        }
    }

    /// Emits rows of one side alone: those without a partner or, for a semi join, those with one.
    private func show(_ rows: Delta, hasPartner: Bool, _ port: Int, _ emit: (Delta) -> Void) {
        guard rows.count > 0, hasPartner == (spec.kind == .semi) else { return }
        guard spec.kind.isWide else { return emit(rows) }
        emit(rows.padded(with: (port == 0 ? right : left).types, behind: port == 0))
    }

    /// Emits what changes because rows have found or lost partners.
    private func settle(_ mine: Arrangement, _ port: Int, _ emit: (Delta) -> Void) {
        let isSemi = spec.kind == .semi
        mine.settle { rows, partnerAppeared in
            // In a semi join a row that finds a partner appears; in the others it disappears.
            let weights = Column(type: .bigint, count: rows.count) { (out: UnsafeMutableBufferPointer<Int64>) in
                for row in 0..<rows.count {
                    out[row] = partnerAppeared[row] == isSemi ? rows.weight(at: row) : -rows.weight(at: row)
                }
            }
            show(Delta(columns: rows.columns, weights: weights, count: rows.count), hasPartner: isSemi, port, emit)
        }
    }

    override func flush(_ emit: (Delta) -> Void) {
        for port in held.indices { takeHeld(port, emit) }
        takeEarly(emit)
        shrunkPorts = 0
        if left.isTallied { settle(left, 0, emit) }
        if right.isTallied { settle(right, 1, emit) }
        if let constant = spec.constant, !isComplete {
            isComplete = true
            if constant == .right { left = left.renewed() } else { right = right.renewed() }
        }
        // The other side may still have rows, so each side releases its memory separately.
        left = left.renewedIfEmpty()
        right = right.renewedIfEmpty()
    }

    override func beginEpoch(watermarks: [RelationID: Int64]) {
        if let limit = Self.expiryLimit(spec.leftExpiry, watermarks) { left.expire(through: limit) }
        if let limit = Self.expiryLimit(spec.rightExpiry, watermarks) { right.expire(through: limit) }
    }

    override var tables: [StateTable] {
        [left, right].map { side in
            var table = side.table
            if spec.constant == nil {
                table.drop = side.drop(key:)
            } else {
                table.removeKeys = { $0.forEach(side.drop(key:)) }
            }
            return table
        }
    }

    override var stateEntries: Int { left.rows.count + right.rows.count }
    override var stateBytes: Int { left.byteCount + right.byteCount }
}
