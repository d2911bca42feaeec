internal import Dataflow

/// `row_number()`, `lag` and `LIMIT` could give different results from run to run if several rows are equal under the
/// query's ORDER BY. ``ArrivalOrder`` prevents that by breaking such ties by the order in which the rows arrived. This
/// extension does it for top-n steps and window functions: it appends the columns of the arrival order to their sort
/// keys. In a materialized view, it also moves expressions that these steps do not read to after the steps, so that a
/// row whose expression fails does not change the numbers of other rows.
extension ArrivalOrder {
    /// A top-n or a window over its input. Its order is kept afterwards only with `isOrdered`. Below another window of
    /// the same query level, the order is that in which rows came, because windows do not affect each other's order.
    func numbered(_ plan: Plan, isOrdered: Bool, isBelowWindow: Bool = false) -> Ordered {
        let input = plan.inputs[0]
        let late = mode == .maintained ? Late(input, plan) : nil
        let source = late?.input ?? input
        let needsOrder = isOrdered || plan.takesRowsInOrder
        let rows =
            needsOrder
            ? plan.isWindow && source.isWindow
                ? numbered(source, isOrdered: true, isBelowWindow: true) : ordered(source)
            : Ordered(plan: apply(source), place: Array(source.types.indices), keys: [], isByValue: true)
        let outputs = (late?.outputs ?? input.columns).map { $0.mappingColumns { rows.place[$0] } }
        func place(_ column: Int) -> Int {
            guard let place = outputs[column].columnIndex else {
                preconditionFailure("column \(column), which the operator reads, is computed behind it")
            }
            return place
        }
        let (made, keys) = Self.numbered(plan, rows, place)
        let types = made.types
        let added = (rows.plan.types.count..<types.count).map { Expression.column($0, type: types[$0]) }
        var all = Ordered(
            plan: made, place: Array(types.indices), keys: isOrdered ? isBelowWindow ? rows.keys : keys : [],
            isByValue: rows.isByValue && !plan.isSortedTop)
        if late != nil { return project(all, outputs + added) }
        all.place = (outputs + added).compactMap(\.columnIndex)
        return all
    }

    /// The operator over ordered rows, and the order of its results.
    private static func numbered(_ plan: Plan, _ rows: Ordered, _ place: (Int) -> Int) -> (Plan, [SortKey]) {
        func moved(_ keys: [SortKey]) -> [SortKey] { keys.map { $0.mappingColumn(place) } }
        switch plan {
        case .rowNumber(_, let partitionBy, let orderBy, let location):
            let partition = partitionBy.map(place)
            let keys = completed(moved(orderBy), rows, partition)
            return (
                .rowNumber(rows.plan, partitionBy: partition, orderBy: keys, location: location),
                following(partition, keys)
            )
        case .topN(_, let partitionBy, let orderBy, let limit, let emitsRowNumber):
            let partition = partitionBy.map(place)
            let keys = completed(moved(orderBy), rows, partition)
            return (
                .topN(
                    rows.plan, partitionBy: partition, orderBy: keys, limit: limit, emitsRowNumber: emitsRowNumber),
                following(partition, keys)
            )
        case .analytic(_, let analytic):
            switch analytic.mappingColumns(place) {
            case .over(var over):
                let keys = completed(over.orderBy, rows, over.partitionBy)
                // If there are no ties to break, the other columns need not be kept.
                over.tieBy = plan.takesRowsInOrder ? Array(keys.dropFirst(over.orderBy.count)) : []
                return (.analytic(rows.plan, .over(over)), following(over.partitionBy, keys))
            case .top(let top):
                return (
                    .analytic(rows.plan, .top(top)),
                    following(top.partitionBy, completed(top.orderBy, rows, top.partitionBy))
                )
            default: preconditionFailure("\(analytic) numbers no rows")
            }
        default: preconditionFailure("the plan numbers no rows")
        }
    }

