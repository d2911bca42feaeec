internal import Dataflow

/// Turns a parsed SQL expression, such as `price * 2 > '10'`, into the typed `Expression` that a query plan evaluates.
/// This step is called *binding*: names are resolved to the columns in `scope`, operators and functions are chosen, and
/// casts are added, all by PostgreSQL's rules. This file has the entry points, columns, operators, casts, and forms
/// like CASE, IN and BETWEEN. Extensions in other files bind calls, arrays and special types.
///
/// Some parts cannot be computed from one row: aggregates, window functions, functions that return sets, sub-queries,
/// and columns of outer queries. The binder collects each of them and leaves a placeholder, a ``Slot``, which
/// ``QueryBinder`` later replaces with a column.
final class ExpressionBinder {
    let scope: Scope
    /// The clause that is being bound, in the words of PostgreSQL's messages.
    var clause: String
    var allowsAggregates: Bool
    var allowsWindows: Bool
    private(set) var aggregates: [AggregateUse] = []
    /// For each of the ``aggregates``, its first location in the text.
    private(set) var aggregatePlaces: [Int] = []
    private(set) var windows: [WindowUse] = []
    /// The windows of the WINDOW clause.
    var namedWindows: [(name: String, window: WindowSyntax)] = []
    /// Whether functions that return sets are allowed. They are in a SELECT list and its ORDER BY.
    var allowsSets = false
    private(set) var sets: [OperatorKind.Expand.Call] = []
    /// The columns that are used outside aggregates, and where. They are needed for errors about grouping.
    private(set) var references: [(column: Int, location: Int)] = []
    /// The sub-queries found so far, in order.
    var subqueries: [SubqueryUse] = []
    /// The column names of scalar sub-queries, by their locations in the text.
    var subqueryNames: [Int: String] = [:]
    var subqueryLabels: [Int: TypeLabel] = [:]
    /// The ``Bound/ownType`` of results: of operators and array functions by their locations, and of the functions of
    /// full-text search by their names.
    var operatorTypes: [Int: TypeModifier] = [:]
    var searchTypes: [String: TypeModifier] = [:]
    /// The type modifier of the column whose default or new value is being bound.
    var assignedType: TypeModifier?
    var isInAggregate = false
    /// The reason in PostgreSQL's words if functions that return sets are not allowed here.
    var setRefusal: String?
    /// The arguments of GROUPING, and where they are.
    var groupingArguments: [(expression: Expression, location: Int)] = []
    /// If the columns are the parameters of a function, the arguments that stand for them.
    var values: [Expression]?
    /// Whether its expressions may need other rows: those of sub-queries, or of outer queries.
    var readsOtherRows: Bool = true
    typealias Intercept = (ExpressionSyntax) throws(Failure) -> Bound?
    /// Binds the expressions that have another meaning in this clause.
    var intercept: Intercept?
    /// The types of the row values that were bound, by their locations in the text.
    var rowTypes: [Int: TypeModifier] = [:]
    /// The client that a row policy is being bound for, if the expression is part of a policy.
    var reader: Restriction?
    /// Binds sub-queries. nil if none are allowed.
    let queries: QueryBinder?
    /// The query around this one.
    let outer: OuterFrame?
    /// Records which column each name stands for.
    var recorder: ReferenceRecorder?
    /// The indexes of the scope's columns by their names, so that a list of all columns of a wide table binds in linear
    /// time.
    private lazy var indexesByName: [String: [Int]] = Dictionary(grouping: scope.columns.indices) {
        scope.columns[$0].name
    }

    init(
        scope: Scope, clause: String, allowsAggregates: Bool = false, allowsWindows: Bool = false,
        queries: QueryBinder? = nil
    ) {
        self.queries = queries
        outer = queries?.frames.last
        recorder = queries?.recorder
        self.scope = scope
        self.clause = clause
        self.allowsAggregates = allowsAggregates
        self.allowsWindows = allowsWindows
    }

    // MARK: entry points

    /// Binds an expression that must be boolean. `construct` is, for example, `WHERE` or `argument of AND`.
    func condition(_ syntax: ExpressionSyntax, _ construct: String) throws(Failure) -> Expression {
        try boolean(try bind(syntax), construct)
    }

    /// Binds an expression. An unknown literal becomes text.
    func value(_ syntax: ExpressionSyntax) throws(Failure) -> Expression { try bind(syntax).expression }

