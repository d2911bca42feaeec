internal import Dataflow

// Compiles one SELECT into a plan, in SQL's order of evaluation: FROM, WHERE, grouping and HAVING, window functions and
// QUALIFY, set-returning functions (*sets*, such as `unnest`), and DISTINCT. It also resolves the keys of ORDER BY.
// Expressions are first bound (resolved and typed) over the columns of FROM. Each step then adds an operator, and
// rewrites the expressions in terms of that operator's output.

extension QueryBinder {
    /// The parts of one SELECT while it is bound. Its expressions first refer to the rows of FROM, and later to the
    /// results of each step.
    private struct Selection {
        var plan: Plan
        var items: [Expression]
        var having: Expression?
        var windows: [ExpressionBinder.WindowUse]
        /// Functions that return sets, in the list.
        var sets: [OperatorKind.Expand.Call]
        /// Sub-queries that are compared with windows or sets, by number. They are added after these.
        var late: [(number: Int, use: SubqueryUse)] = []

        /// The expressions that are computed before the windows, in the order of ``rewrite(_:)``.
        var expressions: [Expression] {
            items + windows.flatMap(\.expressions) + sets.flatMap(\.arguments) + late.flatMap(\.use.expressions)
        }

        mutating func rewrite(_ rewrite: (Expression) throws(Failure) -> Expression) throws(Failure) {
            for index in items.indices { items[index] = try rewrite(items[index]) }
            for index in windows.indices { windows[index] = try windows[index].rewriting(rewrite) }
            for index in sets.indices {
                for item in sets[index].arguments.indices {
                    sets[index].arguments[item] = try rewrite(sets[index].arguments[item])
                }
            }
            for index in late.indices { late[index].use = try late[index].use.rewriting(rewrite) }
        }

        /// Whether an expression depends on windows or sets.
        func isLate(_ expression: Expression) -> Bool {
            !expression.slots(.window).isEmpty || !expression.slots(.set).isEmpty
                || !expression.slots(.subquery).isDisjoint(with: late.map(\.number))
        }

        /// Finds the late sub-queries, including those inside another one's operands.
        mutating func findLate(_ uses: [SubqueryUse]) {
            for (number, use) in uses.enumerated() where use.operands.contains(where: isLate) {
                late.append((number, use))
            }
        }

        /// Adds the values of the sub-queries to the rows.
        mutating func place(_ placement: SubqueryPlacement) throws(Failure) {
            let (wider, values) = try placement.place(plan, expressions, except: Set(late.map(\.number)))
            plan = wider
            var rest = values[...]
            try rewrite { (_) throws(Failure) in rest.removeFirst() }
        }
    }

