internal import Dataflow

/// A part of lowering, the compiler stage that turns a query plan into dataflow operators. It builds a join of two
/// inputs. Rows are spread over worker threads, so it first adds the exchanges or broadcasts that bring matching rows
/// to the same worker. It then finds out when the join can delete the rows that it stores, derives the unique keys and
/// event-time columns of the joined rows, and writes the join's line of EXPLAIN.
extension Lowering {
    /// `isOneRow` says whether each side has at most one row. `isConstant` says whether all its rows come in the first
    /// epoch. `isLeftSmaller` says whether the left side probably has fewer rows.
    func join(
        _ left: Lowered, _ right: Lowered, _ join: Plan.Join, isOneRow: (left: Bool, right: Bool),
        isConstant: (left: Bool, right: Bool), isLeftSmaller: Bool
    ) -> Lowered {
        let isSmall = (isOneRow.left || isConstant.left, isOneRow.right || isConstant.right)
        let (left, right) =
            join.leftKeys.isEmpty
            ? together(left, right, join.kind, isSmall, isLeftSmaller: isLeftSmaller)
            : colocated(left, right, join.leftKeys, join.rightKeys)
        let hasConstants = mode == .maintained && join.kind != .full && isConstant.left != isConstant.right
        let constant: OperatorKind.Join.Side? = hasConstants ? (isConstant.left ? .left : .right) : nil
        let width = left.types.count
        var spec = OperatorKind.Join(
            kind: join.kind, leftKeys: join.leftKeys, rightKeys: join.rightKeys, nullSafe: join.nullSafe,
            condition: join.condition, constant: constant, range: join.range)
        var times: [EventTimeColumn] = []
        for (first, second) in zip(join.leftKeys, join.rightKeys) {
            let own: EventTimeColumn? = left.proof(of: first)
            let other: EventTimeColumn? = right.proof(of: second)
            let isDate: Bool = left.types[first] == .date
            // A row can be deleted once no matching row can come from the other side.
            if let other, spec.leftExpiry == nil {
                spec.leftExpiry = Expiry(column: first, offset: other.offset, sources: other.sources, isDate: isDate)
            }
            if let own, spec.rightExpiry == nil {
                spec.rightExpiry = Expiry(column: second, offset: own.offset, sources: own.sources, isDate: isDate)
            }
            if let own, let other {
                let offset = max(own.offset, other.offset)
                let sources = Set(own.sources + other.sources).sorted()
                times.append(EventTimeColumn(column: first, offset: offset, sources: sources))
                if join.kind.isWide {
                    times.append(EventTimeColumn(column: second + width, offset: offset, sources: sources))
                }
            }
        }
        let limits: (left: Expiry?, right: Expiry?) = IntervalJoin.expiries(join.condition, left, right)
        spec.leftExpiry = spec.leftExpiry ?? limits.left
        spec.rightExpiry = spec.rightExpiry ?? limits.right
        // A side that may be missing has no time.
        let bounded: [EventTimeColumn?] = [
            join.kind == .full ? nil : IntervalJoin.eventTime(of: left, until: limits.left, start: 0),
            join.kind == .inner ? IntervalJoin.eventTime(of: right, until: limits.right, start: width) : nil,
        ]
        for case let time? in bounded where !times.contains(where: { $0.column == time.column }) { times.append(time) }
        // A constant side changes no pair later.
        if constant == .right { times = left.eventTimes }
        if constant == .left, join.kind == .inner {
            times = right.eventTimes.map {
                EventTimeColumn(column: $0.column + width, offset: $0.offset, sources: $0.sources)
            }
        }
        let isWide = join.kind.isWide
        let types = isWide ? left.types + right.types : left.types
        let id = node(
            .join(spec), [left.id, right.id], types,
            joinTitle(left, right, spec, isOneRow: isOneRow.left || isOneRow.right))
        let bounds = isWide ? left.windowBounds.union(right.windowBounds.map { $0 + width }) : left.windowBounds
        return Lowered(
            id: id, types: types, names: isWide ? left.names + right.names : left.names,
            isNullable: nullability(left, right, join.kind), placement: joinPlacement(left, right, join),
            isAppendOnly: left.isAppendOnly && right.isAppendOnly && (join.kind == .inner || join.kind == .semi),
            eventTimes: times, windowBounds: bounds.intersection(times.map(\.column)),
            keys: joinKeys(left, right, join))
    }

