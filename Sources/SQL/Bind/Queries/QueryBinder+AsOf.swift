internal import Dataflow

// Compiles `ASOF JOIN` and `JOIN … FOR SYSTEM_TIME AS OF`, which pair each left row with the right row that is nearest
// in time, such as the price that held when an order was placed. The as-of operator needs equal keys and exactly one
// comparison of times, so this file splits the join condition into those parts and the remaining checks, and builds the
// plan. If the right side is a table with a primary key, the join reads its *versions*: every row that a key has had,
// with the time from which it counts.

extension QueryBinder {
    /// One side, with the values that the join compares as further columns.
    private struct Side {
        var plan: Plan
        /// Where its columns are among those of both sides.
        let own: Range<Int>
        var columns: [Expression]

        init(_ source: Source, from first: Int) {
            plan = QueryBinder.shown(source)
            own = first..<first + source.scope.columns.count
            columns = plan.columns
        }

        func reads(_ value: Expression) -> Bool {
            !value.columnsUsed.isEmpty && value.columnsUsed.allSatisfy(own.contains)
        }

        func moved(_ value: Expression) -> Expression { value.mappingColumns { $0 - own.lowerBound } }

        mutating func column(_ written: Expression) -> Int {
            let value: Expression = moved(written)
            if let known: Int = columns.firstIndex(of: value) { return known }
            columns.append(value)
            return columns.count - 1
        }

        var rows: Plan { columns.count == own.count ? plan : .project(plan, columns) }
    }

    /// A comparison of a left value with a right one.
    private struct Comparison {
        var symbol: String
        var left: Expression
        var right: Expression

        init(_ symbol: String, _ left: Expression, _ right: Expression) {
            (self.symbol, self.left, self.right) = (symbol, left, right)
        }

        init?(_ condition: Expression, _ left: Side, _ right: Side) {
            guard case .call(let key, let values, _) = condition, values.count == 2, values[0].type == values[1].type,
                let mirrored: String = Expression.mirrored[key.functionName]
            else { return nil }
            if left.reads(values[0]), right.reads(values[1]) {
                self.init(key.functionName, values[0], values[1])
            } else if left.reads(values[1]), right.reads(values[0]) {
                self.init(mirrored, values[1], values[0])
            } else {
                return nil
            }
        }

        /// The comparison that says the same as one of a difference of times, such as `a.at - b.at >= INTERVAL '1
        /// hour'`.
        init?(solving condition: Expression, over types: [DataType], _ left: Side, _ right: Side) {
            let bounds: [TimeBound] = TimeBound.all(in: condition)
            guard bounds.count == 1, bounds[0].isExact else { return nil }
            self.init(bounds[0].comparison(over: types, alone: max(bounds[0].earlier, bounds[0].later)), left, right)
        }
    }

    private static let asOfHint: String =
        "Write equalities and one comparison: ON t.symbol = q.symbol AND t.ts >= q.ts."

