/// The name of a distributed actor: its node in one incarnation, and its own name there.
///
/// Two incarnations of a node are different targets. A call to an actor of an ended incarnation fails as
/// ``CallStatus/stale``.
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