    private func nullability(_ left: Lowered, _ right: Lowered, _ kind: OperatorKind.Join.Kind) -> [Bool] {
        switch kind {
        case .semi, .anti: left.isNullable
        case .inner: left.isNullable + right.isNullable
        case .left: left.isNullable + right.types.map { _ in true }
        case .full: (left.types + right.types).map { _ in true }
        }
    }

    /// The keys of the result's rows. If a side is missing, its key is NULL, which is an ordinary key here. A full join
    /// needs the keys of both sides.
    private func joinKeys(_ left: Lowered, _ right: Lowered, _ join: Plan.Join) -> [[Int]] {
        if !join.kind.isWide { return left.keys }
        let width = left.types.count
        var keys: [[Int]] = []
        if join.kind != .full, right.keys.contains(where: { Set($0).isSubset(of: join.rightKeys) }) {
            keys += left.keys
        }
        if join.kind == .inner, left.keys.contains(where: { Set($0).isSubset(of: join.leftKeys) }) {
            keys += right.keys.map { $0.map { $0 + width } }
        }
        guard keys.isEmpty, let first = left.bestKey, let second = right.bestKey else { return keys }
        // A row of each side may be alone, and have only NULLs in its key.
        let mayClash: Bool = first.allSatisfy { left.isNullable[$0] } && second.allSatisfy { right.isNullable[$0] }
        if join.kind != .full || !mayClash { keys = [first + second.map { $0 + width }] }
        return keys
    }

    private func joinPlacement(_ left: Lowered, _ right: Lowered, _ join: Plan.Join) -> Lowered.Placement {
        let width = left.types.count
        if case (.oneWorker, .oneWorker) = (left.placement, right.placement) { return .oneWorker }
        if join.kind == .full { return .anywhere }
        var lists: [[Int]] = []
        if case .keyed(let own) = left.placement { lists += own }
        // Columns of an optional side do not show where a row is, and a broadcast side has no such columns.
        if join.kind == .inner, case .keyed(let own) = right.placement { lists += own.map { $0.map { $0 + width } } }
        return lists.isEmpty ? .anywhere : .keyed(lists)
    }

    /// Brings together both sides of a join without keys. One side is sent to all workers for as long as the view
    /// exists. A side whose rows may be shown without a partner stays where it is.
    private func together(
        _ left: Lowered, _ right: Lowered, _ kind: OperatorKind.Join.Kind, _ isSmall: (left: Bool, right: Bool),
        isLeftSmaller: Bool
    ) -> (left: Lowered, right: Lowered) {
        if left.placement == .oneWorker, right.placement == .oneWorker { return (left, right) }
        if kind != .full, isSmall.right { return (left, broadcast(right)) }
        if kind == .inner, isSmall.left { return (broadcast(left), right) }
        if kind == .inner, isLeftSmaller { return (broadcast(left), right) }
        if left.placement == .oneWorker { return (left, exchange(right, [])) }
        if kind != .full { return (left, broadcast(right)) }
        return (exchange(left, []), right.placement == .oneWorker ? right : exchange(right, []))
    }

