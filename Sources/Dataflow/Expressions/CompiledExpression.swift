// Evaluates SQL expressions on batches of rows, a column at a time. A stored plan (a *graph* of operators) names each
// function only by a text, its *key*. So a `CompiledExpression` first looks the functions up, and throws a `GraphError`
// if this build lacks one.

/// Why a graph cannot run: it names something that this build does not have, or it contradicts itself.
package struct GraphError: Error, Equatable, CustomStringConvertible {
    package var message: String

    package init(_ message: String) { self.message = message }

    package var description: String { message }
}

/// An expression whose functions were looked up, ready to evaluate batches.
///
/// A sub-expression that occurs several times is evaluated once per batch. It is not thread-safe, because it keeps
/// literals as columns and remembers results of costly functions. So each operator needs its own.
package final class CompiledExpression {
    package let type: DataType
    /// The column, if the expression is just a column.
    package let columnIndex: Int?
    private let root: Node
    /// The results of shared sub-expressions for the present batch.
    private var shared: [(result: Column, errors: [RowError])?]

    /// The values that the enclosing ``Expression/sharingKey`` calls have computed for their bodies to refer to. The
    /// last value has the number 0.
    private var values: [(result: Column, errors: [RowError])] = []

    /// A plug-in may trap, so it is called only for rows that get as far as its place in a CASE, AND, OR or COALESCE.
    private let callsPlugins: Bool
    /// While an operand that calls a plug-in is evaluated, the rows that reach that operand. nil stands for all rows.
    private var reached: Validity?
    /// Empty arrays, one for each depth of calls.
    private var spareArguments: [[Column]] = []

    private indirect enum Node {
        case column(Int)
        case literal(LiteralColumn)
        case call(ScalarFunction, [Node], KnownResults?)
        case and([Node])
        case or([Node])
        case not(Node)
        case isNull(Node)
        case branches([(condition: Node, value: Node)], otherwise: Node, type: DataType)
        case coalesce([Node], type: DataType)
        /// Is NULL in rows where the operand fails.
        case attempt(Node)
        /// A sub-expression with this number that also occurs elsewhere.
        case shared(Int, Node)
        case sharing([Node], body: Node)
        case value(Int)
        /// Whether the row of these operands is in the list.
        case member([Node], ValueList)
    }

    /// A literal repeated as a column. The longest column so far is cached, and shorter columns are prefixes of it.
    private final class LiteralColumn {
        let datum: Datum
        let type: DataType
        var longest: Column?

        init(_ datum: Datum, _ type: DataType) {
            self.datum = datum
            self.type = type
        }

        func column(count: Int) -> Column {
            if let longest, longest.count >= count { return longest.prefix(count) }
            let column = Column.repeating(datum, type: type, count: count)
            longest = column
            return column
        }
    }

    /// Looks up the functions. An unknown key is an error.
    package init(_ expression: Expression) throws(GraphError) {
        type = expression.type
        columnIndex = if case .column(let index, _) = expression { index } else { nil }
        callsPlugins = !expression.pluginKeys.isEmpty
        var compiler = Compiler(expression)
        root = try compiler.compile(expression)
        shared = Array(repeating: nil, count: compiler.sharedCount)
    }

    private struct Compiler {
        private var occurrences: [Expression: Int] = [:]
        /// The numbers of sub-expressions that occur several times and do some work.
        private var numbers: [Expression: Int] = [:]
        private(set) var sharedCount: Int = 0
        /// How many shared values can be named here.
        private var valueCount: Int = 0

        init(_ root: Expression) { count(root) }

        private mutating func count(_ expression: Expression) {
            switch expression {
            case .column, .slot, .literal: return
            case .call(Expression.sharingKey, let operands, _):
                guard isFirst(expression) else { return }
                for operand in operands.dropLast() { count(operand) }
            case .call(_, let operands, _), .and(let operands), .or(let operands), .coalesce(let operands, _):
                guard isFirst(expression) else { return }
                for operand in operands { count(operand) }
            case .not(let operand), .isNull(let operand):
                guard isFirst(expression) else { return }
                count(operand)
            case .branches(let branches, let otherwise, _):
                guard isFirst(expression) else { return }
                for branch in branches {
                    count(branch.condition)
                    count(branch.value)
                }
                count(otherwise)
            }
        }

        private mutating func isFirst(_ expression: Expression) -> Bool {
            occurrences[expression, default: 0] += 1
            return occurrences[expression] == 1
        }

        private mutating func list(_ operands: [Expression]) throws(GraphError) -> [Node] {
            var nodes: [Node] = []
            for operand in operands { nodes.append(try compile(operand)) }
            return nodes
        }

        mutating func compile(_ expression: Expression) throws(GraphError) -> Node {
            let node = try compileAlone(expression)
            guard occurrences[expression, default: 0] > 1 else { return node }
            let number = numbers[expression] ?? sharedCount
            if numbers.updateValue(number, forKey: expression) == nil { sharedCount += 1 }
            return .shared(number, node)
        }

        /// `x = ANY (array)` or `x <> ALL (array)` with a literal array. nil for other calls.
        private mutating func valueLookup(_ key: String, _ operands: [Expression]) throws(GraphError) -> Node? {
            let isNegated: Bool = key.hasPrefix("<> all(")
            guard isNegated || key.hasPrefix("= any("), operands[0].type == operands[1].type.element,
                let values: [Datum] = operands[1].literalElements
            else { return nil }
            let lookup: Node = .member([try compile(operands[0])], ValueList([(values, operands[0].type)]))
            return isNegated ? .not(lookup) : lookup
        }

        /// See ``Expression/listKey``.
        private mutating func rowLookup(_ operands: [Expression]) throws(GraphError) -> Node {
            let subjects: [Expression] = Array(operands[..<(operands.count / 2)])
            var fields: [(values: [Datum], type: DataType)] = []
            for (subject, array) in zip(subjects, operands[subjects.count...]) {
                // The SQL compiler has folded each array that it could evaluate. So an array that is no literal fails,
                // and every row fails with it.
                guard let values: [Datum] = array.literalElements else { return .isNull(try compile(array)) }
                fields.append((values, subject.type))
            }
            return .member(try list(subjects), ValueList(fields))
        }

        private mutating func compileAlone(_ expression: Expression) throws(GraphError) -> Node {
            switch expression {
            case .column(let index, _): return .column(index)
            case .slot(.shared, let number, _) where (0..<valueCount).contains(number): return .value(number)
            case .slot(let slot, _, _): throw GraphError("the graph has a \(slot) that the SQL compiler left open")
            case .literal(let datum, let type): return .literal(LiteralColumn(datum, type))
            case .call(Expression.attemptKey, let arguments, _): return .attempt(try compile(arguments[0]))
            case .call(Expression.sharingKey, let operands, _) where !operands.isEmpty:
                let values: [Node] = try list(operands.dropLast())
                let body: Expression = operands[operands.count - 1]
                // Inside the body, the same slot number names another value. So no sub-expression is shared with the
                // outside.
                var inner = Compiler(body)
                inner.sharedCount = sharedCount
                inner.valueCount = valueCount + values.count
                defer { sharedCount = inner.sharedCount }
                return .sharing(values, body: try inner.compile(body))
            case .call(Expression.listKey, let operands, _): return try rowLookup(operands)
            case .call(let key, let arguments, _):
                if let lookup: Node = try valueLookup(key, arguments) { return lookup }
                guard let function = FunctionRegistry.function(key: key) else {
                    throw GraphError("the graph calls \(key), which this build does not have")
                }
                return .call(function, try list(arguments), KnownResults(function, arguments))
            case .and(let operands): return .and(try list(operands))
            case .or(let operands): return .or(try list(operands))
            case .not(let operand): return .not(try compile(operand))
            case .isNull(let operand): return .isNull(try compile(operand))
            case .coalesce(let operands, let type): return .coalesce(try list(operands), type: type)
            case .branches(let branches, let otherwise, let type):
                var compiled: [(condition: Node, value: Node)] = []
                for branch in branches { compiled.append((try compile(branch.condition), try compile(branch.value))) }
                return .branches(compiled, otherwise: try compile(otherwise), type: type)
            }
        }
    }

    /// Evaluates a batch. `columns` and the result have `count` rows. Rows with an error are NULL, and are reported
    /// once each.
    package func evaluate(_ columns: [Column], count: Int, errors: inout [RowError]) -> Column {
        if let columnIndex { return columns[columnIndex] }
        var found: [RowError] = []
        let result = evaluate(root, columns, count, &found)
        for number in shared.indices { shared[number] = nil }
        guard !found.isEmpty else { return result }
        var first: [Int: RowError] = [:]
        for error in found where first[error.row] == nil { first[error.row] = error }
        errors.append(contentsOf: first.values.sorted { $0.row < $1.row })
        return result.masked(by: Validity(count: count) { first[$0] == nil })
    }

    private func evaluate(_ node: Node, _ columns: [Column], _ count: Int, _ errors: inout [RowError]) -> Column {
        switch node {
        case .column(let index): return columns[index]
        case .literal(let literal): return literal.column(count: count)
        case .call(let function, let operands, let known):
            var arguments: [Column] = spareArguments.popLast() ?? []
            defer {
                arguments.removeAll(keepingCapacity: true)
                spareArguments.append(arguments)
            }
            for operand in operands { arguments.append(evaluate(operand, columns, count, &errors)) }
            let before = errors.count
            var validity: Validity? = reached
            if function.isStrict {
                for argument in arguments { validity = Validity.and(validity, argument.validity) }
            }
            let made: Column
            if let known {
                made = known.evaluate(arguments, count, validity, &errors)
            } else {
                made = function.kernel(arguments, count, validity, &errors)
            }
            let result = made.masked(by: validity)
            return result.masked(without: errors[before...])
        case .member(let operands, let list):
            return list.contains(operands.map { evaluate($0, columns, count, &errors) }, count: count)
        case .not(let operand): return BooleanKernels.not(evaluate(operand, columns, count, &errors), count)
        case .isNull(let operand): return BooleanKernels.isNull(evaluate(operand, columns, count, &errors), count)
        case .and(let operands): return logical(operands, columns, count, &errors, deciding: 0)
        case .or(let operands): return logical(operands, columns, count, &errors, deciding: 1)
        case .branches(let branches, let otherwise, let type):
            return choose(branches, otherwise, type, columns, count, &errors)
        case .coalesce(let operands, let type): return coalesce(operands, type, columns, count, &errors)
        case .attempt(let operand):
            var found: [RowError] = []
            return evaluate(operand, columns, count, &found).masked(without: found[...])
        case .sharing(let operands, let body): return sharing(operands, in: body, columns, count, &errors)
        case .value(let number):
            errors += values[values.count - 1 - number].errors
            return values[values.count - 1 - number].result
        case .shared(let number, let node):
            if let known = shared[number] {
                errors.append(contentsOf: known.errors)
                return known.result
            }
            var found: [RowError] = []
            let result = evaluate(node, columns, count, &found)
            if reached == nil { shared[number] = (result, found) }
            errors.append(contentsOf: found)
            return result
        }
    }

    private func sharing(
        _ operands: [Node], in body: Node, _ columns: [Column], _ count: Int, _ errors: inout [RowError]
    )
        -> Column
    {
        let own: [(result: Column, errors: [RowError])] = operands.map { operand in
            var found: [RowError] = []
            let result: Column = evaluate(operand, columns, count, &found)
            return (result, found)
        }
        values += own.reversed()
        defer { values.removeLast(own.count) }
        var found: [RowError] = []
        let result: Column = evaluate(body, columns, count, &found)
        // A value's error comes once for each use, so it would double at each level.
        var rows: Set<Int> = []
        errors += found.filter { rows.insert($0.row).inserted }
        return result
    }

    /// Evaluates an operand whose value counts only in some rows.
    private func evaluate(
        _ node: Node, _ columns: [Column], _ count: Int, _ errors: inout [RowError], where counts: (Int) -> Bool
    ) -> Column {
        guard callsPlugins else { return evaluate(node, columns, count, &errors) }
        let before: Validity? = reached
        reached = Validity.and(before, Validity(count: count, counts))
        defer { reached = before }
        return evaluate(node, columns, count, &errors)
    }

    /// AND (`deciding` is 0) and OR (1). An operand with this value decides the row. If earlier operands have decided a
    /// row, its later errors do not count.
    private func logical(
        _ operands: [Node], _ columns: [Column], _ count: Int, _ errors: inout [RowError], deciding: UInt8
    ) -> Column {
        var result = evaluate(operands[0], columns, count, &errors)
        for operand in operands.dropFirst() {
            var operandErrors: [RowError] = []
            let left = result
            let other = left.withValues(as: UInt8.self) { values in
                evaluate(operand, columns, count, &operandErrors) { left.isNull($0) || values[$0] != deciding }
            }
            for error in operandErrors
            where left.isNull(error.row) || left.withValues(as: UInt8.self, { $0[error.row] }) != deciding {
                errors.append(error)
            }
            result = deciding == 0 ? BooleanKernels.and(left, other, count) : BooleanKernels.or(left, other, count)
        }
        return result
    }

    private func choose(
        _ branches: [(condition: Node, value: Node)], _ otherwise: Node, _ type: DataType, _ columns: [Column],
        _ count: Int,
        _ errors: inout [RowError]
    ) -> Column {
        pick(count, otherwise: branches.count) { choice, values in
            // A row whose condition has failed takes no branch.
            let open = Int32(branches.count)
            let failed: Int32 = -1
            for (number, branch) in branches.enumerated() {
                var found: [RowError] = []
                let condition = evaluate(branch.condition, columns, count, &found) { choice[$0] == open }
                for error in found where choice[error.row] == open {
                    errors.append(error)
                    choice[error.row] = failed
                }
                condition.withValues(as: UInt8.self) { isTrue in
                    for row in 0..<count where choice[row] == open && isTrue[row] != 0 && !condition.isNull(row) {
                        choice[row] = Int32(number)
                    }
                }
                values.append(evaluate(branch.value, columns, count, &errors, chosenAs: Int32(number), by: choice))
            }
            values.append(evaluate(otherwise, columns, count, &errors, chosenAs: open, by: choice))
            for row in 0..<count where choice[row] == failed { choice[row] = open }
        }
    }

    /// The value of a branch. Only the rows that take it can fail.
    private func evaluate(
        _ node: Node, _ columns: [Column], _ count: Int, _ errors: inout [RowError], chosenAs number: Int32,
        by choice: UnsafeMutableBufferPointer<Int32>
    ) -> Column {
        var found: [RowError] = []
        let value: Column = evaluate(node, columns, count, &found) { choice[$0] == number }
        for error in found where choice[error.row] == number { errors.append(error) }
        return value
    }

    private func coalesce(
        _ operands: [Node], _ type: DataType, _ columns: [Column], _ count: Int, _ errors: inout [RowError]
    ) -> Column {
        pick(count, otherwise: -1) { choice, values in
            for (number, operand) in operands.enumerated() {
                var found: [RowError] = []
                let value = evaluate(operand, columns, count, &found) { choice[$0] < 0 }
                for error in found where choice[error.row] < 0 {
                    errors.append(error)
                    choice[error.row] = Int32(number)
                }
                for row in 0..<count where choice[row] < 0 && !value.isNull(row) { choice[row] = Int32(number) }
                values.append(value)
            }
            for row in 0..<count where choice[row] < 0 { choice[row] = 0 }
        }
    }

    /// `choose` lists values, and says which of them each row takes. All rows begin with `otherwise`.
    private func pick(
        _ count: Int, otherwise: Int,
        _ choose: (_ choice: UnsafeMutableBufferPointer<Int32>, _ values: inout [Column]) -> Void
    ) -> Column {
        var values: [Column] = spareArguments.popLast() ?? []
        defer {
            values.removeAll(keepingCapacity: true)
            spareArguments.append(values)
        }
        return withUnsafeTemporaryAllocation(of: Int32.self, capacity: count) { choice in
            choice.initialize(repeating: Int32(otherwise))
            choose(choice, &values)
            return Column.choosing(values, UnsafeBufferPointer(choice))
        }
    }
}

extension Column {
    /// Returns the column with NULL in the rows where a kernel failed, because the kernel may have left invalid values
    /// there.
    fileprivate func masked(without failures: ArraySlice<RowError>) -> Column {
        guard !failures.isEmpty else { return self }
        let failed = Set(failures.map(\.row))
        return masked(by: Validity(count: count) { !failed.contains($0) })
    }
}
