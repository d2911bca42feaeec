internal import Dataflow

/// Builds the operators that let a sink write events in the order in which they were logged.
///
/// A user who exports events expects that order, but rows lose it on their way through parallel operators. To sort them
/// again, the sink needs each row's position in the log, which travels in extra columns (``SinkShape/places``).
///
/// A row has such a position only if it is an *event*: it stems from exactly one record, and no later record replaces
/// it. So the rows must come from tables without a primary key, and pass only filters, projections, unions and
/// materialized views made of these. ``CreateSink`` calls the initializer to check this. If the check fails, the sink
/// writes its rows without that order.
///
/// The existing operators do not pass the extra columns on, and cannot be changed, because views may depend on them. So
/// ``lower()`` adds a copy of each operator, from the tables to the sink, that does pass them on. A materialized view
/// stores no positions, so the copies bypass the view and compute its rows again from the tables. That is impossible if
/// a table deletes its old records; see ``expiring``.
struct EventPath {
    private let lowering: Lowering
    private let last: OperatorID
    private var nodes: [OperatorID: GraphNode] = [:]
    /// A table on the path that deletes old records, whose rows then survive only in a materialized view on the path.
    /// If this is set, the copies would miss these rows. So the sink must read the view itself, and loses the order.
    private(set) var expiring: Relation?

    /// Collects the operators from the tables to `last`, the sink's input. Returns nil if a table has a primary key, or
    /// if an operator, such as a join or an aggregate, does not keep each row tied to one record.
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

    /// The copy of an operator. It has the original's columns, and also the columns with the log position. `places` is
    /// the index of the first of those extra columns.
    private struct Copy {
        var id: OperatorID
        let types: [DataType]
        let places: Int
    }

    /// Adds the copies of the operators to the dataflow. Returns the last copy, whose rows have the log position after
    /// their own columns.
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
        // If an existing view's expression fails for a row, that view already reports the row as failed (a dead
        // letter). The copy must not report it again, so it silently leaves the row out.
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

    /// Unites the copied path with a second input that comes from the original view, and is normally unused: a filter
    /// `false` blocks all of its rows.
    ///
    /// A deployed change of the pipeline (a release) may have to retract the view's rows from the sink. If the table
    /// has lost records by then, only the view still has these rows. The release then injects their retractions just
    /// after the filter, so they bypass it; see `SinkInput.wayBack(into:)`.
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