    func boolean(_ bound: Bound, _ construct: String) throws(Failure) -> Expression {
        guard let value = try Coercion.coerce(bound, to: .boolean) else {
            throw Failure(
                .datatypeMismatch, "argument of \(construct) must be type boolean, not type \(bound.typeName)",
                at: bound.location
            )
        }
        return value
    }

    func bindAll(_ syntaxes: [ExpressionSyntax]) throws(Failure) -> [Bound] {
        var result: [Bound] = []
        result.reserveCapacity(syntaxes.count)
        for syntax in syntaxes { result.append(try bind(syntax)) }
        return result
    }

    func bind(_ syntax: ExpressionSyntax) throws(Failure) -> Bound {
        var bound: Bound = if let own: Bound = try intercept?(syntax) { own } else { try plain(syntax) }
        if let type: DataType = bound.type, (type.element ?? type) == .text || type == VectorFunctions.type,
            bound.ownType == nil
        {
            let label: TypeLabel = label(of: syntax)
            bound.ownType = type == .text && label.ownType == .vectorText ? .vectorText : label.fitted(to: type).ownType
        }
        return try bound.outOfArray
    }

    private func plain(_ syntax: ExpressionSyntax) throws(Failure) -> Bound {
        try DeepStack.checkWanted()
        try Repeats.current?.count(at: syntax.location)
        let location = syntax.location
        switch syntax.kind {
        case .null: return .unknown(nil, at: location)
        case .string(let text): return .unknown(text, at: location)
        case .parameter(let number) where queries?.isInFunction == true:
            do { return try named(FunctionBody.numbered, "$\(number)", location) } catch {
                if error.code == .featureNotSupported { throw error }
                throw Failure(.undefinedParameter, "there is no parameter $\(number)", at: location)
            }
        case .parameter(let number): return try Parameters.bound(number, at: location)
        case .call(let call): return try self.call(call, location)
        case .column(let qualifier, let name): return try column(qualifier, name, location)
        case .cast(let operand, let type): return try cast(operand, type, location)
        case .nullIf(let first, let second): return try nullIf(first, second, location)
        case .field(let base, let name): return try field(base, name, location)
        case .row, .star(_?): return try record(syntax, of: try wholeRow(syntax))
        default: return Bound(expression: ConstantFolding.fold(try typed(syntax)), location: location)
        }
    }

    // MARK: leaves

    func column(_ qualifier: String?, _ name: String, _ location: Int) throws(Failure) -> Bound {
        do throws(Failure) { return try named(qualifier, name, location) } catch {
            guard qualifier == nil, error.code == .undefinedColumn else { throw error }
            if let whole = whole(name, location) { return whole }
            guard let row: TableColumns = table(name) else { throw error }
            return try record(ExpressionSyntax(kind: .star(qualifier: name), location: location), of: row)
        }
    }

    /// Binds the selection of a field, as in `(t).column`.
    private func field(_ base: ExpressionSyntax, _ name: String, _ location: Int) throws(Failure) -> Bound {
        if let row = try wholeRow(base) { return try named(row.table, name, location) }
        if let part = Self.member(name, of: base) { return try bind(part) }
        if let part = RecordCalls.field(name, of: base) ?? numberedField(name, of: base) { return try bind(part) }
        let row: Bound = try bind(base)
        if row.type == .text, let fields: [RecordField] = row.ownType?.recordFields {
            guard let index: Int = fields.firstIndex(where: { $0.name == name }) else {
                throw Failure(
                    .undefinedColumn, "could not identify column \"\(name)\" in record data type", at: location)
            }
            return try RecordValue(row.expression, fields).field(index, at: location)
        }
        throw Failure(
            .wrongObjectType, "column notation .\(name) applied to type \(row.typeName), which is not a composite type",
            at: location)
    }

    /// The only column of a function in FROM, if the alias alone stands for it. nil if neither this query nor an outer
    /// one has that alias.
    func whole(_ alias: String, _ location: Int) -> Bound? {
        guard let index = scope.whole(alias) else { return outer?.whole(alias, location) }
        return Bound(expression: reference(index, at: location), location: location)
    }

    /// The indexes of the scope's columns that have this name.
    func columns(named name: String) -> [Int] {
        // A narrow scope is searched faster than it is indexed.
        guard scope.columns.count > 64 else { return scope.columns.indices.filter { scope.columns[$0].name == name } }
        return indexesByName[name] ?? []
    }

