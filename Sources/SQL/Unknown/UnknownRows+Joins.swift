internal import Dataflow

/// A row of a view is *unknown* if it has failed, as by a division by zero, or if it waits for the answer of an
/// external call. If an order is unknown, so are the rows that a join of orders and customers would have made of it,
/// and ``UnknownRows`` must hold back the later results that depend on those rows.
///
/// This file follows unknown rows through joins. They are described by ``Part``s: sub-plans that yield the unknown rows
/// with those columns that are known. From the parts of a join's inputs, and from the pairs on which the join's
/// condition itself fails or waits, it builds the parts of the join's output.
extension UnknownRows {
    /// Rows of a join's right side that may still match, and how.
    struct Match {
        var part: Part
        var join: Plan.Join
        /// Whether the rows themselves are there, and it is the join's condition that waits or fails.
        var isOfCondition: Bool = false

        init(_ part: Part, _ join: Plan.Join, isOfCondition: Bool = false) {
            self.part = part
            self.join = join
            self.isOfCondition = isOfCondition
            if part.hasFailed { self.join.failedSide = .right }
        }
    }

    func parts(of left: Plan, _ right: Plan, _ join: Plan.Join, _ types: [DataType]) throws(Failure) -> [Part] {
        let width: Int = left.types.count
        let others: [Match] = try matches(of: right, join, width: width)
        var all: [Part] = []
        for part in try parts(of: left) + [failingRows(of: left, right, join)?.part].compactMap(\.self) {
            guard join.kind.isWide else {
                all.append(part)
                continue
            }
            for own in part.resolved(join.leftKeys) { all += try pairs(of: own, right, others, join, types) }
        }
        for match in others { all += try pairs(of: left, match, right, join, types) }
        guard join.kind == .full else { return all }
        let mirrored: Plan.Join = join.mirrored(width: width, right.types.count)
        for match in try matches(of: left, mirrored, width: right.types.count) {
            all.append(try alone(right, match, left, mirrored, types, at: width))
        }
        return all
    }

    /// Returns the joined rows that may come from unknown rows on the left side of an inner or outer join.
    private func pairs(of part: Part, _ right: Plan, _ others: [Match], _ join: Plan.Join, _ types: [DataType])
        throws(Failure) -> [Part]
    {
        let width: Int = part.rows.types.count
        let missing: [Part] = others.filter { !$0.isOfCondition }.map(\.part)
        // A row that has failed may be unknown for long, so it is worth finding its partners among the unknown rows, too.
        let findsPartners: Bool = part.hasFailed ? missing.allSatisfy(\.hasFailed) : others.isEmpty
        if findsPartners, !right.isAnswers,
            let partners: Part = ([Part(try present(right), hasFailed: part.hasFailed)] + missing).merged
        {
            var own: Plan.Join = join.weakened(width: width) {
                $0 < width ? part.known.contains($0) : partners.known.contains($0 - width)
            }
            if part.hasFailed { own.failedSide = .left }
            if !own.leftKeys.isEmpty || part.hasFailed && own.condition != nil {
                // Columns that are not known yet may still refute each of the row's partners.
                let isExact: Bool =
                    others.isEmpty && own.leftKeys == join.leftKeys
                    && own.condition?.conjuncts.count == join.condition?.conjuncts.count
                let kind: OperatorKind.Join.Kind = join.kind == .inner || !isExact ? .inner : .left
                let pairs: Part = Self.pairs(part.rows.joined(kind, partners.rows, own), part, partners)
                return join.kind != .inner && !isExact ? [pairs, part.unmatched(types, at: 0)] : [pairs]
            }
        }
        return part.partnered(
            types, at: 0, keys: zip(join.rightKeys.map { $0 + width }, right.isAnswers ? [] : join.leftKeys),
            mayStayAlone: join.kind != .inner)
    }

