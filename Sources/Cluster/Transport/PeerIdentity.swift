/// Who is at the other end of a connection between nodes, as the handshake has established, and which version of the
/// wire protocol both sides use on that connection.
package struct PeerIdentity: Sendable, Hashable, CustomStringConvertible {
    /// The peer's name and incarnation (the number of its present run). The incarnation is ``noIncarnation`` until the
    /// peer has joined the cluster.
    package var node: NodeID
    package var wireVersion: Int

    /// Stands for the incarnation of a node that has not joined yet.
    package static let noIncarnation = Incarnation(-1)

    package init(node: NodeID, wireVersion: Int) {
        self.node = node
        self.wireVersion = wireVersion
    }

    package var description: String { node.description }
}

/// The purpose of a connection. Each purpose has connections of its own, so that large data never delays a probe.
///
/// The raw values are part of the wire format.
package enum ConnectionPurpose: UInt8, Sendable, CaseIterable {
    case membership = 1
    case control = 2
    case data = 3
}