    /// A column with this name, in this query or an outer one.
    func named(_ qualifier: String?, _ name: String, _ location: Int) throws(Failure) -> Bound {
        let index: Int
        do throws(Failure) {
            index = try scope.find(qualifier: qualifier, name: name, among: columns(named: name), at: location)
        } catch {
            if error.code == .undefinedColumn, let own: Bound = try systemColumn(qualifier, name, location) {
                return own
            }
            let isMine =
                [.ambiguousColumn, .insufficientPrivilege].contains(error.code) || qualifier.map(scope.has) ?? false
            guard let outer, !isMine else { throw error }
            let found: Bound
            do throws(Failure) { found = try outer.column(qualifier, name, location) } catch let further {
                throw [.ambiguousColumn, .insufficientPrivilege].contains(further.code) ? further : error
            }
            guard readsOtherRows || found.expression.isConstant else {
                throw .unsupported(
                    "a value of an outer query in \(clause)", at: location, hint: "It must be a constant.")
            }
            return found
        }
        recorder?.note(scope.columns[index], at: location)
        return Bound(expression: reference(index, at: location), location: location)
    }

    static func number(_ text: String, at location: Int) throws(Failure) -> Expression {
        if let value = Int64(text) {
            if let small = Int32(exactly: value) { return .literal(.integer(small), type: .integer) }
            return .literal(.bigint(value), type: .bigint)
        }
        return .literal(try Coercion.parse(text, as: .numeric, at: location), type: .numeric)
    }

    // MARK: operations

    /// Binds the two operands of an operator.
    private func pair(_ left: ExpressionSyntax, _ right: ExpressionSyntax) throws(Failure) -> [Bound] {
        for (own, other) in [(left, right), (right, left)] {
            // Client libraries look up types with `oid = $1`, and some can send only an `oid` as that parameter.
            guard case .parameter(let number) = own.kind, queries?.isInFunction != true, case .column = other.kind,
                let alias: PostgresType = label(of: other).alias, alias.name == "oid", try bind(other).type == .bigint
            else { continue }
            Parameters.current?.deduce(number - 1, as: alias, isArray: false)
        }
        if Self.isBeyondNumeric(left) {
            let second = try bind(right)
            return [try bind(left, beside: second), second]
        }
        let first = try bind(left)
        return [first, try bind(right, beside: first)]
    }

    /// Next to floating point, a number may be one that numeric cannot hold, such as 1e40.
    private func bind(_ syntax: ExpressionSyntax, beside other: Bound) throws(Failure) -> Bound {
        guard other.type == .double || other.type == .real, case .number(let text) = syntax.kind,
            Self.isBeyondNumeric(syntax)
        else { return try bind(syntax) }
        let value = try Coercion.parse(text, as: .double, at: syntax.location)
        return Bound(expression: .literal(value, type: .double), location: syntax.location)
    }

    /// Binds an expression that will become a value of this type. A number for floating point is not read as numeric,
    /// which cannot hold 1e300.
    func bind(_ syntax: ExpressionSyntax, for type: DataType) throws(Failure) -> Bound {
        guard type == .double || type == .real, case .number(let text) = syntax.kind else { return try bind(syntax) }
        // The number is a numeric by its type, and these have no negative zero.
        let isZero: Bool = text.prefix { $0 != "e" && $0 != "E" }.allSatisfy("-0.".contains)
        return .unknown(isZero ? "0" : text, at: syntax.location)
    }

    private static func isBeyondNumeric(_ syntax: ExpressionSyntax) -> Bool {
        guard case .number(let text) = syntax.kind else { return false }
        do throws(Failure) {
            _ = try number(text, at: syntax.location)
            return false
        } catch {
            return true
        }
    }

