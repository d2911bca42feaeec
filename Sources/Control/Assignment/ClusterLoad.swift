package import Cluster
package import Dataflow

/// What one node has measured for the placement of vnodes.
package struct NodeLoad: Hashable, Sendable, Codable {
    /// The memory that it has for state, and whether more can go to its disk.
    package var room: Int
    package var hasDisk: Bool
    /// Whether it drives epochs that have recovered, and whether views are being built there.
    package var drives: Bool = false
    package var hasBackfills: Bool = false
    /// How many of its workers were busy on average.
    package var busy: Double = 0
    /// Its rows are those of a minute. nil if it has no workers, or if they have not answered.
    package var vnodes: VNodeLoad?

    package init(room: Int, hasDisk: Bool) {
        self.room = room
        self.hasDisk = hasDisk
    }
}

/// What all nodes have measured at about one time.
package struct ClusterLoad: Hashable, Sendable {
    /// When they were asked, and who owned the vnodes then.
    package let time: Instant
    let assignment: Assignment
    package let nodes: [NodeID: NodeLoad]
    package private(set) var bytes: [Int]
    package private(set) var rows: [Int]

    package init(_ nodes: [NodeID: NodeLoad], in assignment: Assignment, at time: Instant) {
        self.time = time
        self.assignment = assignment
        self.nodes = nodes
        bytes = assignment.owners.map { _ in 0 }
        rows = bytes
        for case let own? in nodes.values.map(\.vnodes)
        where own.bytes.count == bytes.count && own.rows.count == rows.count {
            bytes = zip(bytes, own.bytes).map(+)
            rows = zip(rows, own.rows).map(+)
        }
        // The vnodes of a node that has not answered are probably like the others.
        let unknown: [Int] = bytes.indices.filter { nodes[assignment.owner(ofVNode: $0).node]?.vnodes == nil }
        let mean: Int = bytes.reduce(0, +) / max(bytes.count - unknown.count, 1)
        for vnode in unknown { bytes[vnode] = mean }
        // A backfill keeps workers busy with rows that are not counted.
        if nodes.values.contains(where: \.hasBackfills) { rows = rows.map { _ in 0 } }
    }

    var isComplete: Bool { assignment.nodes.allSatisfy { nodes[$0]?.vnodes != nil } }
}
