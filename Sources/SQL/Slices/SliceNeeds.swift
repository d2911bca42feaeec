internal import Dataflow

/// After a correction, Dataprism may rebuild only a *slice* of a view: the rows that meet some conditions (*terms*),
/// such as `day = '2024-05-01'`. That saves work only if the operators before the view can skip rows too. This type
/// walks the operator graph from the views back to the tables, and translates the terms into the rows that each
/// operator must read. ``SlicePlan`` uses the result. ``TimeRange``, below, translates ranges of time through windows.
///
/// An operator with state can be restricted to a term only if no row outside the term affects a row inside it. A sum by
/// day can be restricted to one day, but a ranking over all days cannot. The term is then *lost*, and the operator must
/// read more rows.
struct SliceNeeds {
    /// A term, and the number of the view's term that it comes from.
    struct Term: Equatable {
        var term: RowSlice.Term
        let root: Int

        var columns: Set<Int> { term.value.columns }

        func with(_ value: Expression) -> Term { Term(term: RowSlice.Term(value, term.test), root: root) }
        func mapping(_ column: (Int) -> Int) -> Term { with(term.value.mappingColumns(column)) }

        /// Whether rows that SQL takes for equal, such as 1.0 and 1.00, are both inside or both outside.
        var keepsEquals: Bool { Self.keepsEquals(term.value) }

        private static func keepsEquals(_ value: Expression) -> Bool {
            guard case .call(let key, let operands, _) = value, !Expression.comparisons.contains(key.functionName)
            else {
                return value.children.allSatisfy(keepsEquals)
            }
            return operands.allSatisfy { $0.inputs.allSatisfy { !$0.type.hasSeveralEncodings } }
        }
    }

    /// For each node, the terms that its needed rows meet. No rows are needed from a node without an entry.
    private(set) var outputs: [OperatorID: [Term]]
    private(set) var prefilters: [OperatorID: [RowSlice]] = [:]
    /// The views' terms that some operator cannot take, with its name.
    private(set) var lost: [Int: String] = [:]
    private let types: [OperatorID: [DataType]]

    /// - Parameter counts: whether it matters that a node loses a term.
    init(_ roots: [OperatorID: [Term]], _ nodes: [GraphNode], counts: (GraphNode) -> Bool) {
        outputs = roots
        types = Dictionary(nodes.map { ($0.id, $0.types) }) { $1 }
        for node in nodes.reversed() {
            guard let terms: [Term] = outputs[node.id] else { continue }
            if case .watermark = node.kind { continue }
            let inputs: [[Term]] = inputs(of: node, terms)
            for (id, needed) in zip(node.inputs, inputs) {
                outputs[id] = outputs[id].map { Self.both($0, needed) } ?? needed
            }
            // Outside of the slice, the paths of a join need not agree.
            guard node.kind.keepsRows || node.kind.isExchange || node.kind == .paths else { continue }
            if inputs.contains(where: { !$0.isEmpty }) { prefilters[node.id] = inputs.map { RowSlice($0.map(\.term)) } }
            for term in terms where counts(node) && !inputs.joined().contains(where: { $0.root == term.root }) {
                lost[term.root] = node.kind.name
            }
        }
    }

    /// Terms that hold for the rows of either slice.
    private static func both(_ first: [Term], _ second: [Term]) -> [Term] {
        first.compactMap { one in
            if second.contains(where: { $0.term == one.term }) { return one }
            for other in second where other.term.value == one.term.value {
                guard case .between(let a, let b) = one.term.test, case .between(let c, let d) = other.term.test else {
                    continue
                }
                return Term(term: RowSlice.Term(one.term.value, .between(min(a, c), max(b, d))), root: one.root)
            }
            return nil
        }
    }

    func inputs(of node: GraphNode, _ terms: [Term]) -> [[Term]] {
        let width: Int = node.inputs.first.flatMap { types[$0]?.count } ?? 0
        switch node.kind {
        case .filter, .exchange, .broadcast, .view, .unionAll, .index, .paths: return node.inputs.map { _ in terms }
        case .lookup(let lookup): return Self.sides(of: lookup.join, terms, width)
        case .project(let values): return [terms.map { $0.with($0.term.value.substituting(values)) }]
        case .repeated(let count): return [terms.map { $0.mapping { $0 < count ? $0 : $0 + 1 } }]
        case .expand(let expand):
            return [terms.compactMap { $0.columns.allSatisfy { $0 < width } ? $0 : Self.hop($0, expand, width) }]
        case .temporal, .gate: return [terms] + node.inputs.dropFirst().map { _ in [] }
        case .aggregate(let aggregate):
            let groups: [Int] = aggregate.groupBy
            return [groups.isEmpty ? [] : Self.terms(terms, on: Array(groups.indices), as: groups)]
        case .process(let process): return [Self.terms(terms, on: process.partitionBy, as: process.partitionBy), []]
        case .join(let join): return Self.sides(of: join, terms, width)
        case .asOf(let join):
            return [join.leftKeys, join.rightKeys].map { Self.terms(terms, on: join.leftKeys, as: $0) }
        default:
            guard let key: [Int] = node.kind.partition else { return node.inputs.map { _ in [] } }
            return [Self.terms(terms, on: key, as: key)]
        }
    }

