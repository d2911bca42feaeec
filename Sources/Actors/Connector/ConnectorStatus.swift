/// A connector's report about itself.
package struct ConnectorStatus: Sendable, Hashable, Codable {
    package enum State: String, Sendable, Hashable, Codable {
        /// It has no task: clients push the records, or workers read the virtual topic.
        case passive
        case starting, running
        /// A try failed. The next one follows after a delay.
        case waiting
        /// There is nothing more to do.
        case finished
        case stopped
        /// An operator has paused it.
        case paused
    }

    package var connector: String
    /// The node that runs its task. nil if it has no task, and on a single node.
    package var node: String?
    package var state: State
    package var records: Int64
    package var bytes: Int64
    package var restarts: Int64
    package var lastError: String?
    /// Findings about its input, such as columns that are left out.
    package var notes: [String]?
    /// For a sink: how many microseconds the oldest unwritten changes have been waiting.
    package var lag: Int64?
    /// For a sink that waits at a refused row: the row's place (``SinkOrders/skipped``).
    package var refusedAt: String?
    /// For a sink: how many rows have become dead letters since its task began. nil for none.
    package var skipped: Int64?
    /// For a source: how far it is behind.
    package var behind: SourceLag?
    /// For a source with several tasks: the status of each, in order. The other fields then sum them up.
    package var tasks: [ConnectorStatus]?

    /// It does not go on: ``lastError`` says why.
    package var isFailing: Bool { (state == .waiting || state == .stopped) && lastError != nil }

    package init(connector: String, state: State) {
        self.connector = connector
        self.state = state
        records = 0
        bytes = 0
        restarts = 0
    }
}