    private func typed(_ syntax: ExpressionSyntax) throws(Failure) -> Expression {
        if let cast: ExpressionSyntax = withRowIDs(syntax) { return try typed(cast) }
        if let lookup: Expression = try longList(syntax) { return lookup }
        if let plain = try withoutWholeRows(syntax) { return try bind(plain).expression }
        if let fields = try RowValues.rewritten(syntax) {
            return try Repeats.counting { () throws(Failure) in try typed(fields) }
        }
        let location = syntax.location
        switch syntax.kind {
        case .boolean(let value): return .literal(.boolean(value), type: .boolean)
        case .integer(let value): return .literal(.integer(value), type: .integer)
        case .number(let text): return try Self.number(text, at: location)
        case .unary(let symbol, let operand): return try operation(symbol, [try bind(operand)], location)
        case .binary(let symbol, let left, let right):
            let isRow = [left, right].map { if case .row = $0.kind { true } else { false } }
            let operands: [Bound] = try pair(left, right)
            if isRow[0] != isRow[1], symbol != "||", case let other = operands[isRow[0] ? 1 : 0].typeName,
                other != "record"
            {
                throw Failure(
                    .undefinedFunction,
                    "operator does not exist: \(isRow[0] ? "record" : other) \(symbol) \(isRow[0] ? other : "record")",
                    at: location,
                    hint:
                        "No operator matches the given name and argument types. You might need to add explicit type casts."
                )
            }
            return try operation(symbol, try printed(operands, [left, right], for: symbol), location)
        case .and(let operands): return .and(try conditions(operands, "AND"))
        case .or(let operands): return .or(try conditions(operands, "OR"))
        case .not(let operand): return .not(try condition(operand, "NOT"))
        case .isNull(let operand, let negated): return try nullTest(operand, negated: negated)
        case .isTruth(let operand, let truth, let negated): return try truthTest(operand, truth, negated)
        case .isDistinct(let left, let right, let negated):
            let pair = try comparable("=", [try bind(left), try bind(right)], location)
            let type = pair[0].type
            let test = ConstantFolding.fold(
                .call("is_distinct(\(type.name),\(type.name))", pair, type: .boolean))
            return negated ? .not(test) : test
        case .isIn(let operand, let items, let negated): return try membership(operand, items, negated, location)
        case .between(let operand, let low, let high, let negated, let symmetric):
            return try between(operand, low, high, negated, symmetric, location)
        case .branches(let operand, let branches, let otherwise):
            return try withoutSets("CASE") { () throws(Failure) in
                try .sharing(try bindAll([operand].compactMap { $0 }), uses: branches.count) {
                    subject throws(Failure) in
                    try choice(subject.first, branches, otherwise, location)
                }
            }
        case .coalesce(let operands):
            let values = try withoutSets("COALESCE") { () throws(Failure) in try bindAll(operands) }
            let (unified, type) = try Coercion.unify(values, in: "COALESCE")
            return .coalesce(unified, type: type)
        case .extreme(let isGreatest, let operands): return try extreme(isGreatest, operands, location)
        case .array(let elements): return try array(elements, element: nil, location)
        case .element(let base, let subscripts):
            // The characters of a `name` count from 0.
            if case .column = base.kind, case .index(let place)? = subscripts.first,
                label(of: base).alias?.name == "name", case let name = try value(base), name.type == .text
            {
                return try .formula("substr(a, b + 1, 1)", name, try value(place))
            }
            return try element(base, subscripts, location)
        case .arrayQuantified(let symbol, let left, let right, let isAll):
            return try quantified(symbol, left, right, isAll: isAll, location)
        case .subquery(let query): return try scalarSubquery(query, location)
        case .subqueryColumn(let query, let column, let count):
            return try scalarSubquery(query, location, column: column, of: count)
        case .arrayOf(let query): return try arraySubquery(query, location)
        case .collated(let operand):
            let bound = try bind(operand)
            guard bound.isUnknown || bound.type == .text || bound.type == .character else {
                throw Failure(.datatypeMismatch, "collations are not supported by type \(bound.typeName)", at: location)
            }
            return bound.expression
        case .exists(let query): return try existsSubquery(query, location)
        case .quantified(let operand, let symbol, let isAll, let query):
            return try quantifiedSubquery(operand, symbol, isAll: isAll, query, location)

        case .grouping(let operands):
            return try grouping(operands, location)
        case .assigned(let value, let column): return try assigned(value, to: column)
        case .input(let index): return reference(index, at: location)
        case .ofOneRow(let value, let clause): return try ofOneRow(value, in: clause)
        case .defaultValue: throw Failure(.syntaxError, "DEFAULT is not allowed in this context", at: location)

        case .star: throw Failure(.syntaxError, "\"*\" is not allowed here", at: location)
        case .null, .string, .parameter, .call, .column, .cast, .nullIf, .field, .row:
            preconditionFailure("bound by bind(_:)")
        }
    }

