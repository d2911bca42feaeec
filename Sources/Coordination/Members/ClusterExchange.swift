package import Actors
package import Cluster

/// The streams between this node's workers and those of a generation's other nodes.
package protocol ClusterExchange: ExchangeLink {
    /// Provides a connection for streams to a node.
    typealias Connect = @Sendable (NodeID) async throws(CallError) -> PeerConnection

    /// Accepts a stream of another node.
    func accept(_ stream: ByteStream, metadata: [UInt8]) throws(CallError) -> StreamReceiver
    /// Opens the streams that are needed from the start. All nodes accept them by then.
    func open(_ connect: Connect) async throws(CoordinationError)
    /// Opens streams and resumes them until the task is cancelled.
    func run(_ connect: @escaping Connect) async
    /// Accepts nothing more, because this node has read that the generation is over. The streams end with ``close()``,
    /// when the workers have stopped.
    func fence()
    /// Ends all streams. Messages on the way are dropped.
    func close()
}
