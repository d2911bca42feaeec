/// A node's description of itself when it joins. It does not change during that incarnation.
package struct NodeDescription: Hashable, Sendable, Codable {
    /// Where other nodes reach it.
    package var cluster: Endpoint
    /// Where clients reach it. nil if it serves no clients.
    package var http: Endpoint?
    /// Its number of worker threads, 1 to 256. This is its capacity.
    package var workers: Int
    /// Nodes in one zone may fail together. Empty if there are no zones.
    package var zone: String
    /// The build, as `dataprism --version` prints it.
    package var build: String
    package var wire: WireVersions
    /// Set if it was started with `--safe`. The pipeline is paused while such a node has a share of the work.
    package var isSafe: Bool?
    /// The keys of the items of its plug-ins. nil if it has none.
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
