internal import Dataflow

// When a user replaces a view, an operator of the new version can take over the state of a former operator that gives
// the same rows, which saves computing that state again. This file has the rules, one for each kind of operator, that
// say when two operators give the same rows and how their columns correspond. `OperatorEquivalence` applies the rules
// to the two graphs.

/// For each column of a new operator's rows, the column of a former operator that has the same values. Without their other
/// columns, both operators give the same rows, on the same workers.
struct ColumnMatch: Equatable {
    /// The former column for each new column. nil for a column that the former operator lacks.
    var origins: [Int?]
    /// How many columns the former operator has.
    var formerWidth: Int

    init(_ origins: [Int?], formerWidth: Int) {
        self.origins = origins
        self.formerWidth = formerWidth
    }

    init(identityOf width: Int) { self.init(Array(0..<width), formerWidth: width) }

    /// Whether both operators have the same columns, in the same order.
    var isIdentity: Bool { origins == Array(0..<formerWidth) }

    /// The former column, or a number that no column has.
    func former(_ column: Int) -> Int { origins[column] ?? -1 }

    func former(_ expression: Expression) -> Expression { expression.mappingColumns(former) }

    /// These columns, followed by those of `other`.
    func followed(by other: ColumnMatch) -> ColumnMatch {
        ColumnMatch(
            origins + other.origins.map { $0.map { $0 + formerWidth } }, formerWidth: formerWidth + other.formerWidth)
    }

    /// Returns the match without the last columns of both sides, which must match each other.
    func droppingLast(_ count: Int) -> ColumnMatch {
        ColumnMatch(origins.dropLast(count), formerWidth: formerWidth - count)
    }
}

/// The rule of each kind of operator: when a new operator gives the same rows as a former one, and what it can take of that
/// operator's state.
///
/// No switch in this file has a default, so a new kind of operator does not compile before it has its rule.
extension OperatorKind {
    enum Inheritable {
        /// The operator keeps nothing from one epoch to the next.
        case nothing
        /// All of the former operator's state, if both do the same with the same input columns.
        case wholeState
        /// The last row of each key of a table. These rows can be given other columns.
        case rowsOfTable
    }

    var inheritable: Inheritable {
        switch self {
        case .aggregate, .join, .index, .recursion, .topN, .session, .process, .over, .temporal, .asOf, .gate, .view,
            .sink:
            .wholeState
        case .versions: .rowsOfTable
        // A table's new version brings its own rows.
        case .upsert: .nothing
        case .source, .scan, .values, .filter, .project, .unionAll, .lookup, .paths, .expand, .records, .watermark,
            .exchange, .broadcast, .repeated:
            .nothing
        }
    }

    /// Returns the same operator over other tables, as a part of another relation.
    func moved(toTables table: (RelationID) -> RelationID, of owner: RelationID) -> OperatorKind {
        func move(_ expiry: inout Expiry?) {
            if let sources: [RelationID] = expiry?.sources { expiry?.sources = sources.map(table).sorted() }
        }
        switch self {
        case .view(let view): return .view(View(id: owner, key: view.key))
        case .sink(var sink):
            sink.id = owner
            return .sink(sink)
        case .source(let id): return .source(table: table(id))
        case .records(let id): return .records(table: table(id))
        case .watermark(let ids): return .watermark(tables: ids.map(table).sorted())
        case .aggregate(var aggregate):
            move(&aggregate.expiry)
            move(&aggregate.resultExpiry)
            return .aggregate(aggregate)
        case .join(var join):
            move(&join.leftExpiry)
            move(&join.rightExpiry)
            return .join(join)
        case .lookup(var lookup):
            move(&lookup.join.leftExpiry)
            move(&lookup.join.rightExpiry)
            return .lookup(lookup)
        case .asOf(var join):
            move(&join.leftExpiry)
            move(&join.rightExpiry)
            return .asOf(join)
        case .topN(var topN):
            move(&topN.expiry)
            return .topN(topN)
        case .session(var session):
            move(&session.expiry)
            return .session(session)
        case .over(var over):
            move(&over.expiry)
            move(&over.rowExpiry)
            return .over(over)
        case .recursion(var recursion):
            for (place, node) in recursion.step.enumerated() {
                recursion.step[place].kind = node.kind.moved(toTables: table, of: owner)
                recursion.step[place].owner = owner
            }
            return .recursion(recursion)
        // In a view, only the step of a recursion scans, and it finds its inputs by their places.
        case .scan: return .scan(relation: owner)
        case .values, .filter, .project, .unionAll, .upsert, .index, .paths, .expand, .process, .temporal, .versions,
            .gate, .exchange, .broadcast, .repeated:
            return self
        }
    }

