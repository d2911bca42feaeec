/// The commands that administrators have given to a sink or a source, as the catalog stores them.
package struct SinkOrders: Hashable, Sendable, Codable {
    /// Whether the sink is paused. It then writes nothing, and its changes wait.
    package var isPaused: Bool = false
    /// The place of a refused row that is to become a dead letter. No later row has the same place.
    package var skipped: String?
    /// For a source: the catalog's version when it was last told to begin again.
    package var resetAt: Int64?
    /// For a source: the catalog's version when it was last told to try again after it had stopped.
    package var retriedAt: Int64?
    /// For a source: the newest ``SchemaChange/token``s that a release has accepted.
    package var accepted: [String]?

    /// The value for ``resetAt`` that a statement uses when it does not know the catalog's version.
    package static let withThisChange: Int64 = .max

    package init() {}
}