    /// Places both sides by corresponding columns, with as few exchanges as possible.
    func colocated(
        _ left: Lowered, _ right: Lowered, _ leftKeys: [Int], _ rightKeys: [Int]
    ) -> (left: Lowered, right: Lowered) {
        if left.placement == .oneWorker, right.placement == .oneWorker { return (left, right) }
        func translate(_ columns: [Int], _ from: [Int], _ to: [Int]) -> [Int]? {
            let found = columns.compactMap { from.firstIndex(of: $0).map { to[$0] } }
            return found.count == columns.count ? found : nil
        }
        var pairs: [(left: [Int], right: [Int])] = []
        if case .keyed(let lists) = left.placement {
            for list in lists { if let other = translate(list, leftKeys, rightKeys) { pairs.append((list, other)) } }
        }
        if case .keyed(let lists) = right.placement {
            for list in lists { if let other = translate(list, rightKeys, leftKeys) { pairs.append((other, list)) } }
        }
        // Windows have few values. If rows were placed only by them, one worker at a time would get all rows.
        if !Set(leftKeys).isSubset(of: left.windowBounds) || !Set(rightKeys).isSubset(of: right.windowBounds) {
            pairs.removeAll {
                Set($0.left).isSubset(of: left.windowBounds) && Set($0.right).isSubset(of: right.windowBounds)
            }
        }
        func isPlaced(_ side: Lowered, _ list: [Int]) -> Bool {
            if case .keyed(let lists) = side.placement { return lists.contains(list) }
            return false
        }
        let best =
            pairs.first { isPlaced(left, $0.left) && isPlaced(right, $0.right) } ?? pairs.first ?? (leftKeys, rightKeys)
        return (
            isPlaced(left, best.left) ? left : exchange(left, best.left),
            isPlaced(right, best.right) ? right : exchange(right, best.right)
        )
    }

    private func joinTitle(_ left: Lowered, _ right: Lowered, _ join: OperatorKind.Join, isOneRow: Bool) -> String {
        let on = zip(join.leftKeys, join.rightKeys).enumerated().map { place, key in
            let sign = join.nullSafe.contains(place) ? "IS NOT DISTINCT FROM" : "="
            return "\(left.names[key.0]) \(sign) \(right.names[key.1])"
        }
        let kind = join.kind == .inner ? "" : join.kind.rawValue + " "
        var title = "\(kind)join on \(on.joined(separator: " AND "))"
        if on.isEmpty {
            // If the work grows with the product of both sides, EXPLAIN says so, unless that was requested.
            let isLoop = join.condition != nil && !isOneRow
            title = kind + (join.range != nil ? "join by range" : isLoop ? "nested loop over all pairs" : "product")
        }
        title = title.prefix(1).uppercased() + title.dropFirst()
        if let condition = join.condition {
            title += " where \(ExpressionText.describe(condition, left.names + right.names))"
        }
        var kept = [
            join.constant == .right ? "not kept" : expiryText(join.leftExpiry, left.names),
            join.constant == .left ? "not kept" : expiryText(join.rightExpiry, right.names),
        ]
        if let (side, table) = lookedUpSide(of: join, left, right) {
            kept[side == .left ? 0 : 1] = "looked up in \(catalog.name(of: table))"
        }
        return "\(title); left \(kept[0]), right \(kept[1])"
    }

    /// The side of a join that keeps no rows, because the join finds them in a table by that table's primary key.
    ///
    /// The workers make this choice when they install the join, in `Worker.bindLookup`. This function repeats their
    /// rule for EXPLAIN, so the two must change together.
    private func lookedUpSide(of join: OperatorKind.Join, _ left: Lowered, _ right: Lowered)
        -> (side: OperatorKind.Join.Side, table: RelationID)?
    {
        guard mode == .maintained, join.constant == nil, join.range == nil, join.nullSafe.isEmpty else { return nil }
        if !join.kind.tracksRight, join.rightExpiry == nil,
            let table: RelationID = keyedTable(behind: right, by: join.rightKeys)
        {
            return (.right, table)
        }
        guard !join.kind.tracksLeft || join.onlyCountsRows(of: right.types), join.leftExpiry == nil else { return nil }
        return keyedTable(behind: left, by: join.leftKeys).map { (side: .left, table: $0) }
    }

    /// The table of which `side` only selects columns, if the side's columns `key` are that table's primary key.
    private func keyedTable(behind side: Lowered, by key: [Int]) -> RelationID? {
        var columns: [Int] = key
        var id: OperatorID = side.id
        while let node: GraphNode = self[id] {
            if case .upsert(let own, _) = node.kind { return !key.isEmpty && columns == own ? node.owner : nil }
            guard case .project(let values) = node.kind else { return nil }
            let chosen: [Int] = values.compactMap(\.columnIndex)
            guard chosen.count == values.count else { return nil }
            columns = columns.map { chosen[$0] }
            id = node.inputs[0]
        }
        return nil
    }
}
