package import Actors
package import Cluster
package import Dataflow
package import Distributed
package import Log

/// The remote interface of a node: the calls that nodes make to each other. Every node has one such actor, named
/// ``MemberPort/name``, which passes each call on to the component that handles it.
///
/// The caller's identity comes from the connection, never from the message. A call that changes a generation is
/// accepted only if this node takes part in that generation, according to the control log, and if the caller is its
/// driver. If the node has not read that far, it refuses the call and reads on.
///
/// Methods throw ``CoordinationError`` for errors of their own. After any other failure, the call may or may not have
/// run.
///
/// The driver is the node that commands the workers of all nodes, and a generation is one numbered assignment of work
/// to nodes. The control log is the ordered list of the decisions of the cluster.
package distributed actor MemberPort {
    package typealias ActorSystem = ClusterActorSystem

    package static let name = "member"

    private let current: CurrentGeneration
    private let generations: Generations
    private let changes: CatalogChanges
    private let reports: Reports
    private let lockClient: LockClient
    private let positions: SourcePositions

    init(
        current: CurrentGeneration, generations: Generations, changes: CatalogChanges, reports: Reports,
        lockClient: LockClient, positions: SourcePositions, actorSystem: ClusterActorSystem
    ) {
        self.actorSystem = actorSystem
        self.current = current
        self.generations = generations
        self.changes = changes
        self.reports = reports
        self.lockClient = lockClient
        self.positions = positions
    }

    /// Every method, by its name on the wire.
    package static func table() async -> ActorMethodTable {
        var table = ActorMethodTable()
        await table.method("member.begin", of: Self.self) { try await $0.begin(0) }
        await table.method("member.connect", of: Self.self) { try await $0.connect(0) }
        await table.method("member.load", of: Self.self) { _ = try await $0.load() }
        await addCommands(to: &table)
        await table.method("member.facts", of: Self.self) { _ = try await $0.facts(0) }
        await table.method("member.commit", of: Self.self) {
            let none = Progress(done: 0, total: 0)
            try await $0.commit(
                CommitNotice(
                    generation: 0, controlVersion: 0, epoch: 0, frontier: Frontier(), clock: nil, activeSince: [:],
                    isReady: false, replay: none, builds: [:]))
        }
        await table.method("member.change", of: Self.self) {
            _ = try await $0.change(.snapshot)
        }
        await table.method("member.replay", of: Self.self) { _ = try await $0.replay(PartialBackfill(), after: 0) }
        await table.method("member.hurry", of: Self.self) { try await $0.hurry() }
        await table.method("member.status", of: Self.self) { _ = try await $0.status() }
        await table.method("member.report", of: Self.self) { _ = try await $0.report() }
        await table.method("member.news", of: Self.self) { _ = try await $0.statusVersion(after: 0) }
        await table.method("member.sample", of: Self.self) { _ = try await $0.sample(0) }
        await table.method("member.measures", of: Self.self) { _ = try await $0.measures(Measures.Wanted()) }
        await table.method("member.understands", of: Self.self) { _ = try await $0.understands("") }
        await table.method("member.write", of: Self.self) { _ = try await $0.write(.isOpen(holder: 0)) }
        await table.method("member.sink", of: Self.self) { _ = try await $0.sink(0, .example) }
        await table.method("member.position", of: Self.self) {
            _ = try await $0.position(
                SourceRequest(
                    source: "", task: 0, version: 0, taskCount: 1, topics: [], question: .mark(coveredBy: Frontier())))
        }
        table.error("coordination", CoordinationError.self)
        return table
    }

    /// Tells the driver that a reader on the calling node waits for an epoch.
    package distributed func hurry() async throws { generations.served.gate.demand.notify() }

    // MARK: Calls from the driver

    /// Returns when the node takes part in the generation and accepts edges from the other nodes.
    package distributed func begin(_ generation: Generation) async throws { _ = try await part(generation) }

    /// Opens the node's edges to the others. All nodes have begun by then.
    package distributed func connect(_ generation: Generation) async throws {
        try await generations.openEdges(of: try await part(generation))
    }

    /// Takes note of what is committed.
    package distributed func commit(_ notice: CommitNotice) async throws {
        try await generations.take(notice, from: ClusterActorSystem.caller)
    }

    /// Runs the next step of this node's task of a sink.
    package distributed func sink(_ generation: Generation, _ request: SinkRequest) async throws -> SinkAnswer {
        let part: Part = try await part(generation)
        return await part.member.sinks.perform(request, in: part.group)
    }

    /// Does what the generation's driver commands (``MemberCommand``).
    func perform<Command: MemberCommand>(_ command: Command, _ generation: Generation) async throws -> Command.Answer {
        try await part(generation).member.perform(command)
    }

    private func part(_ generation: Generation) async throws(CoordinationError) -> Part {
        try await current.part(generation, drivenBy: ClusterActorSystem.caller)
    }

    // MARK: Calls from any node

    package distributed func facts(_ generation: Generation) async throws -> MemberFacts {
        try await current.part(generation).member.facts()
    }

    /// See ``LocalMember/sample()``.
    package distributed func sample(_ generation: Generation) async throws -> MemberFacts {
        try await part(generation).member.sample()
    }

    /// Decides a change of the catalog. This node must be the driver.
    package distributed func change(_ request: DriverRequest) async throws -> ChangeAnswer {
        try await changes.answer(request)
    }

    /// Builds a slice of some views again. This node must be the driver.
    package distributed func replay(_ partialBackfill: PartialBackfill, after version: Int64) async throws
        -> PartialBackfillReport
    {
        try await changes.replay(partialBackfill, after: version, forwards: false)
    }

    /// Handles a request of a transaction that runs on the calling node.
    package distributed func write(_ request: WriteRequest) async throws -> WriteAnswer {
        guard let caller: NodeID = ClusterActorSystem.caller else { return .no }
        return try await lockClient.answer(request, from: caller)
    }

    /// Passes a reader's question to this node's task of a source.
    package distributed func position(_ request: SourceRequest) async -> SourceAnswer {
        await positions.answer(request)
    }

    package distributed func load() async -> NodeLoad { await generations.meter.own() }

    package distributed func status() async -> PipelineStatus { await reports.pipeline() }

    package distributed func report() async -> NodeReport { await reports.own() }

    /// Answers when the node's status may have changed.
    package distributed func statusVersion(after seen: Int64) async -> Int64 {
        await changes.context.statusVersion(after: seen)
    }

    package distributed func measures(_ wanted: Measures.Wanted) async -> Measures { await reports.measures(wanted) }

    /// Whether this build understands a control record in full. `record` is its text.
    package distributed func understands(_ record: String) async throws -> Bool {
        ControlState(changes.context.connectors).understands(ControlCodec.decode(Array(record.utf8)))
    }
}

extension ClusterActorSystem {
    /// Calls another node's ``MemberPort``. Each call may take up to `limit`.
    ///
    /// - Throws: the error that the method threw. For any other failure, an error with the code `unanswered`: the
    ///   method may or may not have run.
    func callPort<Answer: Sendable>(
        of node: NodeID, within limit: Duration, unanswered: CoordinationError.Code = .superseded,
        _ call: @Sendable (MemberPort) async throws -> Answer
    ) async throws(CoordinationError) -> Answer {
        do {
            let port = try MemberPort.resolve(id: ClusterActorID(node: node, name: MemberPort.name), using: self)
            return try await Self.withTimeout(limit) { try await call(port) }
        } catch let error as CoordinationError {
            throw error
        } catch {
            throw CoordinationError(unanswered, "\(node): \((error as? CallError)?.message ?? "\(error)")")
        }
    }
}
