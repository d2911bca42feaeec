package import Cluster
package import Dataflow

// The measured memory and work of the nodes and of their vnodes (fixed shares of all keys, which can move between
// nodes). Each node reports a `NodeLoad`. `ClusterLoad` combines these reports, and corrects figures that are missing
// or would mislead. The coordinator (the node that assigns work) places vnodes by the result, so that the load is
// spread evenly.

/// The load that one node has measured.
package struct NodeLoad: Hashable, Sendable, Codable {
    /// The memory that the node has for state, and whether more state can go to its disk.
    package var room: Int
    package var hasDisk: Bool
    /// Whether the node runs the pipeline's epochs (its numbered steps) and has finished recovering, and whether views
    /// are being built there.
    package var drives: Bool = false
    package var hasBackfills: Bool = false
    /// How many of its workers were busy on average.
    package var busy: Double = 0
    /// The bytes of each vnode and its rows per minute. It is nil if the node has no workers, or if they have not
    /// answered.
    package var vnodes: VNodeLoad?

    package init(room: Int, hasDisk: Bool) {
        self.room = room
        self.hasDisk = hasDisk
    }
}

/// The load that all nodes have measured at about the same time.
package struct ClusterLoad: Hashable, Sendable {
    /// When the nodes were asked, and who owned the vnodes then.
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
        // A backfill (building a new view from old records) keeps workers busy with rows that are not counted.
        if nodes.values.contains(where: \.hasBackfills) { rows = rows.map { _ in 0 } }
        weighHotVNodes()
    }

    /// Below this share of its time, a worker is mostly busy with epochs, however few rows it has.
    static let busyMin: Double = 0.3

    /// This load without the row counts, unless a node is short of time. Under light work, a node with few vnodes would
    /// look slow, and would get fewer still.
    package var withoutLightWork: ClusterLoad {
        guard nodes.values.allSatisfy({ $0.busy < Self.busyMin }) else { return self }
        var light: ClusterLoad = self
        light.rows = rows.map { _ in 0 }
        return light
    }

    var rowsByNode: [NodeID: Double] {
        rows.indices.reduce(into: [:]) { $0[assignment.owner(ofVNode: $1).node, default: 0] += Double(rows[$1]) }
    }

    /// The median share of a worker's time that one row a minute takes. nil if there are no rows.
    var usualCost: Double? {
        let costs: [Double] = rowsByNode.filter { $0.value > 0 }.map { (nodes[$0.key]?.busy ?? 0) / $0.value }.sorted()
        return costs.isEmpty ? nil : costs[(costs.count - 1) / 2]
    }

    /// Gives a hot vnode more weight if its node seems slow. Its rows are then expensive, and would be just as
    /// expensive on any other node.
    private mutating func weighHotVNodes() {
        guard let usualCost, usualCost > 0 else { return }
        let mean: Int = rows.reduce(0, +) / rows.count
        for (node, own) in rowsByNode {
            guard let hot: Int = assignment.vnodes(of: node).max(by: { rows[$0] < rows[$1] }), rows[hot] > 8 * mean,
                Double(rows[hot]) >= own / 5
            else { continue }
            rows[hot] += Int(min(max((nodes[node]?.busy ?? 0) / usualCost - own, 0), 64 * own))
        }
    }

    var isComplete: Bool { assignment.nodes.allSatisfy { nodes[$0]?.vnodes != nil } }
}
