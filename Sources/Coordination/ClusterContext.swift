internal import Actors
package import Cluster

/// What a process needs to be a node of a cluster: its identity, and the ways to reach the other nodes.
///
/// The caller that owns the network passes this to ``NodeRuntime``. A runtime without a cluster context runs alone.
package struct ClusterContext: Sendable {
    package var name: NodeName
    /// Identifies the data directory as long as it exists.
    package var directory: String
    package var description: NodeDescription
    /// The number of vnodes that the cluster must have, or nil to accept any number.
    package var vnodes: Int?
    /// The actor system through which this node calls other nodes.
    package var actors: ClusterActorSystem
    /// Asks a node to serve a ``RowsRequest`` within a time limit. It sends the request's bytes and returns the bytes
    /// of deltas. It throws what the other node threw.
    package var fetchRows: @Sendable (_ request: [UInt8], NodeID, Duration) async throws(CoordinationError) -> [UInt8]
    /// Sends a membership message and never waits. If the message certainly cannot arrive, its sequence number comes
    /// back through ``NodeRuntime/gossipFailed(sequence:)``.
    package var gossip: @Sendable (_ bytes: [UInt8], _ sequence: UInt32?, NodeID) -> Void
    /// Reports where nodes are and which incarnation this one has, according to the control log.
    package var located: @Sendable (_ own: NodeID?, _ nodes: [NodeID: Endpoint]) -> Void
    /// Makes the transport accept incoming streams for this exchange only, in place of the previous exchange.
    package var acceptEdges: @Sendable (NodeExchange) -> Void
    /// Provides the connection for exchange streams to a node.
    package var connectEdges: NodeExchange.Connect

    package init(
        name: NodeName, directory: String, description: NodeDescription, actors: ClusterActorSystem,
        fetchRows:
            @escaping @Sendable (_ request: [UInt8], NodeID, Duration) async throws(CoordinationError) -> [UInt8],
        gossip: @escaping @Sendable (_ bytes: [UInt8], _ sequence: UInt32?, NodeID) -> Void,
        located: @escaping @Sendable (NodeID?, [NodeID: Endpoint]) -> Void,
        acceptEdges: @escaping @Sendable (NodeExchange) -> Void,
        connectEdges: @escaping NodeExchange.Connect
    ) {
        self.name = name
        self.directory = directory
        self.description = description
        self.actors = actors
        self.fetchRows = fetchRows
        self.gossip = gossip
        self.located = located
        self.acceptEdges = acceptEdges
        self.connectEdges = connectEdges
    }
}
