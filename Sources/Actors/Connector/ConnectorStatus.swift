/// The state and the counters of a source or a sink, as its status shows them to users.
package struct ConnectorStatus: Sendable, Hashable, Codable {
    package enum State: String, Sendable, Hashable, Codable {
        /// The table has no task: clients push its records, or workers read its virtual topic.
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
    /// For an entry of ``tasks``: the task's number, from 0.
    package var task: Int?

    /// Whether an error keeps the connector from working. ``lastError`` says which.
    package var isFailing: Bool { (state == .waiting || state == .stopped) && lastError != nil }

    package init(connector: String, state: State) {
        self.connector = connector
        self.state = state
        records = 0
        bytes = 0
        restarts = 0
    }
}

extension ConnectorStatus {
    /// Sums up the tasks of one source. It has the state of the task that needs attention most. nil for no tasks.
    package init?(tasks: [ConnectorStatus]) {
        let order: [State] = [.stopped, .waiting, .starting, .running, .paused, .finished, .passive]
        let tasks: [ConnectorStatus] = tasks.sorted { $0.task ?? 0 < $1.task ?? 0 }
        guard let worst: ConnectorStatus = order.lazy.compactMap({ state in tasks.first { $0.state == state } }).first
        else { return nil }
        self = worst
        guard worst.task != nil else { return }
        func sum(_ values: [Int64]) -> Int64? { values.isEmpty ? nil : values.reduce(0, +) }
        (task, self.tasks) = (nil, tasks)
        (records, bytes, restarts) = tasks.reduce((0, 0, 0)) {
            (all: (Int64, Int64, Int64), one: ConnectorStatus) in
            (all.0 + one.records, all.1 + one.bytes, all.2 + one.restarts)
        }
        let nodes: [String] = Set(tasks.compactMap(\.node)).sorted()
        node = nodes.isEmpty ? nil : nodes.joined(separator: ", ")
        lastError = worst.lastError ?? tasks.lazy.compactMap(\.lastError).first
        var seen: Set<String> = []
        let notes: [String] = tasks.flatMap { $0.notes ?? [] }.filter { seen.insert($0).inserted }
        self.notes = notes.isEmpty ? nil : notes
        let lags: [SourceLag] = tasks.compactMap(\.behind)
        guard !lags.isEmpty else { return }
        behind = SourceLag(
            records: sum(lags.compactMap(\.records)), microseconds: lags.compactMap(\.microseconds).max(),
            heldBytes: sum(lags.compactMap(\.heldBytes)))
    }
}