    func bind(_ select: SelectSyntax, orderBy: [SortSyntax]) throws(Failure) -> BoundQuery {
        var (plan, scope) = try from(select.from)
        let binder = ExpressionBinder(
            scope: scope, clause: "SELECT", allowsAggregates: true, allowsWindows: true, queries: self)
        binder.namedWindows = select.windows
        binder.allowsSets = true
        var (columns, items) = try list(select.items, scope, binder)
        recorder?.note(select, giving: columns)
        // This comes after the list, as in PostgreSQL. If both have an error, the list's is shown.
        if let condition = select.condition {
            let binder = ExpressionBinder(scope: scope, clause: "WHERE", queries: self)
            let test = try binder.condition(condition, "WHERE")
            plan = try filtered(try guardingLaterals(plan, by: test.conjuncts), test, binder)
        }
        let grouped = try groupKeys(select, &items, columns, scope, binder)
        var sets = select.groupingSets?.map { set in set.map { grouped.places[$0] } }
        if select.areSetsDistinct, let all = sets {
            var seen: Set<Set<Int>> = []
            sets = all.filter { seen.insert(Set($0)).inserted }
        }
        var having: Expression?
        if let syntax = select.having {
            binder.clause = "HAVING"
            (binder.allowsWindows, binder.allowsSets) = (false, false)
            having = try binder.condition(syntax, "HAVING")
            (binder.allowsWindows, binder.allowsSets) = (true, true)
        }
        let isPlainDistinct = select.isDistinct && select.distinctOn == nil
        let sort = try order(orderBy, binder, &items, columns, isDistinct: isPlainDistinct)
        var distinctOn = try select.distinctOn.map { (syntaxes) throws(Failure) in
            try self.distinctOn(syntaxes, binder, &items, columns, sort)
        }
        // The condition of QUALIFY travels as the last item of the list until the windows are computed.
        let qualify: Expression? = try self.qualify(select, binder)
        var selection = Selection(
            plan: plan, items: items + [qualify].compactMap(\.self), having: having, windows: binder.windows,
            sets: binder.sets)
        selection.findLate(binder.subqueries)
        var keys = grouped.keys
        if !keys.slots(.set).isEmpty {
            try expandKeys(&selection, &keys, binder)
        }
        if !select.groupBy.isEmpty || select.groupingSets != nil || !binder.aggregates.isEmpty || having != nil {
            try group(&selection, keys, sets, binder)
        } else {
            if !binder.groupingArguments.isEmpty {
                throw binder.notGrouped(binder.groupingArguments.map(\.expression), [])
            }
            try selection.place(
                SubqueryPlacement(uses: binder.subqueries) { (expression) throws(Failure) in expression })
        }
        if !selection.windows.isEmpty {
            try expandBelow(&selection)
            number(&selection)
        }
        if qualify != nil {
            if !selection.late.isEmpty, selection.sets.isEmpty { try placeLate(&selection, binder) }
            selection.plan = .filter(selection.plan, selection.items.removeLast())
        }
        if let on: [Int] = distinctOn, pickBeforeSets(&selection, on: on, sort) { distinctOn = nil }
        if !selection.sets.isEmpty { expand(&selection) }
        if !selection.late.isEmpty { try placeLate(&selection, binder) }
        selection.plan = .project(selection.plan, selection.items)
        try PlanCheck.check(selection.plan, binder)
        for index in columns.indices { columns[index].isNullable = Self.isNullable(items[index], scope, binder) }
        if sets != nil { for index in columns.indices { columns[index].isNullable = true } }
        if let distinctOn {
            selection.plan = .topN(
                selection.plan, partitionBy: distinctOn, orderBy: sort, limit: 1, emitsRowNumber: false)
        } else if isPlainDistinct {
            for column in columns {
                try Resolution.checkEquality(of: column.type, at: column.location)
                try column.label.modifier?.checkEquality(at: column.location)
            }
            selection.plan = .aggregate(selection.plan, groupBy: Array(items.indices), calls: [])
        }
        return BoundQuery(plan: selection.plan, columns: columns, orderBy: sort, scope: scope)
    }

    /// Binds the condition of QUALIFY, which may also name the items of the select list.
    private func qualify(_ select: SelectSyntax, _ binder: ExpressionBinder) throws(Failure) -> Expression? {
        guard let conditions: [ExpressionSyntax] = select.qualify else { return nil }
        guard conditions.count == 1 else {
            throw Failure(.syntaxError, "QUALIFY takes one condition", at: conditions.last?.location)
        }
        binder.clause = "QUALIFY"
        binder.allowsSets = false
        binder.intercept = { [unowned binder] syntax throws(Failure) in
            guard case .column(nil, let name) = syntax.kind, !binder.scope.columns.contains(where: { $0.name == name }),
                let item: ExpressionSyntax = select.items.first(where: { $0.alias == name })?.expression
            else { return nil }
            let own: ExpressionBinder.Intercept? = binder.intercept.take()
            defer { binder.intercept = own }
            return try binder.bind(item)
        }
        return try binder.condition(conditions[0], "QUALIFY")
    }

    /// Adds the sub-queries whose operands are known now.
    private func placeLate(_ selection: inout Selection, _ binder: ExpressionBinder) throws(Failure) {
        var uses = binder.subqueries
        for (number, use) in exchange(&selection.late, with: []) { uses[number] = use }
        (selection.plan, selection.items) = try SubqueryPlacement(uses: uses) { (expression) throws(Failure) in
            expression
        }.place(selection.plan, selection.items)
    }

