/// Describes how to compute a view for some vnodes only, as a worker would that owns just these vnodes.
///
/// The last exchanges before the view drop the rows of other vnodes. Operators before these keep all their state.
package struct VNodeSlice: Hashable, Sendable, Codable {
    /// The view's rows that come out right. It may get others, which mean nothing.
    package let rows: VNodeRows
    let exchanges: Set<OperatorID>

    /// nil if no columns say where the rows lie. `nodes` are those that feed the output, in order.
    package init?(_ nodes: [GraphNode], output: OperatorID, vnodes: Range<Int>) {
        var places = RowDistribution()
        for node in nodes { places.add(node) }
        guard case .columns(let columns) = places.place(of: output), !columns.isEmpty else { return nil }
        // An exchange may also feed operators before another one. These need all its rows.
        var (near, far): (Set<OperatorID>, Set<OperatorID>) = ([output], [])
        for node in nodes.reversed() {
            if far.contains(node.id) || node.kind.isExchange {
                far.formUnion(node.inputs)
            } else {
                near.formUnion(node.inputs)
            }
        }
        rows = VNodeRows(columns: columns, vnodes: vnodes)
        exchanges = Set(nodes.filter(\.kind.isExchange).map(\.id)).intersection(near).subtracting(far)
    }
}

extension Worker {
    /// Call it before the first epoch.
    package func keep(only cut: VNodeSlice) {
        for id in cut.exchanges { (nodes[id]?.operation as? ExchangeOperator)?.vnodes = cut.rows.vnodes }
    }
}

extension Delta {
    package func kept(_ wanted: VNodeRows) -> Delta {
        guard count > 0, wanted.columns.allSatisfy(columns.indices.contains) else { return self }
        let own: [Column] = wanted.columns.map { columns[$0] }
        let keys: EncodedKeys = KeyEncoder(types: own.map(\.type), equality: .sql).encode(own, count: count)
        let shift: UInt64 = VNode.shift
        return withExtendedLifetime(keys) {
            kept { wanted.vnodes.contains(VNode.of(hash: keys.hashes[$0], shift: shift)) }
        }
    }
}

extension QueryFragment {
    /// One that gives these rows of a relation as they are. Nodes of an earlier build give all.
    package init(_ rows: VNodeRows?, of types: [DataType]) {
        self.init(nodes: [GraphNode(id: OperatorID(1), kind: .scan(relation: ""), inputs: [], types: types, owner: "")])
        vnodes = rows
    }
}