    private func conditions(_ operands: [ExpressionSyntax], _ word: String) throws(Failure) -> [Expression] {
        var result: [Expression] = []
        for operand in operands {
            let bound = try condition(operand, word)
            // A flat list is faster to evaluate.
            switch (bound, word) {
            case (.and(let inner), "AND"), (.or(let inner), "OR"): result += inner
            default: result.append(bound)
            }
        }
        return result
    }

    private func truthTest(_ operand: ExpressionSyntax, _ truth: Bool?, _ negated: Bool) throws(Failure) -> Expression {
        let word = truth.map { $0 ? "TRUE" : "FALSE" } ?? "UNKNOWN"
        let value = try condition(operand, "IS \(negated ? "NOT " : "")\(word)")
        let test: Expression =
            switch truth {
            case true: .coalesce([value, .literal(.boolean(false), type: .boolean)], type: .boolean)
            case false: .coalesce([.not(value), .literal(.boolean(false), type: .boolean)], type: .boolean)
            case nil: .isNull(value)
            }
        let folded = ConstantFolding.foldAll(test)
        return negated ? .not(folded) : folded
    }

    private func membership(
        _ operand: ExpressionSyntax, _ items: [ExpressionSyntax], _ negated: Bool, _ location: Int
    ) throws(Failure) -> Expression {
        try .sharing([try bind(operand)], uses: items.count) { subject throws(Failure) in
            var tests: [Expression] = []
            for item in items {
                tests.append(
                    ConstantFolding.fold(try operation(negated ? "<>" : "=", subject + [try bind(item)], location)))
            }
            if tests.count == 1 { return tests[0] }
            return negated ? .and(tests) : .or(tests)
        }
    }

    private func between(
        _ operand: ExpressionSyntax, _ low: ExpressionSyntax, _ high: ExpressionSyntax, _ negated: Bool,
        _ symmetric: Bool,
        _ location: Int
    ) throws(Failure) -> Expression {
        func inside(_ value: Bound, _ low: Bound, _ high: Bound) throws(Failure) -> Expression {
            let first = ConstantFolding.fold(try operation(negated ? "<" : ">=", [value, low], location))
            let second = ConstantFolding.fold(try operation(negated ? ">" : "<=", [value, high], location))
            return ConstantFolding.fold(negated ? .or([first, second]) : .and([first, second]))
        }
        guard symmetric else {
            return try .sharing([try bind(operand)], uses: 2) { value throws(Failure) in
                try inside(value[0], try bind(low), try bind(high))
            }
        }
        return try .sharing(try bindAll([operand, low, high]), uses: 4) { all throws(Failure) in
            let both: [Expression] = [try inside(all[0], all[1], all[2]), try inside(all[0], all[2], all[1])]
            return negated ? .and(both) : .or(both)
        }
    }

    private func choice(
        _ subject: Bound?, _ branches: [(condition: ExpressionSyntax, value: ExpressionSyntax)],
        _ otherwise: ExpressionSyntax?, _ location: Int
    ) throws(Failure) -> Expression {
        var conditions: [Expression] = []
        // PostgreSQL considers the type of ELSE first.
        var results: [Bound] = [
            try otherwise.map { (syntax) throws(Failure) in try bind(syntax) } ?? .unknown(nil, at: location)
        ]
        for branch in branches {
            if let subject {
                let test = try operation("=", [subject, try bind(branch.condition)], branch.condition.location)
                conditions.append(ConstantFolding.fold(test))
            } else {
                conditions.append(try condition(branch.condition, "CASE/WHEN"))
            }
            results.append(try bind(branch.value))
        }
        let (values, type) = try Coercion.unify(results, in: "CASE")
        return .branches(
            zip(conditions, values.dropFirst()).map { Expression.Branch(condition: $0, value: $1) },
            otherwise: values[0],
            type: type)
    }

