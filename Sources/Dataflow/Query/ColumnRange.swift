// Derives from a query's conditions which values each column can have, so that the query can read by key or by index
// instead of scanning all rows. `RangeFinder` analyses the conditions, and its results are a `ColumnRange` for each
// column and a `RowBound` for each comparison of several columns.

/// The values of one column that a query's conditions allow. NULL is never among them.
package struct ColumnRange: Sendable {
    package struct Bound: Sendable {
        /// The value, as a column with one row.
        package var value: Column
        package var isStrict: Bool
    }

    package var low: Bound?
    package var high: Bound?
    /// The only allowed values, distinct and in ascending order. nil if any value between the bounds is allowed.
    package var values: Column?

    /// Narrows the range by the condition `column symbol value`.
    mutating func add(_ symbol: Substring, _ value: Column) {
        guard !value.isNull(0) else { return add(values: value) }
        if symbol == "=" { return add(values: value) }
        let bound: Bound = Bound(value: value, isStrict: symbol.count == 1)
        if symbol.first == ">" { raise(to: bound) } else { lower(to: bound) }
    }

    /// Narrows the range to a list: the values of `column` that lie within the present range.
    mutating func add(values column: Column) {
        if column.count == 1, contains(column, row: 0) {
            values = column
            low = Bound(value: column, isStrict: false)
            high = low
            return
        }
        var rows: [Int32] = RowPrefilter.all(0..<Int32(column.count)).filter { contains(column, row: Int($0)) }
        rows.sort { RowOrder.compareValues(column, Int($0), column, Int($1)) < 0 }
        rows = rows.indices.filter { $0 == 0 || !RowOrder.equal(column, Int(rows[$0 - 1]), column, Int(rows[$0])) }
            .map { rows[$0] }
        values = rows.withUnsafeBufferPointer { column.gather($0) }
        guard let first: Int32 = rows.first, let last: Int32 = rows.last else { return }
        low = Bound(value: column.row(Int(first)), isStrict: false)
        high = Bound(value: column.row(Int(last)), isStrict: false)
    }

    /// Narrows the range to its intersection with another range.
    mutating func add(_ other: ColumnRange) {
        if let values: Column = other.values { add(values: values) }
        if let bound: Bound = other.low { raise(to: bound) }
        if let bound: Bound = other.high { lower(to: bound) }
    }

    private mutating func raise(to bound: Bound) {
        let order: Int = low.map { RowOrder.compare(bound.value, 0, $0.value, 0) } ?? 1
        if order > 0 || order == 0 && bound.isStrict { low = bound }
    }

    private mutating func lower(to bound: Bound) {
        let order: Int = high.map { RowOrder.compare(bound.value, 0, $0.value, 0) } ?? -1
        if order < 0 || order == 0 && bound.isStrict { high = bound }
    }
}

/// A comparison of several columns at once, as in `(a, b) > (1, 2)`. A later field counts only if the earlier ones are
/// equal.
struct RowBound: Sendable {
    struct ComparedColumn: Sendable {
        var column: Int
        /// Whether the column must be greater than the value. If not, it must be less.
        var isAbove: Bool
        /// A column of one row, which is not NULL.
        var value: Column
    }

    var fields: [ComparedColumn]
    /// Whether a row that equals all values is outside.
    var isStrict: Bool
}

/// Collects what a chain of filters and projections says about the columns of a relation. Pass each step to `filter` or
/// `project`, in order. Rows outside the ranges fail the conditions. Rows inside may fail them too.
struct RangeFinder {
    /// The ranges, by column of the relation.
    private(set) var ranges: [Int: ColumnRange] = [:]
    /// The comparisons of several columns at once, by columns of the relation.
    private(set) var bounds: [RowBound] = []
    /// The full-text searches (`@@`), by the key of the word index that could serve them.
    private(set) var searches: [SortKey: SearchQuery] = [:]
    /// Whether some condition is never true, so that no row passes.
    private(set) var isEmpty: Bool = false
    /// For each column after the projections so far, the relation's column that it copies, or nil if it is computed.
    private(set) var origins: [Int?]
    private let types: [DataType]

    /// The values of the ``Expression/constant(_:type:)``s in the conditions, as columns of one row.
    private let constants: [Column]

    /// - Parameter ranges: what is known before the first condition.
    init(types: [DataType], ranges: [Int: ColumnRange] = [:], constants: [Column] = []) {
        self.types = types
        self.ranges = ranges
        self.constants = constants
        origins = Array(types.indices)
    }

    mutating func project(_ expressions: [Expression]) {
        origins = expressions.map { if case .column(let index, _) = $0 { origins[index] } else { nil } }
    }