    /// Returns the joined rows that may come from the left rows which a match on the right side could meet.
    private func pairs(of left: Plan, _ match: Match, _ right: Plan, _ join: Plan.Join, _ types: [DataType])
        throws(Failure) -> [Part]
    {
        let width: Int = left.types.count
        let part: Part = match.part
        let rows = Part(try present(left), hasFailed: part.hasFailed)
        guard join.kind.isWide else { return [rows.with(rows: rows.rows.joined(.semi, part.rows, match.join))] }
        let meetsAll: Bool = match.join.leftKeys.isEmpty && match.join.condition == nil
        if meetsAll || join.kind == .full && !part.hasFailed && !match.isOfCondition {
            let pairs: [Part] = part.partnered(
                types, at: width, keys: zip(join.leftKeys, join.rightKeys), mayStayAlone: join.kind == .full)
            return join.kind == .inner ? pairs : pairs + [try alone(left, match, right, join, types, at: 0)]
        }
        let pairs: Part = Self.pairs(rows.rows.joined(.inner, part.rows, match.join), rows, part)
        guard join.kind != .inner else { return [pairs] }
        guard part.hasFailed else { return [pairs, try alone(left, match, right, join, types, at: 0)] }
        // The pairs name the rows that may stay alone, so no further join has to keep the left side.
        let ownRows: [Part] = join.kind == .full && !match.isOfCondition ? [part.unmatched(types, at: width)] : []
        return [pairs, pairs.unmatched(types, at: 0, width: width)] + ownRows
    }

    /// The part for the rows of a join between two parts.
    private static func pairs(_ joined: Plan, _ left: Part, _ right: Part) -> Part {
        let width: Int = left.rows.types.count
        var pairs: Part = left.with(rows: joined, knowing: right.known.map { $0 + width })
        pairs.tried.formUnion(right.tried.map { $0 + width })
        pairs.isSingle = left.isSingle && right.isSingle
        return pairs
    }

    /// The rows of an outer join's side that a match could meet and that may stay without a partner, with their NULLs.
    private func alone(
        _ side: Plan, _ match: Match, _ other: Plan, _ join: Plan.Join, _ types: [DataType], at first: Int
    )
        throws(Failure) -> Part
    {
        var rows: Plan = try present(side).joined(.semi, match.part.rows, match.join)
        if !match.part.hasFailed, join.condition?.dependsOnGoodValues != true {
            rows = rows.joined(.anti, try guarded(other), join.weakened(width: side.types.count) { _ in true })
        }
        return Part(rows, hasFailed: match.part.hasFailed).unmatched(types, at: first)
    }

    func matches(of right: Plan, _ join: Plan.Join, width: Int) throws(Failure) -> [Match] {
        let unknown: [Part] = try parts(of: right)
        let read: Set<Int> = join.columnsRead(width: width).right
        let failed: [Part] = unknown.filter(\.hasFailed).flatMap { $0.resolved(join.rightKeys) }
        var all: [Match] = (unknown.waiting + failed.merged { $0.known.intersection(read) }).map { part in
            Match(part, join.weakened(width: width) { $0 < width || part.known.contains($0 - width) })
        }
        guard let condition: Expression = join.condition else { return all }
        if let test: Expression = lack(in: [condition]) {
            var own: Plan.Join = join.weakened(width: width) { _ in true }
            own.condition = test
            all.append(Match(Part(try present(right), hasFailed: false), own, isOfCondition: true))
        }
        guard condition.failsRows else { return all }
        // The pairs in which the condition fails. If values of one side are the cause, the other rows need not be compared.
        var partners: Plan = try present(right)
        if let values: [Expression] = join.failingValues(of: .right, width: width) {
            guard let test: Expression = values.failureTest?.mappingColumns({ $0 - width }) else { return all }
            partners = .filter(partners, test)
        }
        return all + [Match(Part(partners, hasFailed: true), join.failing(width: width), isOfCondition: true)]
    }

