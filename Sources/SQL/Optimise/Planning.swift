internal import Dataflow

// The optimiser orders joins by the sizes of the tables, which change over time. If a replaced view got another join
// order for that reason, it could not take over the state of its former version. `Planning` is the context of one run
// of the optimiser: it has the tables' statistics and the former version's join orders, prefers these orders, and
// records the chosen ones for the next version. The optimiser's rules reach it through a task-local value.

/// What the rules know besides the plan.
// SAFETY: only the thread that compiles its statement uses it.
final class Planning: @unchecked Sendable {
    @TaskLocal static var current: Planning?

    let mode: QueryBinder.Mode
    private let statistics: ((RelationID) -> RowStatistics?)?
    private let formerOrders: [String: [Int]]?
    /// See ``Relation/joinOrders``.
    private(set) var orders: [String: [Int]] = [:]
    private var joins: [String: Int] = [:]

    /// Smaller tables say little of the rows to come, and any order is quick for them.
    private static let rowsMin: Double = 1_000

    init(_ mode: QueryBinder.Mode, _ catalog: Catalog) {
        self.mode = mode
        statistics = catalog.statistics
        formerOrders = catalog.replans && statistics != nil ? nil : catalog.replaced.flatMap { catalog[$0]?.joinOrders }
    }

    func optimise(_ plan: Plan) throws(Failure) -> Plan {
        try Self.$current.withValue(self) { Result { () throws(Failure) in try Optimiser.optimise(plan, for: mode) } }
            .get()
    }

    /// The order that statistics give these parts of a join, or gave them before. nil if there is none.
    func order(of parts: [Plan], choose: ([Estimate]) -> [Int]) -> [Int]? {
        let name: String = parts.map(\.relationNames).joined(separator: ", ")
        joins[name, default: 0] += 1
        let key: String = "\(name) \(joins[name] ?? 0)"
        if let former: [Int] = formerOrders?[key], former.count == parts.count {
            orders[key] = former
        } else if let statistics, case let estimates = parts.compactMap({ Estimate($0, statistics) }),
            estimates.count == parts.count, estimates.contains(where: { $0.rowsRead >= Self.rowsMin }),
            mode == .adHoc || estimates.allSatisfy({ $0.rowsRead > 0 })
        {
            orders[key] = choose(estimates)
        }
        return orders[key]
    }
}

extension Plan {
    var relationNames: String {
        if case .leaf(let leaf) = self { return leaf.name }
        return String(inputs.map(\.relationNames).sorted().joined(separator: " ").prefix(200))
    }
}
