internal import Actors
internal import Dataflow
internal import Synchronization

// Lets other nodes help with the first copy of a large database table, that is, with reading the rows that it had
// before change data capture began. The node that reads the change stream lends chunks (ranges of keys) to helper
// nodes, which read them from the database and append them to Dataprism's log.

/// The state of one chunk that was lent to a helper (decision 42).
///
/// The lease moves through the cases of ``Stage``: the chunk's bounds are found, the helper gets an ``Order``, and the
/// helper appends the rows together with an ``Answer``. Orders and answers travel as *positions*, the named values that
/// a source stores in the log.
final class ChunkLease: Sendable {
    /// Tells the helper which rows to read.
    struct Order: Sendable, Codable {
        let ticket: UInt64
        let server: String
        let schema: TableSchema
        let binding: TableBinding
        let conditions: [String]
    }

    /// A helper's answer, which is appended together with the rows. A helper offers its help with the ticket 0.
    struct Answer: Sendable, Codable {
        var ticket: UInt64 = 0
        var rowCount: Int = 0
        /// Once the stream has reached this offset, it has all changes that the helper has seen.
        var offset: UInt64 = 0
        var failure: String?
        /// See ``RefusedKeys/hashes``.
        var refused: Set<UInt64>?
    }

    enum Stage: Sendable {
        case cutting
        case cut(Order)
        case ordered(ticket: UInt64, at: ContinuousClock.Instant)
        case answered(Answer)
        /// The changes that the chunk's rows may have overwritten were appended again, or the chunk was never ordered.
        case settled
        case abandoned
    }

    let topic: String
    let server: String
    private let state: Mutex<Stage> = Mutex(.cutting)

    init(topic: String, server: String) { (self.topic, self.server) = (topic, server) }

    var stage: Stage { state.withLock { $0 } }

    /// Moves to the next stage, unless the lease is already settled or abandoned. These two stages are final.
    func advance(to next: Stage) {
        state.withLock { stage in
            switch stage {
            case .settled, .abandoned: break
            default: stage = next
            }
        }
    }

    /// The names of the stored positions: `wanted` asks for help, and the two prefixes stand before a helper's name.
    static let (wanted, orderPrefix, answerPrefix): (String, String, String) = ("help", "order/", "answer/")
}

/// Manages the ``ChunkLease``s of a capture on the node that reads the stream. It asks other nodes for help, gives
/// chunks to the nodes that offer it, and takes a chunk back from a helper that is too slow.
final class ChunkLeases {
    private let task: SourceTask
    /// The current lease of each helper, by the helper's name.
    private var leases: [String: ChunkLease] = [:]
    private var offers: Set<String> = []
    private var failed: Set<String> = []
    private var isAsking: Bool = false
    private var due: ContinuousClock.Instant = .now

    /// A helper that takes longer for a chunk gets no more.
    private static let timeout: Duration = .seconds(20)
    static let pollInterval: Duration = .milliseconds(10)

    init(_ task: SourceTask) { self.task = task }

    /// Lends the table's next chunk. Returns nil if no helper is free, or if helpers are already all but one of the
    /// `readers`.
    func lend(_ table: CapturedTable, readers: Int) -> ChunkLease? {
        guard leases.count < readers - 1, let server: String = table.state?.server,
            let helper: String = offers.subtracting(failed).subtracting(leases.keys).randomElement()
        else { return nil }
        leases[helper] = ChunkLease(topic: table.fed.schema.topic, server: server)
        return leases[helper]
    }

    /// Shuts out the helpers of an earlier task. Afterwards no chunk of theirs can reach the log.
    func recallAll() async throws(ConnectorError) {
        try await recall(Self.helpers(ChunkLease.orderPrefix, in: await task.positions()))
        try await forget()
    }

    /// Shuts out the helpers of abandoned leases. Call it before a batch is submitted, and before a copy begins.
    func recallAbandoned(of tables: CapturedTables) async throws(ConnectorError) {
        while let (helper, lease) = leases.first(where: { if case .abandoned = $0.value.stage { true } else { false } })
        {
            try await recall([helper])
            leases[helper] = nil
            tables.all.first { $0.fed.schema.topic == lease.topic }?.repairAfterLeases()
        }
    }

    /// Adds new orders to a batch, and takes the answers.
    func exchange(_ batch: inout TaskBatch, _ tables: CapturedTables) async throws(ConnectorError) {
        let wants: Bool = !leases.isEmpty || tables.all.contains(where: \.wantsHelp)
        if wants, !isAsking { batch.set(ChunkLease.wanted, to: []) }
        if !wants, isAsking { try await forget() }
        isAsking = wants
        guard wants else { return }
        var positions: [String: [UInt8]] = [:]
        if .now >= due {
            positions = try await task.positions()
            offers = Set(Self.helpers(ChunkLease.answerPrefix, in: positions))
            due = .now + Self.pollInterval * (offers.isEmpty ? 20 : 1)
        }
        for (helper, lease) in leases {
            switch lease.stage {
            case .cut(let order):
                batch.set(ChunkLease.orderPrefix + helper, to: try StoredJSON.bytes(order))
                lease.advance(to: .ordered(ticket: order.ticket, at: .now))
            case .ordered(let ticket, let time) where !positions.isEmpty:
                var answer: ChunkLease.Answer =
                    try StoredJSON.value(positions[ChunkLease.answerPrefix + helper]) ?? .init()
                guard answer.ticket == ticket || .now > time + Self.timeout else { continue }
                if answer.ticket != ticket { answer.failure = "no answer in \(Self.timeout)" }
                if let failure: String = answer.failure {
                    failed.insert(helper)
                    task.note("a node no longer helps with copies: \(failure)")
                }
                lease.advance(to: .answered(answer))
            case .settled: leases[helper] = nil
            default: break
            }
        }
    }

    /// Fences the helpers, so that the log refuses their further appends. An empty order stays in the log for each
    /// helper, so that the next task fences it if this task ends first.
    private func recall(_ helpers: [String]) async throws(ConnectorError) {
        var batch: TaskBatch = TaskBatch()
        for helper in helpers { batch.set(ChunkLease.orderPrefix + helper, to: []) }
        try await task.append(batch)
        for helper in helpers { try await task.fence(helper: helper) }
    }

    private func forget() async throws(ConnectorError) {
        (offers, failed) = ([], [])
        try await task.flush()
        try await task.removePositions {
            $0 == ChunkLease.wanted || $0.hasPrefix(ChunkLease.orderPrefix) || $0.hasPrefix(ChunkLease.answerPrefix)
        }
    }

    private static func helpers(_ prefix: String, in positions: [String: [UInt8]]) -> [String] {
        positions.keys.filter { $0.hasPrefix(prefix) }.map { String($0.dropFirst(prefix.count)) }
    }
}
