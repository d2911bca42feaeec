internal import Dataflow

/// The way from tables without keys to a sink, if it has only filters and projections.
///
/// A materialized view does not know where its rows came from. So the sink gets copies of the operators before such a view.
struct EventPath {
    private let lowering: Lowering
    private let last: OperatorID
    private var nodes: [OperatorID: GraphNode] = [:]
    /// A table whose old records only a materialized view on the way keeps. The sink must then read that view.
    private(set) var expiring: Relation?

    /// nil if the rows of this node are no events.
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

    /// Adds the operators again, with ``SinkShape/places`` behind their columns. Returns the last.
    func lower() -> OperatorID {
        var copies: [OperatorID: OperatorID] = [:]
        for node in nodes.values.sorted(by: { $0.id < $1.id }) {
            copies[node.id] = copy(node, inputs: node.inputs.compactMap { copies[$0] })
        }
        return copies[last] ?? last
    }

    private func copy(_ node: GraphNode, inputs: [OperatorID]) -> OperatorID {
        func places(from first: Int) -> [Expression] {
            zip(first..., SinkShape.places).map { .column($0, type: $1.type) }
        }
        let types: [DataType] = node.types + SinkShape.places.map(\.type)
        let title: String =
            lowering.titles[node.id] ?? "As in \(lowering.catalog.name(of: node.owner)): \(node.kind.name)"
        switch node.kind {
        case .source(let table):
            lowering.read(node)
            let own: [Expression] = node.types.enumerated().map { .column($0, type: $1) }
            let width: Int = lowering.catalog[table]?.columns.count ?? 0
            return lowering.node(.project(own + places(from: width)), [node.id], types, "Keep the order")
        case .project(let values):
            return lowering.node(
                .project(values + places(from: nodes[node.inputs[0]]?.types.count ?? 0)), inputs, types, title)
        case .view, .exchange: return inputs[0]
        default: return lowering.node(node.kind, inputs, types, title)
        }
    }
}
