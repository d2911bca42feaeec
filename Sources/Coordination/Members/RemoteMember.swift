internal import Actors
internal import Cluster
internal import Dataflow
internal import Log

/// A proxy for the worker threads of another node, so that callers can command them and read their rows as if they were
/// local. It belongs to one generation (one assignment of work to the nodes). Commands go to that node's
/// ``MemberPort``, and reads go over a data connection. A call that gets no answer throws `superseded`.
struct RemoteMember: Member {
    let node: NodeID
    let generation: Generation
    let membership: ClusterContext
    /// Reads the copies of the node's shards if the node does not answer. This is nil if no node keeps copies.
    var standIn: FailoverReader?

    /// How long a change between two steps, or a read, may take.
    static let callLimit = Duration.seconds(60)
    /// The time limit of a scan. A query cancels its own scans when it times out, so this only ends abandoned scans.
    private static let scanLimit = Duration.seconds(3_600)

    private func call<Answer: Sendable>(
        within limit: Duration = callLimit, _ body: @Sendable (MemberPort) async throws -> Answer
    ) async throws(CoordinationError) -> Answer {
        try await membership.actors.callPort(of: node, within: limit, body)
    }

    /// Waits until the node takes part in the generation.
    func begin() async throws(CoordinationError) { try await call { try await $0.begin(generation) } }

    /// Asks the node to open its exchange edges.
    func connect() async throws(CoordinationError) { try await call { try await $0.connect(generation) } }

    /// Tells the node what is committed. Returns when it has taken note.
    func tell(_ notice: CommitNotice) async throws(CoordinationError) {
        try await call(within: .seconds(5)) { try await $0.commit(notice) }
    }

    /// Asks the driver to end its pause between two epochs.
    func hurry() async {
        do throws(CoordinationError) {
            try await call(within: .seconds(1)) { try await $0.hurry() }
        } catch {
            // The driver's pause soon ends by itself.
        }
    }

    func perform<Command: MemberCommand>(_ command: Command) async throws(CoordinationError) -> Command.Answer {
        try await call(within: Command.limit) { try await command.call($0, generation) }
    }

    func rows(_ kind: ShardSet.Kind, of name: RelationID, asOf epoch: Epoch) async throws(CoordinationError) -> [Delta]
    {
        try await rows(RowsRequest(generation: generation, kind: kind, name: name, epoch: epoch))
    }

    func changes(of sink: RelationID, after epoch: Epoch, upTo end: Epoch) async throws(CoordinationError) -> [Delta] {
        try await rows(RowsRequest(generation: generation, kind: .sinks, name: sink, epoch: end, after: epoch))
    }

    func changes(
        ofView view: RelationID, after epoch: Epoch, upTo end: Epoch
    ) async throws(CoordinationError) -> [Delta] {
        try await rows(RowsRequest(generation: generation, kind: .views, name: view, epoch: end, after: epoch))
    }

    func rows(of view: RelationID, asOf epoch: Epoch, key: RowsRequest.Key) async throws(CoordinationError) -> [Delta] {
        var request = RowsRequest(generation: generation, kind: .views, name: view, epoch: epoch)
        request.key = key
        return try await rows(request)
    }

    /// Sends a ``ShardRequest`` to the node, or to the copies of its shards if the node does not answer.
    func fetch(_ request: [UInt8], within limit: Duration) async throws(CoordinationError) -> [UInt8] {
        guard let standIn else { return try await membership.fetchRows(request, node, limit) }
        return try await standIn.fetch(request, within: limit)
    }

    private func rows(_ request: RowsRequest) async throws(CoordinationError) -> [Delta] {
        // The changes of sinks have no copies.
        let bytes: [UInt8] =
            request.kind == .sinks
            ? try await membership.fetchRows(try request.encoded(), node, Self.callLimit)
            : try await fetch(try request.encoded(), within: Self.callLimit)
        do throws(DeltaCodecError) {
            return try DeltaCodec.decodeAll(bytes)
        } catch {
            throw CoordinationError(.superseded, "rows of \"\(request.name.label)\" from \(node): \(error)")
        }
    }

    func rows(
        _ kind: ShardSet.Kind, of name: RelationID, asOf epoch: Epoch, through fragment: QueryFragment
    ) async throws(CoordinationError) -> FragmentRows {
        let request = FragmentRequest(
            generation: generation, shards: kind, name: name, epoch: epoch, fragment: fragment)
        do throws(CoordinationError) {
            let bytes = try await fetch(try request.encoded(), within: Self.scanLimit)
            return try FragmentAnswer.decode(bytes, from: "\(name.label) on \(node)")
        } catch {
            guard error.code == .refused else { throw error }
            // A node refuses a query fragment that its software version cannot decode. Then this node fetches the rows
            // and runs the fragment itself.
            let rows = try await self.rows(kind, of: name, asOf: epoch)
            return await Self.run(fragment, over: rows)
        }
    }

    @concurrent private static func run(_ fragment: QueryFragment, over rows: [Delta]) async -> FragmentRows {
        do throws(QueryError) {
            let runner = try FragmentRunner(fragment)
            try runner.push(rows)
            return .success(try runner.finish())
        } catch {
            return .failure(error)
        }
    }

    /// Returns nil if the node does not answer.
    func sample() async -> MemberFacts? {
        do throws(CoordinationError) {
            return try await call(within: .seconds(2)) { try await $0.sample(generation) }
        } catch {
            return nil
        }
    }

    func facts() async throws(CoordinationError) -> MemberFacts {
        try await call(within: .seconds(2)) { try await $0.facts(generation) }
    }
}
