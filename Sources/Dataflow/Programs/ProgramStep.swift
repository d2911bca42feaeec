// The operators of a `QueryProgram`, the fast path for queries that read only a few rows. Each `ProgramStep` translates
// a request for some of its rows into requests to its inputs, which pushes filters and limits down to the scans.
// `ProgramSteps` holds all steps of a program, so that later runs can reuse them.

/// The steps of a ``QueryProgram`` for one run at a time.
// SAFETY: a run has it alone, from `takeSteps` until `giveBack`.
final class ProgramSteps: @unchecked Sendable {
    let output: ProgramStep
    /// The steps whose rows several other steps read.
    let shared: [ProgramStep]
    /// Set when the run must end: a row has failed, or the work is too much.
    let stop = StopFlag()
    let large = LargeBuffers()
    /// The expressions that compute the program's constants. nil before the first run.
    var constants: [CompiledExpression]?
    /// About how many bytes of rows have passed through these steps, in all their runs.
    var passedBytes: Int = 0
    /// This worker runs nothing. It is used only to create the operator for each kind of node.
    private lazy var maker = Worker(index: 0, workerCount: 1)
    private lazy var errors = StoppingOutput(stop)

    private final class StoppingOutput: RowOutput {
        private let stop: StopFlag

        init(_ stop: StopFlag) { self.stop = stop }

        func consume(_ delta: Delta) { stop.isSet = true }
    }

    init(_ program: QueryProgram) {
        var steps: [OperatorID: ProgramStep] = [:]
        for node in program.plan.graph.nodes {
            steps[node.id] = ProgramStep(node, inputs: node.inputs.compactMap { steps[$0] }, program.scans[node.id])
        }
        guard let last: ProgramStep = steps[program.plan.output] else { preconditionFailure("a plan has its output") }
        output = last
        shared = steps.values.filter { $0.isShared && !$0.isConstant }
        stop.refuse = { [unowned stop] _ in stop.isSet = true }
    }

    /// An operator without rows, for a step whose expressions are those of `kind`.
    func makeOperator(_ kind: OperatorKind, for step: ProgramStep) throws(GraphError) -> Operator {
        var node: GraphNode = step.node
        node.kind = kind
        let operation: Operator = try maker.makeOperator(node, step.inputTypes)
        operation.stop = stop
        operation.errors = errors
        return operation
    }
}

/// One operator of a ``QueryProgram``. It knows which rows of its inputs it needs to produce the rows that are wanted.
final class ProgramStep {
    /// The step's node of the plan. A filter keeps only the conditions that are not among ``tests``.
    let node: GraphNode
    let inputs: [ProgramStep]
    let inputTypes: [[DataType]]
    let scan: QueryProgram.ScannedRelation?
    private let tests: [RangeTest]
    /// Whether the step is a filter that consists of ``tests`` alone.
    let onlyNarrows: Bool
    /// For a projection that computes nothing, the input columns that it picks.
    let picked: [Int]?
    /// The numbers of the constants in its expressions.
    let constants: [Int]
    /// Whether one operator serves all runs. It then gets the constants as further columns of its input.
    let keepsOperator: Bool
    var operation: Operator?
    /// For a scan, the placeholders for the columns that are not read.
    var unread: [UnreadColumn]
    /// For a join, the input to read first, by the ``WantedRows/shape`` of the request.
    var firstInputs: [Int: Int] = [:]
    /// All rows of a shared step, once this run has made them. Constant rows stay for later runs.
    var whole: StepRows?
    private var readers: Int = 0

    var isShared: Bool { readers > 1 }

    var isConstant: Bool { if case .values = node.kind { true } else { false } }

    init(_ given: GraphNode, inputs: [ProgramStep], _ scan: QueryProgram.ScannedRelation?) {
        var node: GraphNode = given
        var tests: [RangeTest] = []
        var others: [Expression] = []
        if case .filter(let condition) = node.kind {
            for part in condition.conjuncts {
                if let test = RangeTest(part) { tests.append(test) } else { others.append(part) }
            }
            if !others.isEmpty { node.kind = .filter(others.count == 1 ? others[0] : .and(others)) }
        }
        self.tests = tests
        onlyNarrows = !tests.isEmpty && others.isEmpty
        if case .project(let expressions) = node.kind, expressions.allSatisfy({ $0.inputColumn != nil }) {
            picked = expressions.compactMap(\.inputColumn)
        } else {
            picked = nil
        }
        self.node = node
        self.inputs = inputs
        self.scan = scan
        inputTypes = inputs.map(\.node.types)
        unread = scan == nil ? [] : node.types.map { UnreadColumn($0) }
        var numbers: Set<Int> = []
        // An array constant rules out a kept operator: a list is quick only as a literal, and would be copied for each
        // row.
        var hasArray: Bool = false
        var open: [Expression] = node.kind.expressions
        while let part: Expression = open.popLast() {
            open += part.children
            guard let number: Int = part.constantNumber else { continue }
            numbers.insert(number)
            if part.type.element != nil { hasArray = true }
        }
        constants = numbers.sorted()
        keepsOperator =
            switch node.kind {
            case .filter, .project: !hasArray
            default: false
            }
        for input in inputs { input.readers += 1 }
    }