    /// Expressions that are moved from below an operator that numbers rows, and from below its windows, to after all of
    /// them.
    private struct Late {
        var input: Plan
        /// The input's previous columns, over the new input.
        var outputs: [Expression] = []

        /// Returns nil if the projection computes nothing that could be moved.
        init?(_ original: Plan, _ plan: Plan) {
            var windows: [Plan] = []
            var base = original
            while base.isWindow {
                windows.append(base)
                base = base.inputs[0]
            }
            guard case .project(let source, let expressions) = base else { return nil }
            let read = ([plan] + windows).reduce(into: Set<Int>()) { $0.formUnion($1.columnsNumbered) }
            func isLate(_ index: Int) -> Bool {
                !read.contains(index) && expressions[index].columnIndex == nil && expressions[index].literalValue == nil
            }
            guard expressions.indices.contains(where: isLate) else { return nil }
            var list: [Expression] = []
            func column(_ value: Expression) -> Expression {
                let place = list.firstIndex(of: value) ?? list.count
                if place == list.count { list.append(value) }
                return .column(place, type: value.type)
            }
            func behind(_ value: Expression) -> Expression {
                value.rewriting { $0.columnIndex == nil ? nil : column($0) }
            }
            for (index, value) in expressions.enumerated() {
                outputs.append(isLate(index) ? behind(value) : column(value))
            }
            // The windows' results come after them.
            let (width, shift) = (expressions.count, list.count - expressions.count)
            let own = outputs
            func place(_ index: Int) -> Int { index < width ? own[index].columnIndex ?? index : index + shift }
            input = .project(source, list)
            for window in windows.reversed() { input = window.over(input, place) }
            outputs += original.types.enumerated().dropFirst(width).map { .column($0.offset + shift, type: $0.element) }
        }
    }

    /// The order after sorting by partitions, unless the keys begin with these.
    private static func following(_ partitionBy: [Int], _ keys: [SortKey]) -> [SortKey] {
        let isSorted = Set(keys.prefix(partitionBy.count).map(\.column)).isSuperset(of: partitionBy)
        return isSorted ? keys : partitionBy.map(ascending) + keys
    }
}

extension Plan {
    /// The columns that a top-n or a window reads.
    fileprivate var columnsNumbered: Set<Int> {
        switch self {
        case .rowNumber(_, let partitionBy, let orderBy, _), .topN(_, let partitionBy, let orderBy, _, _):
            Set(partitionBy + orderBy.map(\.column))
        case .analytic(_, .over(let over)): over.columnsRead
        case .analytic(_, .top(let top)): Set(top.partitionBy + top.orderBy.map(\.column))
        default: []
        }
    }

    fileprivate var isWindow: Bool {
        switch self {
        case .rowNumber, .analytic(_, .over): true
        default: false
        }
    }

    /// The same window over an input with moved columns.
    fileprivate func over(_ input: Plan, _ place: (Int) -> Int) -> Plan {
        switch self {
        case .rowNumber(_, let partitionBy, let orderBy, let location):
            .rowNumber(
                input, partitionBy: partitionBy.map(place), orderBy: orderBy.map { $0.mappingColumn(place) },
                location: location)
        case .analytic(_, let analytic): .analytic(input, analytic.mappingColumns(place))
        default: with(inputs: [input])
        }
    }

    /// Whether the plan is a top-n with an order of its own.
    fileprivate var isSortedTop: Bool {
        switch self {
        case .topN(_, _, let orderBy, _, _): !orderBy.isEmpty
        case .analytic(_, .top): true
        default: false
        }
    }

    /// Whether ties affect the result of a top-n or a window.
    fileprivate var takesRowsInOrder: Bool {
        switch self {
        case .rowNumber, .topN: true
        case .analytic(_, .over(let over)): over.calls.contains(where: \.takesRowsInOrder)
        default: false
        }
    }
}
