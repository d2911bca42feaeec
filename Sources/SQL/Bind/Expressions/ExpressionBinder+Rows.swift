internal import Dataflow

// SQL lets a query use a table's whole row as a value, as in `to_jsonb(t)`, `count(t.*)` or `t IS NULL`. Query plans
// have no row type. So this file recognizes such uses, and rewrites comparisons, NULL tests, counts and conversions to
// JSON in terms of the table's columns, before they are compiled. `RecordValue` handles the remaining cases, in which a
// row is needed as a single value.

/// A table in FROM that is used as a whole row.
struct TableColumns {
    var table: String
    var names: [String]
    /// Whether an outer join may leave out its row.
    var isOptional: Bool
    /// A column that is NULL only if the row is left out.
    var firm: String?
}

extension ExpressionBinder {
    /// The columns of a table with this name, in this query or an outer one.
    func table(_ name: String) -> TableColumns? {
        let own = scope.columns.filter { $0.belongs(to: name) }
        guard !own.isEmpty else { return outer?.table(name) }
        return TableColumns(
            table: name, names: own.filter { !$0.isHidden || $0.isMerged }.sorted { $0.rank < $1.rank }.map(\.name),
            isOptional: own.contains(where: \.isOptional), firm: own.first(where: \.isFirm)?.name)
    }

    /// The table if the expression is its whole row. Otherwise nil.
    func wholeRow(_ syntax: ExpressionSyntax) throws(Failure) -> TableColumns? {
        switch syntax.kind {
        case .star(let qualifier?):
            if let found = table(qualifier) { return found }
            _ = try scope.star(qualifier, at: syntax.location)
            return nil
        case .column(nil, let name):
            guard let found = table(name), whole(name, syntax.location) == nil else { return nil }
            do throws(Failure) {
                // A column with this name takes precedence.
                _ = try named(nil, name, syntax.location)
                return nil
            } catch {
                guard error.code == .undefinedColumn else { throw error }
                return found
            }
        default: return nil
        }
    }

    // MARK: Tests and comparisons

    /// A test of whole rows, rewritten with their columns. nil for other expressions.
    func withoutWholeRows(_ syntax: ExpressionSyntax) throws(Failure) -> ExpressionSyntax? {
        let location = syntax.location
        switch syntax.kind {
        case .isNull(let operand, let negated):
            guard let row = try wholeRow(operand) else { return nil }
            let fields = ExpressionSyntax(kind: .row(Self.fields(row, location)), location: location)
            return ExpressionSyntax(kind: .isNull(fields, negated: negated), location: location)
        case .binary(let symbol, let left, let right) where Self.comparisons.contains(symbol):
            guard let same = try sameRows(left, right, location) else { return nil }
            guard symbol == "=" || symbol == "<>" else { return nil }
            let test = symbol == "=" ? same.test : ExpressionSyntax(kind: .not(same.test), location: location)
            guard let isThere = Self.conjunction(same.isThere.compactMap { $0 }, location) else { return test }
            return Self.choice(isThere, test, otherwise: nil, location)
        case .isDistinct(let left, let right, let negated):
            guard let same = try sameRows(left, right, location) else { return nil }
            var test = ExpressionSyntax(kind: .not(same.test), location: location)
            if let areThere = Self.conjunction(same.isThere.compactMap { $0 }, location) {
                let sides = same.isThere.map { $0 ?? ExpressionSyntax(kind: .boolean(true), location: location) }
                let isOne = ExpressionSyntax(kind: .binary("<>", sides[0], sides[1]), location: location)
                test = Self.choice(areThere, test, otherwise: isOne, location)
            }
            return negated ? ExpressionSyntax(kind: .not(test), location: location) : test
        default: return nil
        }
    }

    private static let comparisons: Set<String> = ["=", "<>", "<", "<=", ">", ">="]