    /// Returns the request to each input, and the ranges that the step must check in its own rows. Returns nil if no
    /// row can match.
    ///
    /// A range may go to an input only if leaving out the input's other rows changes none of the wanted rows.
    func split(_ wanted: WantedRows, _ values: [Column]) -> (inputs: [WantedRows], rest: [Int: ColumnRange])? {
        var asked: [WantedRows] = Array(repeating: WantedRows(), count: inputs.count)
        var rest: [Int: ColumnRange] = [:]
        func pass(_ source: (Int) -> Int?) {
            for (column, range) in wanted.ranges {
                if let own: Int = source(column) { asked[0].narrow(own, to: range) } else { rest[column] = range }
            }
        }
        switch node.kind {
        case .filter(let condition):
            asked[0] = wanted
            for test in tests { test.narrow(&asked[0].ranges[test.column, default: ColumnRange()], values) }
            guard !onlyNarrows else { return asked[0].isImpossible ? nil : (asked, rest) }
            var finder = RangeFinder(types: node.types, ranges: asked[0].ranges, constants: values)
            finder.filter(condition)
            guard !finder.isEmpty else { return nil }
            asked[0].ranges = finder.ranges
            asked[0].bounds += finder.bounds
        case .project(let expressions):
            pass { expressions[$0].inputColumn }
            for (column, range) in rest {
                guard case .column(let own, let type) = expressions[column].unwidened, let list = range.values else {
                    continue
                }
                asked[0].ranges[own, default: ColumnRange()].add(values: list.integers(as: type))
            }
            asked[0].bounds = wanted.bounds.compactMap { $0.mappingColumns { expressions[$0].inputColumn } }
            asked[0].takeOrder(of: wanted) { expressions[$0].unwidened.inputColumn }
        case .aggregate(let aggregate):
            pass { $0 < aggregate.groupBy.count ? aggregate.groupBy[$0] : nil }
            asked[0].takeOrder(of: wanted) { $0 < aggregate.groupBy.count ? aggregate.groupBy[$0] : nil }
        case .topN(let top):
            pass { top.partitionBy.contains($0) ? $0 : nil }
            if top.ranking == .rowNumber, top.partitionBy.allSatisfy({ wanted.ranges[$0]?.values?.count == 1 }) {
                asked[0].ask(forFirst: top.limit, by: top.orderBy)
            }
        case .over(let over): pass { over.partitionBy.contains($0) ? $0 : nil }
        case .expand: pass { $0 < inputTypes[0].count ? $0 : nil }
        case .unionAll: for input in asked.indices { asked[input].ranges = wanted.ranges }
        case .join(let join) where join.kind != .full:
            let width: Int = inputTypes[0].count
            pass { $0 < width ? $0 : nil }
            asked[0].takeOrder(of: wanted) { $0 < width ? $0 : nil }
            if join.kind == .inner {
                for (column, range) in exchange(&rest, with: [:]) { asked[1].ranges[column - width] = range }
                asked[1].takeOrder(of: wanted) { $0 < width ? nil : $0 - width }
            }
            for (left, right) in zip(join.leftKeys, join.rightKeys) {
                if let range: ColumnRange = asked[0].ranges[left] { asked[1].narrow(right, to: range) }
                if join.kind == .inner, let range = asked[1].ranges[right] { asked[0].narrow(left, to: range) }
            }
        default: rest = wanted.ranges
        }
        return (asked, rest)
    }

    /// Estimates how many rows the step must read if no join narrows the request further.
    func cost(of wanted: WantedRows, _ values: [Column]) -> Int {
        if let scan { return RowAccess(wanted, types: node.types, key: scan.key, indexes: scan.indexes).cost }
        guard let asked: [WantedRows] = split(wanted, values)?.inputs else { return 0 }
        if case .join(let join) = node.kind, join.kind == .left || join.kind == .anti {
            return inputs[0].cost(of: asked[0], values)
        }
        let costs: [Int] = zip(inputs, asked).map { $0.cost(of: $1, values) }
        if case .join(let join) = node.kind, join.kind != .full { return costs.min() ?? 0 }
        return costs.max() ?? 0
    }
}

extension RowAccess {
    fileprivate var cost: Int {
        switch path {
        case .nothing: 0
        case .keys(let keys): keys[0].count
        case .index(let scan) where !scan.fixed.isEmpty: 30
        case .index(let scan) where scan.range?.values != nil: 100
        case .index(let scan) where scan.onlyOrders: 500
        case .index(let scan): scan.ordering > 0 || scan.range?.low != nil && scan.range?.high != nil ? 300 : 2_000
        case .all: 100_000
        }
    }
}

extension WantedRows {
    /// A hash of the request, which is mostly the same for requests that limit the same columns.
    var shape: Int { ranges.keys.reduce(order.isEmpty ? 0 : 1) { $0 | 2 << ($1 % 60) } }

    /// Asks for the first rows of an order, unless they are more than a run may hold.
    mutating func ask(forFirst count: Int, by keys: [SortKey]) {
        guard !keys.isEmpty, (1...Delta.rowsMax).contains(count) else { return }
        order = keys
        limit = count
    }
}

extension RowBound {
    /// Renumbers the bound's columns. Returns nil if a column has no new number.
    fileprivate func mappingColumns(_ number: (Int) -> Int?) -> RowBound? {
        var mapped: RowBound = self
        for place in fields.indices {
            guard let column: Int = number(fields[place].column) else { return nil }
            mapped.fields[place].column = column
        }
        return mapped
    }
}

extension Expression {
    fileprivate var inputColumn: Int? { if case .column(let index, _) = self { index } else { nil } }
}
