/// Lets a join with inequalities, such as `a.x BETWEEN b.low AND b.high`, find partners without comparing all pairs. It
/// derives from the condition a span of numbers (``RangeKeys``) for each row of one side. Two rows can only match if
/// their spans overlap, and ``SpanIndex`` searches for such rows.
struct JoinSpans {
    struct Span: BitwiseCopyable {
        var low: Int64
        var high: Int64
    }

    /// The expressions for the two ends of a row's span. Each is nil if the condition has no such limit.
    private let low: CompiledExpression?
    private let high: CompiledExpression?
    /// The columns that `low` and `high` read.
    let columns: [Int]
    /// Whether a NULL leaves the span unlimited, because the rest of the condition may fail for such a row.
    private let isNullOpen: Bool
    /// Whether the plan asks for an index of all rows. Otherwise only large keys that are searched often get one.
    let isPlanned: Bool
    /// Whether only the number of partners counts, and one inequality decides it.
    let isBoundary: Bool

    /// An inequality between a value of the left row and one of the right row.
    private typealias Limit = (left: Expression, right: Expression)

    /// Derives the spans of both sides from the join's condition. Returns nil if no inequality compares the sides.
    static func sides(of join: OperatorKind.Join, left: [DataType], right: [DataType]) throws(GraphError)
        -> (left: JoinSpans, right: JoinSpans)?
    {
        // In the upper limit, the left value is the smaller one.
        var (upper, lower): (Limit?, Limit?)
        var rest: [Expression] = []
        if let range: OperatorKind.Join.Range = join.range {
            func limit(_ pair: OperatorKind.Join.Range.Pair) -> Limit {
                (.column(pair.left, type: left[pair.left]), .column(pair.right, type: right[pair.right]))
            }
            (upper, lower) = (range.upper.map(limit), range.lower.map(limit))
        } else {
            // A false condition hides only the errors of the conditions after it. An inequality is used only if the
            // other conditions before it cannot fail, so the pairs that a search skips would have had no errors.
            for condition in join.condition?.conjuncts ?? [] {
                let found: (limit: Limit, isUpper: Bool)? =
                    rest.allSatisfy(\.onlyCompares) ? inequality(condition, width: left.count) : nil
                if let found, found.isUpper, upper == nil {
                    upper = found.limit
                } else if let found, !found.isUpper, lower == nil {
                    lower = found.limit
                } else {
                    rest.append(condition)
                }
            }
        }
        guard upper != nil || lower != nil else { return nil }
        let isBoundary: Bool = join.range == nil && !join.kind.isWide && rest.isEmpty && (upper == nil || lower == nil)
        /// `start` is where the side's columns begin in a pair.
        func side(_ low: Expression?, _ high: Expression?, from start: Int, isBoundary: Bool) throws(GraphError)
            -> JoinSpans
        {
            let limits: [Expression] = [low, high].compactMap(\.self)
            let columns: Set<Int> = limits.reduce(into: []) { $0.formUnion($1.columns) }
            let mayFailBesideNull: Bool =
                !limits.allSatisfy(\.isNullOnlyByColumns)
                || columns.contains { column in !rest.allSatisfy { $0.cannotFail(whereNull: column + start) } }
            return JoinSpans(
                low: try low.map(CompiledExpression.init), high: try high.map(CompiledExpression.init),
                columns: columns.sorted(), isNullOpen: !rest.allSatisfy(\.onlyCompares) && mayFailBesideNull,
                isPlanned: join.range != nil, isBoundary: isBoundary)
        }
        return (
            try side(upper?.left, lower?.left, from: 0, isBoundary: false),
            try side(lower?.right, upper?.right, from: left.count, isBoundary: isBoundary)
        )
    }

    private static func inequality(_ condition: Expression, width: Int) -> (limit: Limit, isUpper: Bool)? {
        guard case .call(let key, let operands, _) = condition, operands.count == 2,
            operands[0].type == operands[1].type, OperatorKind.Join.Range.serves(operands[0].type),
            ["<", "<=", ">", ">="].contains(key.functionName), isRepeatable(condition)
        else { return nil }
        for (first, second) in [(0, 1), (1, 0)] {
            let (own, other): (Set<Int>, Set<Int>) = (operands[first].columns, operands[second].columns)
            guard let last: Int = own.max(), last < width, let next: Int = other.min(), next >= width else { continue }
            return (
                (operands[first], operands[second].mappingColumns { $0 - width }), key.hasPrefix("<") == (first == 0)
            )
        }
        return nil
    }

    /// Whether evaluating the expression again gives the same value and has no side effects.
    private static func isRepeatable(_ expression: Expression) -> Bool {
        func callsSystem(_ part: Expression) -> Bool {
            if case .call(let key, _, _) = part, key.hasPrefix(SystemSignature.keyPrefix) { return true }
            return part.children.contains(where: callsSystem)
        }
        return !expression.isVolatile && expression.pluginKeys.isEmpty && !callsSystem(expression)
    }