    mutating func filter(_ condition: Expression) {
        switch condition {
        case .and(let all): for part in all { filter(part) }
        case .column(let index, .boolean):
            guard let column: Int = origins[index] else { return }
            ranges[column, default: ColumnRange()].add("=", Column.repeating(.boolean(true), type: .boolean, count: 1))
        case .literal(let value, _): if value != .boolean(true) { isEmpty = true }
        case .slot(.outer, let number, _): if constants[number].datum(at: 0) != .boolean(true) { isEmpty = true }
        case .or(let all) where all.contains { $0.constantNumber != nil }:
            // As in `$1 IS NULL OR id > $1`.
            guard !all.compactMap(\.constantNumber).contains(where: { constants[$0].datum(at: 0) == .boolean(true) })
            else { return }
            let open: [Expression] = all.filter { $0.constantNumber == nil }
            filter(open.count > 1 ? .or(open) : open.first ?? .literal(.boolean(false), type: .boolean))
        case .or(let all):
            let parts: [Comparison] = all.compactMap(comparison)
            guard parts.count == all.count, let column: Int = parts.first?.column,
                parts.allSatisfy({ $0.column == column && $0.symbol == "=" })
            else { return filter(rowComparison: all) }
            ranges[column, default: ColumnRange()].add(values: Column.concatenating(parts.map(\.value)))
        case .call(SearchFunctions.prefix + "match(text,text)", let operands, _):
            guard var key = SortKey(wordsOf: operands[0]), let column: Int = origins[key.column],
                case .text(let text)? = constant(operands[1])?.datum(at: 0)
            else { return }
            key.column = column
            do { searches[key] = try SearchQuery(parsing: text.utf8) } catch { return }
        case .call(let key, let operands, _) where key.hasPrefix("= any("):
            guard let column: Int = column(operands[0]), let array: Column = constant(operands[1]),
                let elements: [Datum] = array.datum(at: 0).elements, array.type.element == operands[0].type
            else { return }
            let builder: ColumnBuilder = ColumnBuilder(type: operands[0].type, capacity: elements.count)
            for element in elements { builder.append(element) }
            guard let values: Column = Self.converted(builder.finish(), to: types[column]) else { return }
            ranges[column, default: ColumnRange()].add(values: values)
        default:
            if let found: Comparison = comparison(condition) {
                ranges[found.column, default: ColumnRange()].add(found.symbol, found.value)
            } else {
                filter(inZone: condition)
            }
        }
        if ranges.values.contains(where: { $0.values?.count == 0 }) { isEmpty = true }
    }

    /// Restricts a column of the relation to these values.
    mutating func limit(_ column: Int, to values: Column) {
        ranges[column, default: ColumnRange()].add(values: values)
        if ranges[column]?.values?.count == 0 { isEmpty = true }
    }

    /// Derives a bound from `a > x OR a = x AND b > y`, which is also the form that `(a, b) > (x, y)` is rewritten to.
    private mutating func filter(rowComparison alternatives: [Expression]) {
        guard let bound: RowBound = rowBound(alternatives.map(\.conjuncts)) else { return }
        let first: RowBound.ComparedColumn = bound.fields[0]
        ranges[first.column, default: ColumnRange()].add(first.isAbove ? ">=" : "<=", first.value)
        bounds.append(bound)
    }

    /// Finds a bound that holds for every row that meets any of the alternatives. Each alternative is a list of
    /// conditions.
    private func rowBound(_ alternatives: [[Expression]]) -> RowBound? {
        guard let head: [Expression] = alternatives.first, head.count == 1 else { return nil }
        if alternatives.count == 1, case .or(let inner) = head[0] { return rowBound(inner.map(\.conjuncts)) }
        guard let first: Comparison = comparison(head[0]), first.symbol != "=", !first.value.isNull(0) else {
            return nil
        }
        let field = RowBound.ComparedColumn(
            column: first.column, isAbove: first.symbol.first == ">", value: first.value)
        guard alternatives.count > 1 else { return RowBound(fields: [field], isStrict: first.symbol.count == 1) }
        var rests: [[Expression]] = []
        for var conditions in alternatives.dropFirst() {
            let equality: Int? = conditions.firstIndex { condition in
                guard let own: Comparison = comparison(condition) else { return false }
                return own.symbol == "=" && own.column == first.column && RowOrder.equal(own.value, 0, first.value, 0)
            }
            guard let equality else { return nil }
            conditions.remove(at: equality)
            rests.append(conditions)
        }
        guard first.symbol.count == 1, let next: RowBound = rowBound(rests) else {
            return RowBound(fields: [field], isStrict: false)
        }
        return RowBound(fields: [field] + next.fields, isStrict: next.isStrict)
    }