    /// Whether two rows have equal columns, where NULL equals NULL, and whether each of them exists. At least one is a
    /// whole row.
    private func sameRows(_ left: ExpressionSyntax, _ right: ExpressionSyntax, _ location: Int) throws(Failure) -> (
        test: ExpressionSyntax, isThere: [ExpressionSyntax?]
    )? {
        let rows = (try wholeRow(left), try wholeRow(right))
        guard rows.0 != nil || rows.1 != nil else { return nil }
        guard let lefts = Self.fields(left, rows.0), let rights = Self.fields(right, rows.1) else { return nil }
        guard lefts.count == rights.count else {
            throw Failure(.datatypeMismatch, "cannot compare record types with different numbers of columns", at: nil)
        }
        var tests: [ExpressionSyntax] = []
        for (index, pair) in zip(lefts, rights).enumerated() {
            let types = (try bind(pair.0).typeName, try bind(pair.1).typeName)
            guard types.0 == types.1 else {
                throw Failure(
                    .datatypeMismatch,
                    "cannot compare dissimilar column types \(types.0) and \(types.1) at record column \(index + 1)",
                    at: nil)
            }
            tests.append(ExpressionSyntax(kind: .isDistinct(pair.0, pair.1, negated: true), location: location))
        }
        let all = Self.conjunction(tests, location) ?? ExpressionSyntax(kind: .boolean(true), location: location)
        let isThere = [
            try rows.0.flatMap { (row) throws(Failure) in try presence(of: row, location) },
            try rows.1.flatMap { (row) throws(Failure) in try presence(of: row, location) },
        ]
        return (all, isThere)
    }

    static func fields(_ row: TableColumns, _ location: Int) -> [ExpressionSyntax] {
        row.names.map { ExpressionSyntax(kind: .column(qualifier: row.table, name: $0), location: location) }
    }

    static func fields(_ syntax: ExpressionSyntax, _ row: TableColumns?) -> [ExpressionSyntax]? {
        if let row { return fields(row, syntax.location) }
        if case .row(let items) = syntax.kind { return items }
        return nil
    }

    /// Returns a test that is true if an outer join has not left out the row. Returns nil if no join can leave it out.
    func presence(of row: TableColumns, _ location: Int) throws(Failure) -> ExpressionSyntax? {
        guard row.isOptional else { return nil }
        guard let firm = row.firm else {
            throw .unsupported(
                "a whole row (\(row.table)) that an outer join may leave out, none of whose columns is NOT NULL",
                at: location, hint: "Name its columns.")
        }
        let column = ExpressionSyntax(kind: .column(qualifier: row.table, name: firm), location: location)
        return ExpressionSyntax(kind: .isNull(column, negated: true), location: location)
    }

    private static func conjunction(_ tests: [ExpressionSyntax], _ location: Int) -> ExpressionSyntax? {
        tests.count > 1 ? ExpressionSyntax(kind: .and(tests), location: location) : tests.first
    }

    private static func choice(
        _ condition: ExpressionSyntax, _ value: ExpressionSyntax, otherwise: ExpressionSyntax?, _ location: Int
    ) -> ExpressionSyntax {
        ExpressionSyntax(
            kind: .branches(operand: nil, [(condition: condition, value: value)], otherwise: otherwise),
            location: location)
    }

    // MARK: calls

    private static let jsonCalls: Set<String> = [
        "to_jsonb", "jsonb_agg", "jsonb_object_agg", "jsonb_build_array", "jsonb_build_object",
        "to_json", "json_agg", "json_object_agg", "json_build_array", "json_build_object",
    ]

    /// Rewrites a call that counts rows or converts them to JSON, with columns instead of whole rows.
    func withoutWholeRows(_ call: CallSyntax, _ location: Int) throws(Failure) -> CallSyntax {
        var result = call
        if call.name == "count", call.arguments.count == 1 {
            let argument = call.arguments[0]
            let row = try wholeRow(argument)
            guard let fields = Self.fields(argument, row) else { return call }
            let isThere = try row.flatMap { (row) throws(Failure) in try presence(of: row, location) }
            if !call.isDistinct, isThere == nil {
                (result.arguments, result.orderBy, result.isStar) = ([], [], true)
                return result
            }
            let value =
                call.isDistinct
                ? try identity(fields, location) : ExpressionSyntax(kind: .integer(1), location: location)
            result.arguments = [isThere.map { Self.choice($0, value, otherwise: nil, location) } ?? value]
        } else if Self.jsonCalls.contains(call.name) {
            let isText = !call.name.contains("jsonb")
            for index in result.arguments.indices {
                guard let object = try json(result.arguments[index], isText: isText) else { continue }
                result.arguments[index] = object
                if index == 0 { result.isOfRows = true }
            }
        } else if call.name == "row_to_json", call.arguments.count == 1,
            label(of: call.arguments[0]).ownType?.recordFields != nil
        {
            result.name = "to_json"
        } else if call.name == "row_to_json", !call.isOfRows {
            guard let first = call.arguments.first, let object = try json(first, isText: true) else {
                throw Failure(
                    .undefinedFunction,
                    "function \(callSignature(call.name, try bindAll(call.arguments))) does not exist",
                    at: location,
                    hint: "It takes a row: row_to_json(t) of a table or sub-query t, or row_to_json(ROW(a, b)).")
            }
            if call.arguments.count > 1 {
                throw .unsupported(
                    "row_to_json with a second argument", at: location,
                    hint: "jsonb_pretty(to_jsonb(…)) writes each member on a line of its own.")
            }
            (result.name, result.arguments) = ("to_json", [object])
        }
        return result
    }