    private static func isNullable(_ expression: Expression, _ scope: Scope, _ binder: ExpressionBinder) -> Bool {
        switch expression {
        case .column(let index, _): return scope.columns[index].isNullable
        case .slot(.aggregate, let number, _): return binder.aggregates[number].function != .count
        case .slot(.window, let number, _):
            switch binder.windows[number].function {
            case .rowNumber, .rank, .denseRank, .percentRank, .cumeDist: return false
            case .aggregate(let use): return use.function != .count
            default: return true
            }
        case .slot(.subquery, let number, _):
            switch binder.subqueries[number].kind {
            // A NULL on the left side gives NULL too.
            case .member, .compared: return true
            default: return binder.subqueries[number].isNullable
            }
        case .slot(.set, _, _), .slot(.outer, _, _), .slot(.shared, _, _): return true
        case .literal(let datum, _): return datum.isNull
        case .isNull: return false
        case .and, .or, .not: return expression.children.contains { isNullable($0, scope, binder) }
        case .coalesce: return expression.children.allSatisfy { isNullable($0, scope, binder) }
        case .call, .branches: return true
        }
    }

    // MARK: The select list

    private func list(
        _ syntaxes: [(expression: ExpressionSyntax, alias: String?)], _ scope: Scope, _ binder: ExpressionBinder
    ) throws(Failure) -> (columns: [BoundQuery.Column], items: [Expression]) {
        var columns: [BoundQuery.Column] = []
        var items: [Expression] = []
        for (syntax, alias) in syntaxes {
            let location = syntax.location
            if case .star(let name?) = syntax.kind, !scope.has(name), let outer: TableColumns = binder.table(name) {
                recorder?.note(starAt: location, for: binder.outerColumns(of: name), isQualified: true)
                let own = try list(ExpressionBinder.fields(outer, location).map { ($0, nil) }, scope, binder)
                columns += own.columns
                items += own.items
                continue
            }
            if case .star(let name?) = syntax.kind, !scope.has(name),
                binder.label(ofColumn: name, in: nil).ownType?.recordFields != nil,
                case let row = ExpressionSyntax(kind: .column(qualifier: nil, name: name), location: location),
                let fields = binder.fields(ofRecord: row, try binder.bind(row))
            {
                let own = try list(fields.map { ($0.value, nil) }, scope, binder)
                columns += own.columns
                items += own.items
                continue
            }
            if case .star(let qualifier) = syntax.kind {
                let indexes: [Int] = try scope.star(qualifier, at: location)
                recorder?.note(
                    starAt: location, for: indexes.map { scope.columns[$0] },
                    isQualified: qualifier != nil || Set(scope.columns.map(\.table)).count > 1)
                for index in indexes {
                    let column = scope.columns[index]
                    items.append(binder.reference(index, at: location))
                    columns.append(
                        BoundQuery.Column(
                            name: column.name, type: column.type, isNullable: true, location: location,
                            label: column.label))
                }
                continue
            }
            let bound = try binder.bind(syntax)
            items.append(bound.expression)
            columns.append(
                BoundQuery.Column(
                    name: alias ?? syntax.columnName(binder.subqueryNames).name, type: bound.expression.type,
                    isNullable: true,
                    location: location,
                    isOpen: bound.isUnknown, label: binder.label(of: syntax).fitted(to: bound.expression.type)))
        }
        return (columns, items)
    }

    // MARK: Grouping

    private func groupKeys(
        _ select: SelectSyntax, _ items: inout [Expression], _ columns: [BoundQuery.Column], _ scope: Scope,
        _ list: ExpressionBinder
    ) throws(Failure) -> (keys: [Expression], places: [Int]) {
        let binder = ExpressionBinder(scope: scope, clause: "GROUP BY", queries: self)
        // A sub-query may be one of the select list that GROUP BY refers to.
        binder.subqueries = list.subqueries
        defer { list.subqueries = binder.subqueries }
        var named: [(key: Expression, item: Int?)] = []
        for syntax in select.groupBy {
            var item: Int?
            if let index = try Self.ordinal(syntax, columns.count, "GROUP BY") {
                item = index
            } else if case .column(nil, let name) = syntax.kind,
                !scope.columns.contains(where: { $0.name == name && !$0.isMerged })
            {
                let matches = columns.indices.filter { columns[$0].name == name }
                if Set(matches.map { items[$0] }).count > 1 {
                    throw Failure(.ambiguousColumn, "GROUP BY \"\(name)\" is ambiguous", at: syntax.location)
                }
                item = matches.first
                if item != nil { recorder?.note(outputNamed: name, at: syntax.location) }
            }
            let found: Expression = if let item { items[item] } else { try binder.value(syntax) }
            try Resolution.checkEquality(of: found.type, at: syntax.location)
            let label: TypeLabel = item.map { columns[$0].label } ?? binder.label(of: syntax)
            try label.fitted(to: found.type).modifier?.checkEquality(at: syntax.location)
            let isWindow = !found.slots(.window).isEmpty
            if isWindow || !found.slots(.aggregate).isEmpty {
                let what = isWindow ? "window" : "aggregate"
                throw Failure(
                    what == "window" ? .windowingError : .groupingError,
                    "\(what) functions are not allowed in GROUP BY",
                    at: syntax.location)
            }
            named.append((found, item ?? items.firstIndex(of: found)))
        }
        var keys: [Expression] = []
        // The key of each expression.
        var places: [Int] = []
        for (var found, item) in named {
            // Equal items of the list are different keys, because a grouping set may have only one of them.
            if select.groupingSets != nil, let item,
                named.contains(where: { $0.key == found && $0.item ?? item < item })
            {
                found = .coalesce(
                    [found] + repeatElement(.literal(.null, type: found.type), count: item), type: found.type)
                items[item] = found
            }
            places.append(keys.firstIndex(of: found) ?? keys.count)
            if places.last == keys.count { keys.append(found) }
        }
        return (keys, places)
    }

