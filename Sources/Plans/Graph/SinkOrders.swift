/// What operators have told a sink.
package struct SinkOrders: Hashable, Sendable, Codable {
    /// It writes nothing, and its changes wait.
    package var isPaused: Bool = false
    /// The place of a refused row that is to become a dead letter. No later row has the same place.
    package var skipped: String?

    package init() {}
}
