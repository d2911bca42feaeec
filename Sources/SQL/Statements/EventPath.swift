internal import Dataflow

/// A user who exports events through a sink expects them to arrive in the order in which they were logged, but rows
/// lose that order on their way through the operators. To let the sink sort them again, each row must carry its
/// record's position in the log, in extra columns called *places* (``SinkShape/places``).
///
/// ``CreateSink`` uses this type to check that the path from tables without keys to the sink has only filters,
/// projections and unions, and to add copies of these operators that pass the extra columns on. A materialized view
/// does not know where its rows came from, so the operators that feed a view on the path are copied too.
struct EventPath {
    private let lowering: Lowering
    private let last: OperatorID
    private var nodes: [OperatorID: GraphNode] = [:]
    /// A table on the path that deletes old records, whose rows then survive only in a materialized view on the path.
    /// The sink must then read that view, and loses the order.
    private(set) var expiring: Relation?

    /// Returns nil if the rows of this node are not such events.
    init?(to last: OperatorID, _ lowering: Lowering) {
        self.lowering = lowering
        self.last = last
        var open: [OperatorID] = [last]
        var passesView: Bool = false
        while let id: OperatorID = open.popLast() {
            guard let node: GraphNode = lowering.nodes.first(where: { $0.id == id }) ?? lowering.catalog.state.node(id)
            else { return nil }
            guard nodes.updateValue(node, forKey: id) == nil else { continue }
            switch node.kind {
            case .source(let name):
                guard let table: Relation = lowering.catalog[name], table.schema?.primaryKey.isEmpty == true else {
                    return nil
                }
                if table.lostRows != nil || table.schema?.retention != nil { expiring = table }
            case .view: passesView = true
            case .filter, .project, .unionAll, .exchange(_, nil): break
            default: return nil
            }
            open += node.inputs
        }
        if !passesView { expiring = nil }
    }

    /// The copy of an operator. It has the original's columns, and ``SinkShape/places`` from `places` on.
    private struct Copy {
        var id: OperatorID
        let types: [DataType]
        let places: Int
    }

    /// Adds the copies of the operators, with ``SinkShape/places`` after their columns. Returns the last copy.
    func lower() -> OperatorID {
        var copies: [OperatorID: Copy] = [:]
        for node in nodes.values.sorted(by: { $0.id < $1.id }) {
            copies[node.id] = copy(node, inputs: node.inputs.compactMap { copies[$0] })
        }
        guard let own: Copy = copies[last], let node: GraphNode = nodes[last] else { return last }
        return withPlacesLast(own, behind: node.types).id
    }

    private func copy(_ node: GraphNode, inputs: [Copy]) -> Copy {
        let title: String =
            lowering.titles[node.id] ?? "As in \(lowering.catalog.name(of: node.owner)): \(node.kind.name)"
        // A view has its own dead letters. So the copy only leaves the view's failing rows out.
        let isOfView: Bool = !lowering.isNew(node.id)
        switch node.kind {
        case .source(let table):
            lowering.read(node)
            return Copy(id: node.id, types: node.types, places: lowering.catalog[table]?.columns.count ?? 0)
        case .filter(let condition):
            return filter(inputs[0], isOfView && condition.mayFail ? .attempt(condition) : condition, title)
        case .project(let values):
            let tests: [Expression] = values.filter { isOfView && $0.mayFail }.map {
                .not(.isNull(.attempt(.isNull($0))))
            }
            return project(
                Plan.conjunction(tests).map { filter(inputs[0], $0, "Leave out rows that fail") } ?? inputs[0],
                values, title)
        case .unionAll:
            let parts: [Copy] = inputs.map { withPlacesLast($0, behind: node.types) }
            var all: Copy = parts[0]
            all.id = lowering.node(.unionAll, parts.map(\.id), all.types, title)
            return all
        case .view: return withWayBack(inputs[0], from: node)
        default: return inputs[0]
        }
    }

    /// Adds an input from the original view, behind a filter that no row passes. If the table later loses records, a
    /// deployed change of the pipeline (a release) can retract the view's rows from the sink through this input.
    private func withWayBack(_ input: Copy, from view: GraphNode) -> Copy {
        var all: Copy = withPlacesLast(input, behind: view.types)
        lowering.read(view)
        let closed: OperatorID = lowering.node(
            .filter(.literal(.boolean(false), type: .boolean)), [view.id], view.types,
            "No rows, unless a release takes them back")
        let values: [Expression] =
            view.types.enumerated().map { .column($0, type: $1) }
            + SinkShape.places.map { .literal(.null, type: $0.type) }
        let padded: OperatorID = lowering.node(.project(values), [closed], all.types, "Without an order")
        all.id = lowering.node(.unionAll, [all.id, padded], all.types, "Union")
        return all
    }

    private func filter(_ input: Copy, _ condition: Expression, _ title: String) -> Copy {
        Copy(
            id: lowering.node(.filter(condition), [input.id], input.types, title), types: input.types,
            places: input.places)
    }

    private func project(_ input: Copy, _ values: [Expression], _ title: String) -> Copy {
        let all: [Expression] = values + zip(input.places..., SinkShape.places).map { .column($0, type: $1.type) }
        return Copy(
            id: lowering.node(.project(all), [input.id], all.map(\.type), title), types: all.map(\.type),
            places: values.count)
    }

    private func withPlacesLast(_ input: Copy, behind types: [DataType]) -> Copy {
        input.places == types.count
            ? input : project(input, types.enumerated().map { .column($0, type: $1) }, "Keep the order")
    }
}
