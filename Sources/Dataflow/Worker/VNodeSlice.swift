/// Verifying a view means computing it a second time, which may need more memory than is free. So the view can be
/// computed in parts, each with the rows of some *vnodes* (ranges of key hashes). This type describes how to compute
/// one such part.
///
/// An *exchange* is the operator that sends each row to the owner of its vnode. The last exchanges before the view drop
/// the rows of other vnodes. Operators before these exchanges keep all their state. The extensions below set up these
/// exchanges, and select the same vnodes from the view's stored rows.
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
    /// Creates a query fragment that returns these rows of a relation unchanged. A node that runs an earlier version of
    /// Dataprism returns all rows instead.
    package init(_ rows: VNodeRows?, of types: [DataType]) {
        self.init(nodes: [GraphNode(id: OperatorID(1), kind: .scan(relation: ""), inputs: [], types: types, owner: "")])
        vnodes = rows
    }
}