    /// Adds the aggregation. All later expressions refer to its output.
    private func group(
        _ selection: inout Selection, _ keys: [Expression], _ sets: [[Int]]?, _ binder: ExpressionBinder
    ) throws(Failure) {
        let keys = keys + (sets == nil ? Self.dependents(of: keys, selection, binder) : [])
        var groupings = GroupingSets(sets ?? [Array(keys.indices)])
        var inputs = keys
        func input(_ expression: Expression) -> Int {
            if let index = inputs.firstIndex(of: expression) { return index }
            inputs.append(expression)
            return inputs.count - 1
        }
        let calls = binder.aggregates.map { $0.call(input) }
        // Sub-queries in the arguments belong to the rows, and all others to the groups.
        let onRows = SubqueryPlacement(uses: binder.subqueries) { (expression) throws(Failure) in expression }
        let (rows, arguments) = try onRows.place(selection.plan, inputs)
        try selection.rewrite { (expression) throws(Failure) in
            try grouped(expression, keys, binder, &groupings)
        }
        let having = try selection.having.map { (condition) throws(Failure) in
            try grouped(condition, keys, binder, &groupings)
        }
        // GROUPING may be compared with a sub-query, or be the argument of a function that has one.
        func note(_ part: Expression) {
            if case .call(GroupingSets.functionKey, let arguments, _) = part { _ = groupings.note(arguments, keys) }
            for child in part.children { note(child) }
        }
        for expression in binder.subqueries.flatMap(\.expressions) { note(expression) }
        let known = groupings
        let onGroups = SubqueryPlacement(uses: binder.subqueries) { (expression) throws(Failure) in
            var noted = known
            return try self.grouped(expression, keys, binder, &noted, isInSubquery: true)
        }
        selection.plan = groupings.plan(.project(rows, arguments), keyCount: keys.count, calls)
        if let having { selection.plan = try onGroups.filter(selection.plan, having) }
        try selection.place(onGroups)
    }

    /// Columns that are not grouped but are determined by the keys, because the whole primary key of their table is
    /// among them.
    private static func dependents(of keys: [Expression], _ selection: Selection, _ binder: ExpressionBinder)
        -> [Expression]
    {
        let columns = binder.scope.columns
        let grouped = Set(keys.compactMap(\.columnIndex))
        let determined = Set(
            binder.scope.tables.filter { table in
                let key = columns.indices.filter { columns[$0].table == table && columns[$0].isKey }
                return !key.isEmpty && grouped.isSuperset(of: key)
            })
        guard !determined.isEmpty else { return [] }
        var used = selection.having?.columnsUsed ?? []
        for item in selection.items { used.formUnion(item.columnsUsed) }
        for expression in selection.windows.flatMap(\.expressions) + selection.sets.flatMap(\.arguments)
            + binder.subqueries.flatMap(\.expressions)
        {
            used.formUnion(expression.columnsUsed)
        }
        return used.subtracting(grouped).sorted().compactMap { index in
            guard columns.indices.contains(index), let table = columns[index].table, determined.contains(table) else {
                return nil
            }
            return .column(index, type: columns[index].type)
        }
    }

