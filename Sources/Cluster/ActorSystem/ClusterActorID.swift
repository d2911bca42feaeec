/// The address by which any node can call a distributed actor: the actor's node, and the actor's name on that node.
///
/// The address includes the node's incarnation, which is new after each restart, so a call never reaches a later run of
/// the node by mistake. A call to an actor of an ended incarnation fails as ``CallStatus/stale``.
package struct ClusterActorID: Hashable, Sendable, Codable, CustomStringConvertible {
    package let node: NodeID
    /// The actor's name on its node. `/` separates its parts.
    package let name: String

    /// Longer names are refused on the wire.
    package static let nameBytesMax = 255

    package init(node: NodeID, name: String) {
        self.node = node
        self.name = name
    }

    package var description: String { "\(node)/\(name)" }
}