    /// GREATEST and LEAST ignore NULLs. The result is the first operand that no other one beats.
    private func extreme(_ isGreatest: Bool, _ operands: [ExpressionSyntax], _ location: Int) throws(Failure)
        -> Expression
    {
        let given: [Bound] = try bindAll(operands).map { operand throws(Failure) in try operand.forExtremes() }
        let word: String = isGreatest ? "GREATEST" : "LEAST"
        let (unified, common) = try Coercion.unify(given, in: word)
        let own: TypeModifier? = try Bound(
            expression: unified[0], location: location, ownType: Coercion.ownType(of: given)
        ).rankedType(in: word)
        let values: [Expression] = try unified.map { value throws(Failure) in try own?.rank(of: value) ?? value }
        let type: DataType = own == nil ? common : values[0].type
        try Resolution.checkOrder(of: type, at: nil)
        let isLong: Bool = values.count > Self.rivalsMax
        /// Finds the winner. Each operand is compared with all others, so a long list is split into halves, and its
        /// operands are shared instead of copied.
        func best(_ part: ArraySlice<Expression>) throws(Failure) -> Expression {
            if part.count == 1 { return part[part.startIndex] }
            let middle: Int = part.startIndex + part.count / 2
            let rivals: [Expression] =
                !isLong || part.count <= 4 ? Array(part) : [try best(part[..<middle]), try best(part[middle...])]
            return try .sharing(
                rivals.map { Bound(expression: $0, location: location) }, uses: isLong ? 100 : 2 * rivals.count
            ) {
                Self.first(isGreatest, among: $0.map(\.expression), type)
            }
        }
        let winner: Expression = try best(values[...])
        return own?.value(ofRank: winner) ?? winner
    }

    private static let rivalsMax: Int = 16

    static func first(_ isGreatest: Bool, among values: [Expression], _ type: DataType) -> Expression {
        var branches: [Expression.Branch] = []
        for (index, value) in values.enumerated().dropLast() {
            var tests: [Expression] = [.not(.isNull(value))]
            for other in values.dropFirst(index + 1) {
                let wins = Expression.call(
                    "\(isGreatest ? ">=" : "<=")(\(type.name),\(type.name))", [value, other], type: .boolean)
                tests.append(.or([.isNull(other), wins]))
            }
            branches.append(Expression.Branch(condition: .and(tests), value: value))
        }
        return ConstantFolding.foldAll(.branches(branches, otherwise: values[values.count - 1], type: type))
    }

    private func nullIf(_ first: ExpressionSyntax, _ second: ExpressionSyntax, _ location: Int) throws(Failure) -> Bound
    {
        let value: Expression = try .sharing([try bind(first)], uses: 2) { left throws(Failure) in
            try nullIf(left[0], equals: try bind(second), location)
        }
        return Bound(expression: value, location: location)
    }

    private func nullIf(_ left: Bound, equals right: Bound, _ location: Int) throws(Failure) -> Expression {
        let equal = try operation("=", [left, right], location)
        // The result has the type that PostgreSQL's `=` takes on its left. If PostgreSQL would cast the operands, that
        // is the type after the cast.
        var value = left.expression
        if case .call(_, let operands, _) = equal, operands.count == 2, !Self.haveOperators(left.type, right.type) {
            value = operands[0]
        }
        let branch = Expression.Branch(condition: ConstantFolding.fold(equal), value: .literal(.null, type: value.type))
        return ConstantFolding.fold(.branches([branch], otherwise: value, type: value.type))
    }

    /// Whether PostgreSQL can compare the types without a cast.
    private static func haveOperators(_ left: DataType?, _ right: DataType?) -> Bool {
        guard let left, let right else { return false }
        let families: [Set<DataType>] = [
            [.smallint, .integer, .bigint], [.real, .double], [.date, .timestamp, .timestamptz],
        ]
        return families.contains { $0.contains(left) && $0.contains(right) }
    }

    // MARK: casts

    private func cast(_ operand: ExpressionSyntax, _ syntax: TypeSyntax, _ location: Int) throws(Failure) -> Bound {
        if let own: Bound = try systemCast(operand, syntax, location) { return own }
        let target = try resolve(syntax)
        var bound: Bound
        if case .array(let elements) = operand.kind, let element = target.type.element {
            bound = Bound(
                expression: try array(elements, element: element, modifier: target.modifier, operand.location),
                location: operand.location)
        } else {
            bound = try bind(operand, for: target.type)
            // An array that becomes one text is printed, and its elements are not cast.
            if bound.type?.element == nil || target.type.element != nil {
                bound = bound.leavingAddress(for: target.modifier)
            }
            if (target.type.element ?? target.type) == .text { bound = try printed(bound, label(of: operand)) }
        }
        guard let value = try Coercion.coerce(bound, to: target.type, .explicit, modifier: target.modifier) else {
            throw Failure(.cannotCoerce, "cannot cast type \(bound.typeName) to \(target.type.name)", at: location)
        }
        return Bound(
            expression: Coercion.applying(target.modifier, to: value, isExplicit: true), location: location)
    }

    // MARK: operators