    /// The left rows whose own values make the join's condition fail for some partner, and the join that finds them among
    /// the left rows. nil if there can be none, or if ``matches(of:_:width:)`` finds them.
    func failingRows(of left: Plan, _ right: Plan, _ join: Plan.Join) throws(Failure) -> Match? {
        let width: Int = left.types.count
        guard let test: Expression = join.failingValues(of: .left, width: width)?.failureTest else { return nil }
        var own: Plan.Join = join.failing(width: width)
        own.failedSide = .left
        let rows: Plan = Plan.filter(try present(left), test).joined(.semi, try present(right), own)
        let keys: [Int] = join.columnsRead(width: width).left.sorted()
        return Match(
            Part(try standIn(rows), hasFailed: true),
            Plan.Join(kind: .anti, leftKeys: keys, rightKeys: keys, nullSafe: Array(keys.indices)), isOfCondition: true)
    }
}

extension Expression {
    /// The sides of a join whose columns it reads. The left side has `width` columns.
    fileprivate func sidesRead(width: Int) -> Set<OperatorKind.Join.Side> {
        Set(columnsUsed.map { $0 < width ? .left : .right })
    }

    /// The largest parts of a join's condition that read only one side, and can fail. nil if the rest can fail too.
    fileprivate func failingValuesOfOneSide(width: Int) -> [Expression]? {
        guard failsRows else { return [] }
        guard sidesRead(width: width).count == 2 else { return [self] }
        let operands: [Expression] = children.map { $0.failsRows ? .column(0, type: $0.type) : $0 }
        let found: [[Expression]] = children.compactMap { $0.failingValuesOfOneSide(width: width) }
        // Shared values mean nothing outside of the call that names them.
        let isWhole: Bool = found.joined().allSatisfy { $0.slots(.shared).isEmpty }
        return with(children: operands).failsRows || found.count < operands.count || !isWhole
            ? nil : Array(found.joined())
    }
}

extension Plan.Join {
    /// Returns the join with its sides swapped. The left side has `width` columns, and the right side has `count`.
    func mirrored(width: Int, _ count: Int) -> Plan.Join {
        var other: Plan.Join = self
        swap(&other.leftKeys, &other.rightKeys)
        other.condition = condition?.mappingColumns { $0 < width ? $0 + count : $0 - width }
        other.range = nil
        return other
    }

    /// The join whose pairs are those in which this one's condition fails.
    fileprivate func failing(width: Int) -> Plan.Join {
        var own: Plan.Join = weakened(width: width) { _ in true }
        own.condition = Plan.conjunction((own.condition?.conjuncts ?? []) + [condition?.fails].compactMap(\.self))
        own.range = range
        return own
    }

    /// The values of one side that can make the condition fail. nil unless all its failures come from values of single sides.
    fileprivate func failingValues(of side: OperatorKind.Join.Side, width: Int) -> [Expression]? {
        guard kind != .full else { return nil }
        return condition?.failingValuesOfOneSide(width: width)?.filter {
            ($0.sidesRead(width: width) == [.right]) == (side == .right)
        }
    }

    /// Returns the join with only those keys and conditions whose columns are known. A pair for which a condition fails
    /// may match.
    func weakened(width: Int, _ isKnown: (Int) -> Bool) -> Plan.Join {
        let kept: [Int] = leftKeys.indices.filter { isKnown(leftKeys[$0]) && isKnown(width + rightKeys[$0]) }
        let tests: [Expression] = (condition?.conjuncts ?? []).filter {
            $0.waits.isEmpty && $0.columnsUsed.allSatisfy(isKnown)
        }
        return Plan.Join(
            kind: kind, leftKeys: kept.map { leftKeys[$0] }, rightKeys: kept.map { rightKeys[$0] },
            nullSafe: kept.indices.filter { nullSafe.contains(kept[$0]) },
            condition: Plan.conjunction(tests.map(\.mayHold)))
    }
}