    /// Computes the spans with which rows are searched for or stored. A stored row with only one limit is a point.
    ///
    /// A row whose limit fails overlaps all rows, so that the condition reports the error. Unless `isNullOpen`, a row
    /// with a NULL limit overlaps only rows whose spans are unlimited.
    func spans(_ batch: [Column], count: Int, isStored: Bool, prefix: [UInt8]) -> ContiguousArray<Span> {
        var spans: ContiguousArray<Span> = ContiguousArray(repeating: Span(low: .min, high: .max), count: count)
        var (failures, nulls): ([RowError], [Int]) = ([], [])
        for (limit, isLow) in [(low, true), (high, false)] {
            guard let values: Column = limit?.evaluate(batch, count: count, errors: &failures) else { continue }
            let keys: ContiguousArray<Int64> = RangeKeys.encode(values, prefix: prefix)
            let isPoint: Bool = isStored && (low == nil || high == nil)
            for row in 0..<count {
                if values.isNull(row) {
                    nulls.append(row)
                    continue
                }
                if isLow || isPoint { spans[row].low = keys[row] }
                if !isLow || isPoint { spans[row].high = keys[row] }
            }
        }
        for row in nulls where !isNullOpen { spans[row] = Span(low: .max, high: .min) }
        for failure in failures { spans[failure.row] = Span(low: .min, high: .max) }
        return spans
    }

    /// Returns the longest common prefix of `prefix` and the texts among these rows' limits, or nil if there is
    /// neither.
    func commonPrefix(_ batch: [Column], count: Int, with prefix: [UInt8]?) -> [UInt8]? {
        var common: [UInt8]? = prefix
        var failures: [RowError] = []
        for case let limit? in [low, high] where limit.type.storage == .bytes && common?.isEmpty != true {
            let values: Column = limit.evaluate(batch, count: count, errors: &failures)
            for row in 0..<count where !values.isNull(row) {
                RangeKeys.withText(values, row) { text in
                    guard let known: [UInt8] = common else { return common = Array(text.prefix(Self.prefixBytesMax)) }
                    if !text.starts(with: known) { common = zip(known, text).prefix { $0 == $1 }.map(\.0) }
                }
            }
        }
        return common
    }

    private static var prefixBytesMax: Int { 64 }

    /// Narrows the search for a boundary that moves. If the weights of a key's rows add up to zero, then a stored row
    /// beyond all their values keeps its number of partners.
    func narrow(_ probes: inout ContiguousArray<SpanIndex.Probe>, of batch: Delta) {
        probes.sort { $0.slot < $1.slot }
        var start: Int = 0
        while start < probes.count {
            var (end, weight, hull): (Int, Int64, Span) = (start, 0, Span(low: .max, high: .min))
            while end < probes.count, probes[end].slot == probes[start].slot {
                let span: Span = probes[end].span
                let value: Int64 = low == nil ? span.high : span.low
                let isOpen: Bool = span.low == .min && span.high == .max
                hull = isOpen ? span : Span(low: min(hull.low, value), high: max(hull.high, value))
                weight += batch.weight(at: Int(probes[end].place))
                end += 1
            }
            if weight == 0 { for index in start..<end { probes[index].span = hull } }
            start = end
        }
    }
}

extension Expression {
    /// Whether it is a sum of columns and constants, which is NULL only where one of its columns is.
    fileprivate var isNullOnlyByColumns: Bool {
        switch self {
        case .column: true
        case .literal(let value, _): !value.isNull
        case .call(let key, let operands, _):
            (["+", "-", TimeShift.name].contains(key.functionName) || widensInteger)
                && operands.allSatisfy(\.isNullOnlyByColumns)
        default: false
        }
    }

    private var widensInteger: Bool {
        guard case .call(let key, let operands, let type) = self, key.hasPrefix("cast_") else { return false }
        return self != unwidened || type == .numeric && [.smallint, .integer, .bigint].contains(operands[0].type)
    }

    /// Whether no row fails in which this column is NULL.
    fileprivate func cannotFail(whereNull column: Int) -> Bool {
        guard children.allSatisfy({ $0.cannotFail(whereNull: column) }) else { return false }
        guard case .call = self else { return true }
        return onlyCompares || widensInteger || passesOnNull(of: column)
    }

    private func passesOnNull(of column: Int) -> Bool {
        switch self {
        case .column(let index, _): index == column
        case .call(let key, let operands, _):
            operands.contains { $0.passesOnNull(of: column) } && FunctionRegistry.function(key: key)?.isStrict == true
        default: false
        }
    }
}