    /// A value that is equal for rows with equal columns.
    private func identity(_ fields: [ExpressionSyntax], _ location: Int) throws(Failure) -> ExpressionSyntax {
        var items: [ExpressionSyntax] = []
        for field in fields {
            let bound: Bound = try bind(field)
            try bound.ownType?.checkEquality(at: field.location)
            let type = bound.type
            switch type {
            case .interval, .character:
                throw .unsupported(
                    "count(DISTINCT …) of rows with a column of type \(type?.name ?? "")", at: field.location,
                    hint: "Values of this type are equal though their texts differ.")
            case .real, .double:
                // There are two zeros, 0 and −0.
                let zero = ExpressionSyntax(kind: .integer(0), location: location)
                items.append(ExpressionSyntax(kind: .binary("+", field, zero), location: location))
            case .jsonb:
                // A JSON null must not be taken for NULL.
                let isNull = ExpressionSyntax(kind: .isNull(field, negated: true), location: location)
                items.append(
                    Self.choice(isNull, Self.call("jsonb_build_array", [field], location), otherwise: nil, location))
            case .range where type?.hasSeveralEncodings == true:
                // Equal bounds may have different texts.
                let parts = ["lower", "upper", "lower_inc", "upper_inc", "isempty"].map {
                    Self.call($0, [field], location)
                }
                items.append(Self.call("jsonb_build_array", parts, location))
            default: items.append(field)
            }
        }
        return Self.call("to_jsonb", [try chunked("jsonb_build_array", items, location)], location)
    }

    /// A whole row or a row value as an object. nil for other expressions.
    private func json(_ syntax: ExpressionSyntax, isText: Bool) throws(Failure) -> ExpressionSyntax? {
        let location = syntax.location
        let row = try wholeRow(syntax)
        guard let fields = Self.fields(syntax, row) else { return nil }
        var members: [ExpressionSyntax] = []
        for (index, field) in fields.enumerated() {
            let name = row?.names[index] ?? "f\(index + 1)"
            members += [
                ExpressionSyntax(kind: .string(name), location: location), try json(field, isText: isText) ?? field,
            ]
        }
        let object =
            isText
            ? Self.call("row_to_json", members, location) : try chunked("jsonb_build_object", members, location)
        guard let row, let isThere = try presence(of: row, location) else { return object }
        return Self.choice(isThere, object, otherwise: nil, location)
    }

    /// The most arguments of one call. It is even, so that functions of pairs accept it, too.
    private static let argumentsMax = 100

    private func chunked(_ name: String, _ items: [ExpressionSyntax], _ location: Int) throws(Failure)
        -> ExpressionSyntax
    {
        var result = Self.call(name, Array(items.prefix(Self.argumentsMax)), location)
        for first in stride(from: Self.argumentsMax, to: items.count, by: Self.argumentsMax) {
            let next = Self.call(name, Array(items[first..<min(first + Self.argumentsMax, items.count)]), location)
            result = ExpressionSyntax(kind: .binary("||", result, next), location: location)
        }
        return result
    }

    private static func call(_ name: String, _ arguments: [ExpressionSyntax], _ location: Int) -> ExpressionSyntax {
        ExpressionSyntax(kind: .call(CallSyntax(name: name, arguments: arguments, isOfRows: true)), location: location)
    }
}