    /// The operands converted to the types of the chosen operator.
    private func comparable(_ symbol: String, _ operands: [Bound], _ location: Int) throws(Failure) -> [Expression] {
        try operation(symbol, operands, location).children
    }

    func operation(_ symbol: String, _ given: [Bound], _ location: Int) throws(Failure) -> Expression {
        try UpstreamType.check(operator: symbol, given, at: location)
        let own: [Bound] = try withOwnElements(try given.withElements(for: symbol), for: symbol, at: location)
        if let found: Bound = try Self.ofOwnTypes(symbol, own, location) {
            operatorTypes[location] = found.ownType
            return found.expression
        }
        if symbol == "||", own.contains(where: { $0.type?.element != nil }) {
            operatorTypes[location] = Coercion.ownType(of: own)
        }
        var operands = try compared(own, by: symbol, at: location)
        if symbol == "+", operands.count == 1, let type = operands[0].type, type.isNumeric {
            return operands[0].expression
        }
        if symbol == "||" { operands = try textOperands(operands) }
        let candidates = FunctionRegistry.candidates(named: symbol, for: operands.map(\.type))
        switch Resolution.choose(candidates, operands.map(\.type), isOperator: true) {
        case .found(let function):
            try checkPath(symbol, operands)
            return .zoned(function.key, try arguments(operands, function), type: function.result)
        case .ambiguous:
            throw Failure(
                .ambiguousFunction, "operator is not unique: \(signature(symbol, operands))", at: location,
                hint: "Could not choose a best candidate operator. You might need to add explicit type casts.")
        case .none:
            throw Failure(
                .undefinedFunction, "operator does not exist: \(signature(symbol, operands))", at: location,
                hint:
                    "No operator matches the given name and argument types. You might need to add explicit type casts.")
        }
    }

    private func signature(_ symbol: String, _ operands: [Bound]) -> String {
        operands.count == 1
            ? "\(symbol) \(operands[0].typeName)" : "\(operands[0].typeName) \(symbol) \(operands[1].typeName)"
    }

    /// If one operand of `||` is a text, the other may have any type.
    private func textOperands(_ operands: [Bound]) throws(Failure) -> [Bound] {
        let isText = { (operand: Bound) in operand.isUnknown || operand.type == .text || operand.type == .character }
        guard operands.contains(where: isText) else { return operands }
        // Types with their own `||` operator read an untyped literal as their own type.
        let isOther = { (type: DataType) in type.element != nil || type == .jsonb || type == .bytea }
        if operands.contains(where: { $0.type.map(isOther) ?? false }),
            operands.contains(where: { $0.isUnknown || $0.type?.element != nil })
        {
            return operands
        }
        var result: [Bound] = []
        for operand in operands {
            if let type = operand.type, type != .text, let text = try Coercion.coerce(operand, to: .text, .explicit) {
                result.append(Bound(expression: text, location: operand.location))
            } else {
                result.append(operand.leavingAddress(for: nil))
            }
        }
        return result
    }

    func arguments(_ operands: [Bound], _ function: ScalarFunction) throws(Failure) -> [Expression] {
        var result: [Expression] = []
        for (operand, type) in zip(operands, function.arguments) {
            guard let value = try Coercion.coerce(operand, to: type) else {
                throw Failure(
                    .datatypeMismatch, "\(operand.typeName) cannot be used as \(type.name)", at: operand.location)
            }
            result.append(value)
        }
        return result
    }

    // MARK: what the call binder adds

    func note(_ column: Int, _ location: Int) {
        if !isInAggregate { references.append((column, location)) }
    }

    /// Forgets the columns that were noted after the first `count`.
    func forget(since count: Int) { references.removeSubrange(count...) }

    func add(_ aggregate: AggregateUse, at location: Int) -> Expression {
        let index = aggregates.firstIndex(of: aggregate) ?? aggregates.count
        if index == aggregates.count {
            aggregates.append(aggregate)
            aggregatePlaces.append(location)
        }
        return .slot(.aggregate, index, type: aggregate.type)
    }

    func add(_ set: OperatorKind.Expand.Call) -> Expression {
        let index = sets.firstIndex(of: set) ?? sets.count
        if index == sets.count { sets.append(set) }
        return .slot(.set, index, type: set.types[0])
    }

    func add(_ window: WindowUse) -> Expression {
        let index = windows.firstIndex(of: window) ?? windows.count
        if index == windows.count { windows.append(window) }
        return .slot(.window, index, type: window.type)
    }
}