    /// Rewrites an expression over the rows of FROM for the groups.
    private func grouped(
        _ expression: Expression, _ keys: [Expression], _ binder: ExpressionBinder, _ groupings: inout GroupingSets,
        isInSubquery: Bool = false
    ) throws(Failure) -> Expression {
        var ungrouped: Int?
        var unknown: [Expression]?
        var noted = groupings
        let result = expression.rewriting { part in
            if let key = keys.firstIndex(of: part) { return .column(key, type: part.type) }
            if case .call(GroupingSets.functionKey, let arguments, let type) = part {
                guard let number = noted.note(arguments, keys) else {
                    unknown = arguments
                    return part
                }
                return .column(keys.count + binder.aggregates.count + number, type: type)
            }
            if case .slot(.aggregate, let number, let type) = part { return .column(keys.count + number, type: type) }
            if let column = part.columnIndex { ungrouped = ungrouped ?? column }
            return nil
        }
        groupings = noted
        if let unknown { throw binder.notGrouped(unknown, keys) }
        guard let ungrouped else { return result }
        guard binder.scope.columns.indices.contains(ungrouped) else {
            throw Failure(
                .groupingError, "a set-returning function must appear in the GROUP BY clause as it is in the list")
        }
        let column = binder.scope.columns[ungrouped]
        let name = column.table.map { "\($0).\(column.name)" } ?? column.name
        if isInSubquery {
            throw Failure(
                .groupingError, "subquery uses ungrouped column \"\(name)\" from outer query",
                at: binder.references.first { $0.column == ungrouped }?.location)
        }
        throw Failure(
            .groupingError, "column \"\(name)\" must appear in the GROUP BY clause or be used in an aggregate function",
            at: binder.references.first { $0.column == ungrouped }?.location)
    }

    // MARK: Windows and sets

    /// Adds the window functions. Their input has only the columns that the windows and the select list need. The list
    /// itself is computed afterwards, so that failing rows were already counted. All later expressions refer to the
    /// last window's output.
    private func number(_ selection: inout Selection) {
        var inputs: [Expression] = []
        func input(_ expression: Expression) -> Int {
            if let index = inputs.firstIndex(of: expression) { return index }
            inputs.append(expression)
            return inputs.count - 1
        }
        let behind =
            selection.items + selection.sets.flatMap(\.arguments) + selection.late.flatMap(\.use.expressions)
        let columns = selection.plan.columns
        for item in behind {
            for column in item.columnsUsed.sorted() { _ = input(columns[column]) }
        }
        let groups = Self.alongside(selection.windows)
        let calls = groups.map { group in
            (
                partitionBy: selection.windows[group[0]].partitionBy.map(input),
                orderBy: selection.windows[group[0]].orderBy.map { $0.key(input) },
                calls: group.map { selection.windows[$0].call(input) }
            )
        }
        selection.plan = .project(selection.plan, inputs)
        var results: [Int: Int] = [:]
        var width = inputs.count
        for (group, over) in zip(groups, calls) {
            for window in group {
                results[window] = width
                width += 1
            }
            if over.calls.map(\.function) == [.rowNumber] {
                selection.plan = .rowNumber(
                    selection.plan, partitionBy: over.partitionBy, orderBy: over.orderBy,
                    location: selection.windows[group[0]].location)
            } else {
                selection.plan = .analytic(
                    selection.plan,
                    .over(OperatorKind.Over(partitionBy: over.partitionBy, orderBy: over.orderBy, calls: over.calls)))
            }
        }
        func after(_ expression: Expression) -> Expression {
            expression.rewriting { part in
                if let index = inputs.firstIndex(of: part) { return .column(index, type: part.type) }
                guard case .slot(.window, let number, let type) = part else { return nil }
                return results[number].map { .column($0, type: type) }
            }
        }
        selection.items = selection.items.map(after)
        for index in selection.sets.indices {
            selection.sets[index].arguments = selection.sets[index].arguments.map(after)
        }
        for index in selection.late.indices {
            selection.late[index].use = selection.late[index].use.rewriting(after)
        }
    }

    /// Groups the windows that have the same partition and order. A lone row_number() comes last, so that the optimizer
    /// can find a limit on it in the filter above.
    private static func alongside(_ windows: [ExpressionBinder.WindowUse]) -> [[Int]] {
        var groups: [[Int]] = []
        for (index, window) in windows.enumerated() {
            if let group = groups.firstIndex(where: { windows[$0[0]].isAlongside(window) }) {
                groups[group].append(index)
            } else {
                groups.append([index])
            }
        }
        func isRowNumber(_ group: [Int]) -> Bool { group.count == 1 && windows[group[0]].function == .rowNumber }
        return groups.filter { !isRowNumber($0) } + groups.filter(isRowNumber)
    }

