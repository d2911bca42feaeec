/// Describes how to compute only a part of a view: the rows of some *vnodes* (ranges of key hashes). Such a part needs
/// less state than the whole view.
///
/// The last exchanges before the view drop the rows of other vnodes. Operators before these exchanges keep all their
/// state.
package struct VNodeSlice: Hashable, Sendable, Codable {
    /// The view's rows that are computed correctly. The view may get other rows too, which mean nothing.
    package let rows: VNodeRows
    let exchanges: Set<OperatorID>

    /// nil if no columns say where the rows lie. `nodes` are those that feed the output, in order.
    package init?(_ nodes: [GraphNode], output: OperatorID, vnodes: Range<Int>) {
        var places = RowDistribution()
        for node in nodes { places.add(node) }
        guard case .columns(let columns) = places.place(of: output), !columns.isEmpty else { return nil }
        // An exchange may also feed operators that lie before another exchange. Those operators need all its rows.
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
    /// Makes the slice's exchanges drop the rows of other vnodes. Call it before the first epoch.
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
    /// Creates a fragment that returns these rows of a relation unchanged. Nodes of an earlier build return all rows.
    package init(_ rows: VNodeRows?, of types: [DataType]) {
        self.init(nodes: [GraphNode(id: OperatorID(1), kind: .scan(relation: ""), inputs: [], types: types, owner: "")])
        vnodes = rows
    }
}