    /// How this operator's rows match those of `former`, if their inputs match as given. nil if that cannot be proved.
    ///
    /// Both must name the same tables. The caller handles equal operators over equal inputs, which always give equal rows.
    func match(_ former: OperatorKind, over inputs: [ColumnMatch]) -> ColumnMatch? {
        guard let input: ColumnMatch = inputs.first else { return nil }
        switch self {
        case .filter(let condition): return former == .filter(input.former(condition)) ? input : nil
        case .project(let values):
            guard case .project(let formerValues) = former else { return nil }
            return Self.match(values.map(input.former), formerValues, mayFail: \.mayFail)
        case .unionAll, .paths:
            guard former == self else { return nil }
            let shared: [Int?] = input.origins.enumerated().map { column, origin in
                inputs.allSatisfy { $0.origins[column] == origin } ? origin : nil
            }
            return ColumnMatch(shared, formerWidth: input.formerWidth)
        case .exchange(let key, _):
            // Rows are combined only in ways that the aggregates behind the exchange cannot notice.
            guard case .exchange(key.map(input.former), _) = former else { return nil }
            return input
        case .broadcast: return former == self ? input : nil
        case .index(let key): return former == .index(key: key.map(input.former)) ? input : nil
        case .view:
            guard case .view = former else { return nil }
            return input
        case .join(let join):
            guard former == .join(join.reading(inputs[0], inputs[1])) else { return nil }
            return join.kind.isWide ? input.followed(by: inputs[1]) : input
        case .lookup(var lookup):
            lookup.join = lookup.join.reading(inputs[0], inputs[1])
            return former == .lookup(lookup) ? input.followed(by: inputs[1]) : nil
        case .aggregate(let aggregate):
            guard case .aggregate(let formerAggregate) = former else { return nil }
            return aggregate.match(formerAggregate, over: input)
        case .expand(var expand):
            guard expand.panes == nil else { return nil }
            for (place, call) in expand.functions.enumerated() {
                expand.functions[place].arguments = call.arguments.map(input.former)
            }
            let added: Int = expand.functions.reduce(expand.hasOrdinality ? 1 : 0) { $0 + $1.types.count }
            return former == .expand(expand) ? input.followed(by: ColumnMatch(identityOf: added)) : nil
        case .temporal(var temporal):
            for (place, bound) in temporal.bounds.enumerated() {
                temporal.bounds[place].column = input.former(bound.column)
            }
            return former == .temporal(temporal) ? input : nil
        case .gate(var gate):
            for (place, moment) in gate.moments.enumerated() {
                gate.moments[place].column = input.former(moment.column)
            }
            return former == .gate(gate) && inputs[1].isIdentity ? input : nil
        case .records: return former == self ? input.followed(by: ColumnMatch(identityOf: 1)) : nil
        case .versions(let versions):
            guard case .versions(let formerVersions) = former, versions.isLike(formerVersions, over: input) else {
                return nil
            }
            return input.droppingLast(1).followed(by: ColumnMatch(identityOf: 2))
        // Where their order leaves ties, all columns of a row decide. So another column could give other rows.
        case .topN, .over, .asOf, .process, .session, .recursion: return nil
        // These have no input, belong to tables, or end a graph. The count of a repeated row is found by its place.
        case .source, .scan, .values, .watermark, .upsert, .sink, .repeated: return nil
        }
    }

    /// Matches the outputs of two operators. An output that only one of them has must not fail, because the row would go with it.
    static func match<Output: Equatable>(_ own: [Output], _ former: [Output], mayFail: (Output) -> Bool) -> ColumnMatch?
    {
        let origins: [Int?] = own.enumerated().map { place, output in
            former.indices.contains(place) && former[place] == output ? place : former.firstIndex(of: output)
        }
        let unmatched: [Output] = own.filter { !former.contains($0) } + former.filter { !own.contains($0) }
        return unmatched.contains(where: mayFail) ? nil : ColumnMatch(origins, formerWidth: former.count)
    }
}

extension Expiry {
    fileprivate func reading(_ input: ColumnMatch) -> Expiry {
        var expiry: Expiry = self
        expiry.column = input.former(column)
        return expiry
    }
}

extension OperatorKind.Join {
    /// The same join over the former columns.
    fileprivate func reading(_ left: ColumnMatch, _ right: ColumnMatch) -> OperatorKind.Join {
        func former(_ pair: Range.Pair) -> Range.Pair {
            Range.Pair(left: left.former(pair.left), right: right.former(pair.right))
        }
        var join: OperatorKind.Join = self
        join.leftKeys = leftKeys.map(left.former)
        join.rightKeys = rightKeys.map(right.former)
        join.condition = condition.map(left.followed(by: right).former)
        join.leftExpiry = leftExpiry?.reading(left)
        join.rightExpiry = rightExpiry?.reading(right)
        join.range = range.map { Range(upper: $0.upper.map(former), lower: $0.lower.map(former)) }
        return join
    }
}

extension OperatorKind.Aggregate {
    /// Both have the same groups, and each may have calls that the other lacks.
    fileprivate func match(_ former: OperatorKind.Aggregate, over input: ColumnMatch) -> ColumnMatch? {
        let own: [AggregateCall] = calls.map { $0.mappingColumns(input.former) }
        // Without groups, only an aggregate with calls has a row for no input.
        guard groupBy.map(input.former) == former.groupBy, apart?.map(input.former) == former.apart,
            expiry?.reading(input) == former.expiry, !groupBy.isEmpty || calls.isEmpty == former.calls.isEmpty,
            let results: ColumnMatch = OperatorKind.match(own, former.calls, mayFail: \.mayFail),
            resultExpiry?.reading(results) == former.resultExpiry
        else { return nil }
        return ColumnMatch(identityOf: groupBy.count).followed(by: results)
    }
}

extension OperatorKind.Versions {
    /// The partition, the offset and the append time follow a table's own columns.
    private static let placeColumns: Int = 3

    fileprivate func isLike(_ former: OperatorKind.Versions, over input: ColumnMatch) -> Bool {
        var moved = OperatorKind.Versions(
            key: key.map(input.former), newestBy: newestBy.map(input.former), time: time, width: former.width)
        moved.datesLoadBack = datesLoadBack
        moved.datesCopiesBack = datesCopiesBack
        if let column: Int = time?.column { moved.time?.column = input.former(column) }
        return moved == former && (0..<Self.placeColumns).allSatisfy { input.former(width + $0) == former.width + $0 }
    }
}