    /// Adds the functions that return sets. As in PostgreSQL, they advance together.
    private func expand(_ selection: inout Selection) {
        let results = expanded(&selection)
        selection.items = selection.items.map(results)
        for index in selection.late.indices {
            selection.late[index].use = selection.late[index].use.rewriting(results)
        }
    }

    /// The plan with the functions' results, and a function that replaces them in an expression. If a set is an
    /// argument of another, the outer one comes after it.
    private func expanded(_ selection: inout Selection) -> (Expression) -> Expression {
        var columns: [Int: Int] = [:]
        let sets = selection.sets
        selection.sets = []
        func results(_ expression: Expression, _ columns: [Int: Int]) -> Expression {
            expression.filling(.set) { set in columns[set].map { .column($0, type: sets[set].types[0]) } }
        }
        while columns.count < sets.count {
            var ready: [OperatorKind.Expand.Call] = []
            let known = columns
            for (index, set) in sets.enumerated() where known[index] == nil {
                guard set.arguments.slots(.set).allSatisfy({ known[$0] != nil }) else { continue }
                var call = set
                call.arguments = set.arguments.map { results($0, known) }
                columns[index] = selection.plan.types.count + ready.count
                ready.append(call)
            }
            selection.plan = .analytic(selection.plan, .expand(OperatorKind.Expand(functions: ready)))
        }
        return { results($0, columns) }
    }

    /// The sets that the expressions use, including those inside other sets.
    private static func sets(in expressions: [Expression], _ sets: [OperatorKind.Expand.Call]) -> Set<Int> {
        let used = expressions.slots(.set)
        return used.reduce(into: used) { $0.formUnion(Self.sets(in: sets[$1].arguments, sets)) }
    }

    /// If a window uses results of functions that return sets, the sets come first.
    private func expandBelow(_ selection: inout Selection) throws(Failure) {
        let used = Self.sets(in: selection.windows.flatMap(\.expressions), selection.sets)
        guard !used.isEmpty else { return }
        let isOverWindow = !selection.sets.flatMap(\.arguments).slots(.window).isEmpty
        guard used.count == selection.sets.count, !isOverWindow else {
            throw .unsupported(
                "a window over some of several functions that return sets", at: selection.windows[0].location,
                hint: "Move the functions into FROM, as LATERAL items.")
        }
        let results = expanded(&selection)
        try selection.rewrite { (expression) throws(Failure) in results(expression) }
    }

    /// If groups use results of functions that return sets, the sets come first.
    private func expandKeys(_ selection: inout Selection, _ keys: inout [Expression], _ binder: ExpressionBinder)
        throws(Failure)
    {
        guard Self.sets(in: keys, selection.sets).count == selection.sets.count else {
            throw .unsupported(
                "a group by some of several functions that return sets",
                at: selection.items.indices.first.flatMap { _ in binder.references.first?.location },
                hint: "Move the functions into FROM, as LATERAL items.")
        }
        let onRows = SubqueryPlacement(uses: binder.subqueries) { (expression) throws(Failure) in expression }
        var rows = Selection(plan: selection.plan, items: [], having: nil, windows: [], sets: selection.sets)
        try rows.place(onRows)
        let results = expanded(&rows)
        (selection.plan, selection.sets) = (rows.plan, [])
        keys = keys.map(results)
        try selection.rewrite { (expression) throws(Failure) in results(expression) }
    }

    // MARK: Sub-queries

    /// The rows that fulfil a condition on the rows themselves.
    func filtered(_ plan: Plan, _ condition: Expression, _ binder: ExpressionBinder) throws(Failure) -> Plan {
        try SubqueryPlacement(uses: binder.subqueries) { (expression) throws(Failure) in expression }.filter(
            plan, condition)
    }

    // MARK: DISTINCT ON