    func asOf(_ first: Source, _ written: Source, _ syntax: AsOfSyntax) throws(Failure) -> Source {
        let location: Int = syntax.right.location
        guard syntax.kind == .inner || syntax.kind == .left else {
            throw .unsupported("a RIGHT or FULL join as of a time", at: location, hint: "Use JOIN or LEFT JOIN.")
        }
        let isOuter: Bool = syntax.kind == .left
        let keyed: Versions? = syntax.time == nil ? nil : try versions(of: written, at: location)
        let second: Source = keyed?.source ?? written
        let marked: Source = isOuter ? Self.marked(second) : second
        var scope: Scope = try Self.combine(first.scope, marked.scope)
        var (left, right): (Side, Side) = (Side(first, from: 0), Side(marked, from: first.scope.columns.count))
        let (conditions, common) = try self.conditions(syntax, first.scope, marked.scope, scope)
        var (keys, rest): ([Comparison], [Expression]) = ([], [])
        var time: Comparison? = try syntax.time.map { (moment) throws(Failure) in
            guard let keyed, keyed.table.eventTime == nil else {
                return try version(at: moment, first.scope, second.plan, from: right.own.lowerBound, at: location)
            }
            let since: Int = right.own.lowerBound + second.scope.columns.count - 2
            return Comparison(
                ">=", try lookupTime(moment, of: first, in: keyed.table), .column(since, type: .timestamp))
        }
        // The written comparison of the times, if the join searches by another form of it.
        var solved: [Expression] = []
        // In USING, the last column is the time.
        for (place, condition) in conditions.enumerated() {
            guard var found: Comparison = Comparison(condition, left, right) else {
                if time == nil, let own = Comparison(solving: condition, over: scope.columns.map(\.type), left, right) {
                    time = own
                    solved = [condition]
                } else {
                    rest.append(condition)
                }
                continue
            }
            if syntax.time == nil, place == common.count - 1 { found.symbol = ">=" }
            if found.symbol == "=" {
                keys.append(found)
            } else if time == nil {
                time = found
            } else {
                rest.append(condition)
            }
        }
        guard let time, let comparison = OperatorKind.AsOf.Comparison(rawValue: time.symbol) else {
            throw Failure(
                .syntaxError, "ASOF JOIN needs a comparison of the times of both sides", at: location,
                hint: Self.asOfHint)
        }
        if let keyed {
            // Only the primary key identifies the versions that belong together. All other conditions are checked on
            // the version that is found.
            let shift: Int = right.own.lowerBound
            var open: Set<Int> = Set(keyed.key)
            keys = []
            rest = [.column(shift + second.scope.columns.count - 1, type: .boolean)]
            for condition in conditions {
                if let found: Comparison = Comparison(condition, left, right), found.symbol == "=",
                    let column: Int = keyed.keyColumn(right.moved(found.right))
                {
                    keys.append(found)
                    open.remove(column)
                } else if right.reads(condition), let column: Int = keyed.fixedColumn(right.moved(condition)) {
                    right.plan = .filtered(right.plan, [right.moved(condition)])
                    open.remove(column)
                } else {
                    rest.append(condition)
                }
            }
            if let missing: Int = open.min() {
                throw Failure(
                    .invalidColumnReference,
                    "FOR SYSTEM_TIME AS OF needs an equality for column \"\(keyed.names[missing])\" of the primary key",
                    at: location,
                    hint:
                        "Each key has its own versions. Compare the whole key in ON. If the types differ, cast the other value to the key's type."
                )
            }
        } else if syntax.time == nil {
            // Conditions on the right side alone choose the rows among which the nearest is found. All other conditions
            // are checked on that row.
            right.plan = .filtered(right.plan, rest.filter(right.reads).map(right.moved))
            rest.removeAll(where: right.reads)
            guard rest.allSatisfy({ $0.columnsUsed.allSatisfy(left.own.contains) }) else {
                throw .unsupported(
                    "a further condition on both sides of an ASOF JOIN", at: location,
                    hint: "\(Self.asOfHint) WHERE can then check the row that was found.")
            }
        }
        var join = OperatorKind.AsOf(
            leftKeys: keys.map { left.column($0.left) }, rightKeys: keys.map { right.column($0.right) },
            leftTime: left.column(time.left), rightTime: right.column(time.right), comparison: comparison,
            isOuter: isOuter, waits: syntax.time != nil)
        var versions: Plan = right.rows
        if let keyed, keyed.table.eventTime == nil {
            join.isLookup = true
            if followsCommits(at: time.left, of: first, in: keyed.table) {
                join.followsCommits = true
                versions = versions.datingCopiesBack
                join.rightCommit = second.scope.columns.count - 3
            }
        }
        let shown: [Int] = Array(left.own) + right.own.map { $0 - left.own.count + left.columns.count }
        let pairs: Plan = .selecting(.asOf(left.rows, versions, join), shown)
        for column in right.own where isOuter {
            (scope.columns[column].isNullable, scope.columns[column].isOptional) = (true, true)
        }
        let checks: [Expression] = solved + rest
        let plan: Plan = isOuter ? pairs.emptying(right.own, unless: checks) : .filtered(pairs, checks)
        // The two times differ, so a common column is the left one.
        return try merged(plan, scope, common, .left)
    }

    private func conditions(
        _ syntax: AsOfSyntax, _ left: Scope, _ right: Scope, _ scope: Scope
    ) throws(Failure) -> (conditions: [Expression], pairs: [(left: Int, right: Int)]) {
        switch syntax.condition {
        case .cross: return ([], [])
        case .using(let names): return try equalities(names, left, right, scope)
        case .natural: throw .unsupported("a NATURAL join as of a time", at: syntax.right.location, hint: "Use USING.")
        case .on(let written):
            let binder: ExpressionBinder = ExpressionBinder(scope: scope, clause: "JOIN conditions", queries: self)
            let condition: Expression = try binder.condition(written, "JOIN/ON")
            guard condition.subqueries.isEmpty else {
                throw .unsupported("a sub-query in the condition of a join as of a time", at: written.location)
            }
            return (condition.conjuncts.filter { $0.literalValue != .boolean(true) }, [])
        }
    }

    /// Compares the time of FOR SYSTEM_TIME AS OF with the event time of the versions.
    private func version(
        at moment: ExpressionSyntax, _ left: Scope, _ versions: Plan, from shift: Int, at location: Int
    ) throws(Failure) -> Comparison {
        // If the rows have both the start and the end of a time window, this picks the end.
        guard let column: Int = versions.eventTimes.min(by: { $0.offset < $1.offset })?.column else {
            throw Failure(
                .wrongObjectType, "FOR SYSTEM_TIME AS OF needs a table with an event_time or a primary key",
                at: location,
                hint:
                    "Name the table itself, and create it WITH (event_time = '…', lateness = '…') or with a primary key. Or use ASOF JOIN."
            )
        }
        let type: DataType = versions.types[column]
        let bound: Bound = try ExpressionBinder(scope: left, clause: "FOR SYSTEM_TIME AS OF").bind(moment)
        guard let time: Expression = try Coercion.coerce(bound, to: type) else {
            throw Failure(
                .datatypeMismatch,
                "the time of FOR SYSTEM_TIME AS OF must be type \(type.name), not type \(bound.typeName)",
                at: moment.location, hint: "Cast it to the type of the table's event_time.")
        }
        return Comparison(">=", time, .column(shift + column, type: type))
    }
}

extension Plan {
    /// The event times of a relation that filters and projections pass on unchanged.
    fileprivate var eventTimes: [EventTimeColumn] {
        switch self {
        case .leaf(let leaf): leaf.eventTimes.filter { leaf.types[$0.column] != .date }
        case .filter(let input, _), .shared(let input, _): input.eventTimes
        case .project(let input, let values):
            input.eventTimes.compactMap { time in
                values.firstIndex { $0.columnIndex == time.column }.map {
                    EventTimeColumn(column: $0, offset: time.offset, sources: time.sources)
                }
            }
        default: []
        }
    }
}
