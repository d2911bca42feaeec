/// The commands that administrators have given to a sink or a source, such as to pause, to skip a refused row or to try
/// again. The catalog stores them with the relation, so they survive restarts and reach whichever node runs it.
package struct SinkOrders: Hashable, Sendable, Codable {
    /// Whether the sink is paused. It then writes nothing, and its changes wait.
    package var isPaused: Bool = false
    /// The position of a row that the target has refused, and that the sink is to set aside as a dead letter. No later
    /// row has the same position.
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