    /// Applies DISTINCT ON before the set-returning functions, as PostgreSQL does if there is an ORDER BY that does not
    /// need their results. Returns whether it did.
    private func pickBeforeSets(_ selection: inout Selection, on: [Int], _ sort: [SortKey]) -> Bool {
        let used: [Int] = Set(on + sort.map(\.column)).sorted()
        let keys: [Expression] = used.map { selection.items[$0] }
        guard !selection.sets.isEmpty, !sort.isEmpty, !keys.contains(where: selection.isLate) else { return false }
        let width: Int = selection.plan.types.count
        func place(_ item: Int) -> Int { width + used.count { $0 < item } }
        selection.plan = .topN(
            .project(selection.plan, selection.plan.columns + keys), partitionBy: on.map(place),
            orderBy: sort.map {
                SortKey(column: place($0.column), descending: $0.descending, nullsFirst: $0.nullsFirst)
            },
            limit: 1, emitsRowNumber: false)
        for (item, key) in zip(used, keys) { selection.items[item] = .column(place(item), type: key.type) }
        return true
    }

    /// The columns of DISTINCT ON. ORDER BY must begin with them. Columns that are not in the list are appended to it.
    private func distinctOn(
        _ syntaxes: [ExpressionSyntax], _ binder: ExpressionBinder, _ items: inout [Expression],
        _ columns: [BoundQuery.Column], _ sort: [SortKey]
    ) throws(Failure) -> [Int] {
        let keys = try order(
            syntaxes.map { SortSyntax(expression: $0, descending: false, nullsFirst: nil) }, binder, &items, columns,
            isDistinct: false, clause: "DISTINCT ON")
        let on = Set(keys.map(\.column))
        guard Set(sort.prefix(on.count).map(\.column)).isSubset(of: on) else {
            throw Failure(
                .invalidColumnReference, "SELECT DISTINCT ON expressions must match initial ORDER BY expressions",
                at: syntaxes.first?.location)
        }
        return on.sorted()
    }

    // MARK: ORDER BY

    /// Sort keys that refer to the list. Columns that are not in the list are appended to it.
    private func order(
        _ syntaxes: [SortSyntax], _ binder: ExpressionBinder, _ items: inout [Expression],
        _ columns: [BoundQuery.Column],
        isDistinct: Bool, clause: String = "ORDER BY"
    ) throws(Failure) -> [SortKey] {
        binder.clause = clause
        var keys: [SortKey] = []
        for syntax in syntaxes {
            var column: Int
            var own: TypeLabel?
            let location = syntax.expression.location
            if let index = try Self.ordinal(syntax.expression, columns.count, clause) {
                column = index
            } else if case .column(nil, let name) = syntax.expression.kind,
                let index = columns.firstIndex(where: { $0.name == name })
            {
                if Set(columns.indices.filter { columns[$0].name == name }.map { items[$0] }).count > 1 {
                    throw Failure(.ambiguousColumn, "\(clause) \"\(name)\" is ambiguous", at: location)
                }
                recorder?.note(outputNamed: name, at: location)
                column = index
            } else {
                let expression = try binder.value(syntax.expression)
                own = binder.label(of: syntax.expression).fitted(to: expression.type)
                if let index = items.firstIndex(of: expression) {
                    column = index
                } else {
                    if isDistinct {
                        throw Failure(
                            .invalidColumnReference,
                            "for SELECT DISTINCT, ORDER BY expressions must appear in select list",
                            at: location)
                    }
                    column = items.count
                    items.append(expression)
                }
            }
            if let rank: Expression = try (own ?? columns[column].label).modifier?.rank(of: items[column]) {
                column = items.firstIndex(of: rank) ?? items.count
                if column == items.count { items.append(rank) }
            }
            try Resolution.checkOrder(of: items[column].type, at: location)
            keys.append(
                SortKey(
                    column: column, descending: syntax.descending, nullsFirst: syntax.nullsFirst ?? syntax.descending))
        }
        return keys
    }
}

extension ExpressionBinder {
    /// The columns of `table.*` for a table of this query or an outer one.
    fileprivate func outerColumns(of table: String) -> [Scope.Column] {
        guard scope.has(table) else { return outer?.binder.outerColumns(of: table) ?? [] }
        return scope.columns.filter { $0.belongs(to: table) && (!$0.isHidden || $0.isMerged) }.sorted {
            $0.rank < $1.rank
        }
    }

    /// A column from `*`.
    func reference(_ index: Int, at location: Int) -> Expression {
        if let values { return values[index] }
        note(index, location)
        return .column(index, type: scope.columns[index].type)
    }
}