    /// The terms that read only these keys, for rows that have equal values in the `other` columns.
    static func terms(_ terms: [Term], on keys: [Int], as other: [Int]) -> [Term] {
        terms.filter { $0.columns.isSubset(of: keys) && $0.keepsEquals }.map { term in
            term.mapping { column in keys.firstIndex(of: column).map { other[$0] } ?? column }
        }
    }

    static func sides(of join: OperatorKind.Join, _ terms: [Term], _ width: Int) -> [[Term]] {
        // A side that may be missing shows NULLs, whatever its rows are.
        let left: [Term] = join.kind == .full ? [] : terms.filter { $0.columns.allSatisfy { $0 < width } }
        let right: [Term] =
            join.kind != .inner ? [] : terms.filter { $0.columns.min() ?? 0 >= width }.map { $0.mapping { $0 - width } }
        return [
            left + Self.terms(right, on: join.rightKeys, as: join.leftKeys),
            right + Self.terms(left, on: join.leftKeys, as: join.rightKeys),
        ]
    }

    /// Translates a range of hopping windows into a range of the times of their rows.
    private static func hop(_ term: Term, _ expand: OperatorKind.Expand, _ width: Int) -> Term? {
        guard expand.functions.count == 1, expand.functions[0].key.functionName == "hop_windows",
            case .between(let from, let to) = term.term.test,
            let (column, bounds) = TimeRange(from, to).ofColumn(in: term.term.value), column >= width,
            column < width + 2,
            let size: Int64 = TimeRange.span(expand.functions[0].arguments[2])
        else { return nil }
        let range: TimeRange = column == width ? bounds.moved(0, size) : bounds.moved(-size, 0)
        return Term(
            term: RowSlice.Term(expand.functions[0].arguments[0], .between(range.from, range.to)), root: term.root)
    }
}

/// Times from one up to before another, in microseconds since 1970. The least and the greatest number are no bounds.
struct TimeRange {
    var from: Int64
    var to: Int64

    private static let day: Int64 = 86_400_000_000
    /// The longest that each unit of `date_trunc` can be.
    private static let units: [String: Int64] = [
        "second": 1_000_000, "minute": 60_000_000, "hour": day / 24, "day": day + day / 12, "week": 8 * day,
        "month": 32 * day,
        "quarter": 93 * day, "year": 367 * day,
    ]

    init(_ from: Int64, _ to: Int64) { (self.from, self.to) = (from, to) }

    func moved(_ first: Int64, _ second: Int64) -> TimeRange {
        TimeRange(
            from == .min ? .min : Int64(clamping: Int128(from) + Int128(first)),
            to == .max ? .max : Int64(clamping: Int128(to) + Int128(second)))
    }

    /// Returns an interval's length in microseconds. nil unless the value is a constant interval without months.
    static func span(_ value: Expression) -> Int64? {
        guard case .literal(.interval(let interval), _) = value, interval.months == 0, abs(interval.span) < 1 << 60
        else {
            return nil
        }
        return Int64(interval.span)
    }

    /// If `value` is in this range: the one column that it reads, and a range that has this column's time.
    func ofColumn(in value: Expression) -> (column: Int, range: TimeRange)? {
        if let column: Int = value.columnIndex { return (column, self) }
        guard case .call(let key, let operands, let type) = value, operands.count >= 2 else { return nil }
        // A day of a time zone may have 23 hours or 25.
        let slack: Int64 = type == .timestamptz ? Self.day / 12 : 0
        switch (key.functionName, Self.span(operands[0]), Self.span(operands[1])) {
        case ("tumble_start", _, let size?): return moved(0, size).ofColumn(in: operands[0])
        case ("tumble_end", _, let size?): return moved(-size, 0).ofColumn(in: operands[0])
        case ("+", _, let step?): return moved(-step - slack, slack - step).ofColumn(in: operands[0])
        case ("-", _, let step?): return moved(step - slack, step + slack).ofColumn(in: operands[0])
        case ("date_bin", let size?, _): return moved(0, size).ofColumn(in: operands[1])
        case ("date_trunc", _, _):
            guard case .literal(.text(let unit), _) = operands[0], let size: Int64 = Self.units[unit.lowercased()]
            else {
                return nil
            }
            return moved(0, size).ofColumn(in: operands[1])
        default: return nil
        }
    }
}

extension OperatorKind {
    /// The columns by which an operator of one input keeps its rows apart, if it passes them on in their places.
    var partition: [Int]? {
        switch self {
        case .topN(let top): top.partitionBy
        case .over(let over): over.partitionBy
        case .session(let session): session.partitionBy
        case .upsert(let key, _): key
        default: nil
        }
    }

    /// Whether the operator is a view, or has state.
    var keepsRows: Bool {
        switch self {
        case .view, .upsert, .join, .aggregate, .topN, .session, .over, .temporal, .asOf, .versions, .gate, .process,
            .index, .recursion:
            true
        default: false
        }
    }
}
