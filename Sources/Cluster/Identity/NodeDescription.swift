/// What a node tells the cluster about itself when it joins: its addresses, its capacity and its software. The
/// description does not change until the node joins again as a new incarnation.
package struct NodeDescription: Hashable, Sendable, Codable {
    /// The address at which other nodes reach this node.
    package var cluster: Endpoint
    /// The address at which clients reach this node, or nil if it serves no clients.
    package var http: Endpoint?
    /// The node's number of worker threads, from 1 to 256, which is its capacity.
    package var workers: Int
    /// Nodes in one zone may fail together. Empty if there are no zones.
    package var zone: String
    /// The build, as `dataprism --version` prints it.
    package var build: String
    package var wire: WireVersions
    /// Set if the node was started with `--safe`. The pipeline is paused while such a node has a share of the work.
    package var isSafe: Bool?
    /// The keys of the items that the node's plug-ins provide, or nil if it has none.
    package var plugins: [String]?

    package init(
        cluster: Endpoint, http: Endpoint? = nil, workers: Int, zone: String = "", build: String = "",
        wire: WireVersions = .used
    ) {
        self.cluster = cluster
        self.http = http
        self.workers = workers
        self.zone = zone
        self.build = build
        self.wire = wire
    }
}