    /// Handles a comparison of a `timestamp` column with a `timestamptz`, in a session whose zone is not UTC. No zone
    /// differs from UTC by a whole day, so the range is the given time widened by one day.
    private mutating func filter(inZone condition: Expression) {
        guard case .call(let key, let operands, _) = condition, operands.count == 2 else { return }
        for side in 0...1 {
            guard case .call(let cast, let inner, .timestamptz) = operands[side], inner.count == 1,
                case .column(let index, .timestamp) = inner[0], let column: Int = origins[index],
                ZonedFunctions.split(cast)?.key == "\(Cast.functionName(to: .timestamptz))(\(DataType.timestamp.name))",
                let mirrored: Substring = Self.mirrored[key.prefix { $0 != "(" }],
                case .timestamptz(let time)? = constant(operands[1 - side])?.datum(at: 0)
            else { continue }
            let symbol: Substring = side == 1 ? mirrored : key.prefix { $0 != "(" }
            for (bound, days): (Substring, Int64) in [(">=", -1), ("<=", 1)]
            where symbol == "=" || symbol.first == bound.first {
                let (value, overflows): (Int64, Bool) = time.addingReportingOverflow(
                    days * Timestamp.microsecondsPerDay)
                guard !overflows else { continue }
                ranges[column, default: ColumnRange()].add(
                    bound, Column.repeating(.timestamp(value), type: .timestamp, count: 1))
            }
        }
    }

    private typealias Comparison = (column: Int, symbol: Substring, value: Column)

    /// Maps each comparison to the comparison that means the same with swapped operands.
    static let mirrored: [Substring: Substring] = ["=": "=", "<": ">", "<=": ">=", ">": "<", ">=": "<="]

    private func comparison(_ condition: Expression) -> Comparison? {
        guard case .call(let key, let operands, _) = condition, operands.count == 2,
            operands[0].type == operands[1].type
        else { return nil }
        let symbol: Substring = key.prefix { $0 != "(" }
        guard let other: Substring = Self.mirrored[symbol] else { return nil }
        for (side, symbol) in [(0, symbol), (1, other)] {
            if let column: Int = column(operands[side]), let given: Column = constant(operands[1 - side]),
                let value: Column = Self.converted(given, to: types[column])
            {
                return (column, symbol, value)
            }
        }
        return nil
    }

    private static let integers: [DataType] = [.smallint, .integer, .bigint]

    /// Returns the relation's column that an operand reads, directly or through a cast that changes no value.
    private func column(_ operand: Expression) -> Int? {
        if case .column(let index, _) = operand { return origins[index] }
        guard case .call(let key, let operands, let type) = operand, operands.count == 1,
            case .column(let index, let own) = operands[0], key == "\(Cast.functionName(to: type))(\(own.name))"
        else { return nil }
        let widens: Bool = Self.integers.firstIndex(of: own) ?? .max < Self.integers.firstIndex(of: type) ?? -1
        return widens || own == .timestamp && type == .timestamptz ? origins[index] : nil
    }

    /// Converts values to the column's own type, which undoes such a cast. Returns nil if a value does not fit.
    private static func converted(_ values: Column, to type: DataType) -> Column? {
        guard values.type != type else { return values }
        if integers.contains(type), integers.contains(values.type) {
            let fitted: Column = values.integers(as: type)
            return (0..<values.count).allSatisfy { fitted.isNull($0) == values.isNull($0) } ? fitted : nil
        }
        let key: String = "\(Cast.functionName(to: type))(\(values.type.name))"
        return evaluate(.call(key, [.column(0, type: values.type)], type: type), [values], count: values.count)
    }

    /// The value of an expression that is the same for all rows.
    func constant(_ expression: Expression) -> Column? {
        if let number: Int = expression.constantNumber { return constants[number] }
        if case .literal(let value, let type) = expression { return Column.repeating(value, type: type, count: 1) }
        func isConstant(_ part: Expression) -> Bool {
            if case .literal = part { return true }
            return !part.children.isEmpty && part.children.allSatisfy(isConstant)
        }
        return isConstant(expression) && !expression.callsSystem && !expression.isVolatile
            ? Self.evaluate(expression, [], count: 1) : nil
    }

    private static func evaluate(_ expression: Expression, _ columns: [Column], count: Int) -> Column? {
        var errors: [RowError] = []
        let compiled: CompiledExpression
        do throws(GraphError) { compiled = try CompiledExpression(expression) } catch { return nil }
        let value: Column = DecimalScratch.scoped { compiled.evaluate(columns, count: count, errors: &errors) }
        return errors.isEmpty ? value : nil
    }
}

extension Column {
    /// Returns a column that repeats the first row `count` times.
    func repeated(_ count: Int) -> Column {
        guard count != 1 || self.count != 1 else { return self }
        return withUnsafeTemporaryAllocation(of: Int32.self, capacity: count) { zeros in
            zeros.initialize(repeating: 0)
            return gather(UnsafeBufferPointer(zeros))
        }
    }

    /// One row as a column of its own.
    func row(_ row: Int) -> Column {
        withUnsafePointer(to: Int32(row)) { gather(UnsafeBufferPointer(start: $0, count: 1)) }
    }
}
