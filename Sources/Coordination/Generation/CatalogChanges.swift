internal import Actors
package import Cluster
package import Dataflow
internal import Log

/// A change of the catalog that the driver must decide.
package struct ChangeRequest: Sendable, Hashable, Codable {
    package var after: Int64
    package var deployments: [Deployment]
    package var drops: [String]
    /// Suspended views to build again. nil if there are none.
    package var resumes: [String]?
    /// Whether a snapshot is wanted instead of a change. nil if not.
    package var snapshot: Bool?
    /// Whether it only tells that the newest snapshot is damaged. nil if not.
    package var isDamaged: Bool?
    /// The node that the client asked, as its life. nil if that is the driver itself.
    package var askedOf: Incarnation?

    package init(after: Int64, deployments: [Deployment] = [], drops: [String] = [], askedOf: Incarnation? = nil) {
        self.after = after
        self.askedOf = askedOf
        self.deployments = deployments
        self.drops = drops
    }
}

/// The result of a decided change.
package struct ChangeAnswer: Sendable, Hashable, Codable {
    /// The version that the change created.
    package var version: Int64
    /// What has been committed since.
    package var notice: CommitNotice

    package init(version: Int64, notice: CommitNotice) {
        self.version = version
        self.notice = notice
    }
}

/// Changes of the catalog. The driver decides them, whichever node is asked. Each change is awaited until it has taken
/// effect.
@NodeActor final class CatalogChanges {
    let context: NodeContext
    let control: ControlLog
    let seat: NodeSeat
    let generation: CurrentGeneration
    let served: Served
    let snapshots: Snapshots
    /// The callers that wait until a change has taken effect, by its version.
    private var waiters: [Int64: [CheckedContinuation<Result<Void, CoordinationError>, Never>]] = [:]

    nonisolated init(
        _ context: NodeContext, control: ControlLog, seat: NodeSeat, generation: CurrentGeneration, served: Served,
        snapshots: Snapshots
    ) {
        self.context = context
        self.control = control
        self.seat = seat
        self.generation = generation
        self.served = served
        self.snapshots = snapshots
        generation.finished.listen(self) { $0.finish($1.version, $1.error) }
    }

    var state: ControlState { control.state }

    /// Gives up changes that this node was to make. Another node makes them.
    func abandon() {
        end(
            CoordinationError(
                .indefinite, "the change is in the control log; another node has become the coordinator"))
    }

    /// Ends all waits.
    func end(_ error: CoordinationError) {
        for version in waiters.keys.sorted() { finish(version, error) }
    }

    func change(_ request: ChangeRequest) async throws(CoordinationError) -> ChangeAnswer {
        guard generation.leads else { throw served.catchingUp }
        if request.isDamaged == true {
            generation.requestWholeSnapshot()
            // Without input, no snapshot would come by itself and replace the damaged one.
            if generation.progress.isCaughtUp { generation.requestSnapshot() }
        }
        let version =
            if request.isDamaged == true {
                state.version
            } else if request.snapshot == true {
                try await snapshots.make()
            } else if request.resumes != nil {
                try await resume(request)
            } else {
                request.drops.isEmpty ? try await deploy(request) : try await drop(request)
            }
        return ChangeAnswer(version: version, notice: generation.notice)
    }

    /// Lets the driver decide a change. nil if this node is the driver.
    private func forward(_ request: ChangeRequest) async throws(CoordinationError) -> Int64? {
        guard let cluster = context.cluster else { return nil }
        guard let driver = seat.gate?.driver else { throw served.catchingUp }
        guard !generation.leads else { return nil }
        if !request.deployments.isEmpty { try await checkReads(driver, record(of: request)) }
        let answer = try await cluster.actors.callPort(
            of: driver, within: context.configuration.changeLimit, unanswered: .indefinite
        ) { try await $0.change(request) }
        do throws(CoordinationError) {
            try await served.take(answer.notice)
        } catch {
            // The change is decided. This node will see it with the next generation.
            guard error.code == .superseded else { throw error }
        }
        return answer.version
    }

    func deploy(_ request: ChangeRequest) async throws(CoordinationError) -> Int64 {
        if let version = try await forward(request) { return version }
        try checkReady()
        try checkVersion(request.after)
        try checkCount(request.deployments.count)
        var deploy = record(of: request)
        try await resolveTopics(of: &deploy)
        try generation.progress.checkReadable(request.deployments, state)
        for name in request.deployments.flatMap(\.relation.dependencies) {
            if let reason = state.suspension(of: name) { throw CoordinationError(.refused, reason) }
        }
        try control.trial(.deploy(deploy))
        try tryInstalling(request.deployments)
        try await checkMembersRead(deploy)
        return try await decide(.deploy(deploy))
    }

    func drop(_ request: ChangeRequest) async throws(CoordinationError) -> Int64 {
        if let version = try await forward(request) { return version }
        // Drops are also accepted during a replay, because the dropped relation may be what makes it long.
        guard generation.leads else { throw served.catchingUp }
        try checkVersion(request.after)
        let (author, askedOf) = authors(of: request)
        let record = ControlRecord.drop(
            .init(after: request.after, names: request.drops, author: author, askedOf: askedOf))
        try control.trial(record)
        return try await decide(record)
    }

    /// Makes a snapshot now. Returns its epoch.
    func makeSnapshot() async throws(CoordinationError) -> Int64 {
        var request = ChangeRequest(after: -1, askedOf: seat.own?.incarnation)
        request.snapshot = true
        if let epoch = try await forward(request) { return epoch }
        return try await snapshots.make()
    }

    /// Tells the driver, so that its next snapshot is whole.
    func reportDamagedSnapshot() async throws(CoordinationError) {
        guard state.readsPackedSnapshots else { throw CoordinationError(.refused, "a node runs an older build") }
        var request = ChangeRequest(after: -1, askedOf: seat.own?.incarnation)
        request.isDamaged = true
        if try await forward(request) == nil { _ = try await change(request) }
    }

    /// Builds suspended views again.
    func resume(_ request: ChangeRequest) async throws(CoordinationError) -> Int64 {
        if let version = try await forward(request) { return version }
        guard generation.leads else { throw served.catchingUp }
        let (author, askedOf) = authors(of: request)
        let record = ControlRecord.resume(.init(names: request.resumes ?? [], author: author, askedOf: askedOf))
        let resumed = try control.trial(record)
        if let table = resumed.cutTable(neededFor: Set(request.resumes ?? [])) {
            throw CoordinationError(.refused, resumed.cutReason(table))
        }
        return try await decide(record)
    }

    /// The record that creates what is asked for, but for its topics.
    private func record(of request: ChangeRequest) -> ControlRecord.Deploy {
        let (author, askedOf) = authors(of: request)
        var deploy = ControlRecord.Deploy(
            after: request.after, deployments: request.deployments, start: Frontier(), partitions: [:], author: author,
            askedOf: askedOf)
        deploy.wire = WireVersions.relations
        return deploy
    }

    /// Who appends the record, and which node was asked if that is another one.
    private func authors(of request: ChangeRequest) -> (author: Incarnation?, askedOf: Incarnation?) {
        let author = seat.own?.incarnation
        return (author, request.askedOf == author ? nil : request.askedOf)
    }

    /// Checks that changes can be decided here.
    private func checkReady() throws(CoordinationError) {
        try served.check()
        guard generation.progress.isCaughtUp else { throw served.catchingUp }
    }

    private func checkVersion(_ version: Int64) throws(CoordinationError) {
        guard version == state.catalogVersion else {
            throw CoordinationError(.conflict, "the catalog version is \(state.catalogVersion), not \(version)")
        }
    }

    /// Each relation costs all epochs and all later changes something.
    private func checkCount(_ new: Int) throws(CoordinationError) {
        let count = state.catalog.relations.count
        guard count + new > Catalog.relationsMax else { return }
        throw CoordinationError(
            .refused,
            "a pipeline has \(Catalog.relationsMax) relations at most, and this one has \(count): drop some, or run another node with its own log"
        )
    }

    /// Finds the topics of new tables, and creates stored ones. Also fixes their partitions and where reading starts.
    private func resolveTopics(of deploy: inout ControlRecord.Deploy) async throws(CoordinationError) {
        var start = Frontier()
        // Read once: a statement may create many tables.
        var existing: [String: Int]?
        for deployment in deploy.deployments {
            guard case .table(let schema) = deployment.relation.kind else { continue }
            guard !schema.topic.hasPrefix(PlatformTopic.prefix) else {
                throw CoordinationError(.refused, "topic names that begin with \(PlatformTopic.prefix) are reserved")
            }
            if schema.retention != nil, context.configuration.snapshots == nil {
                throw CoordinationError(
                    .refused, "the retention of \"\(schema.name)\" needs snapshots: start the nodes with --snapshots")
            }
            let plan: TopicPlan
            do throws(OptionError) {
                plan = try TopicPlan(schema)
            } catch {
                throw CoordinationError(.refused, error.description)
            }
            if let topic = state.topics[schema.topic] {
                deploy.partitions[schema.topic] = topic.partitionCount
                if topic.plan.origin.isStored { start = try await earliest(topic.partitions, into: start) }
                continue
            }
            switch plan.origin {
            case .generator(let options):
                deploy.partitions[schema.topic] = options.partitions
            case .files(let options):
                let files: [String]
                do throws(ConnectorError) {
                    files = try await context.files.files(matching: options.path)
                } catch {
                    throw CoordinationError(.refused, error.message)
                }
                guard (1...TopicPlan.partitionsMax).contains(files.count) else {
                    throw CoordinationError(
                        .refused, "\"\(options.path)\" names \(files.count) files, not 1 to \(TopicPlan.partitionsMax)")
                }
                do throws(ConnectorError) {
                    try await context.files.check(files)
                } catch {
                    throw CoordinationError(.refused, error.message)
                }
                deploy.partitions[schema.topic] = files.count
                deploy.files[schema.topic] = files
            case .kafka(let options):
                let topic = KafkaTopicEnds(options, Secrets(folders: context.configuration.fileFolders))
                do throws(ConnectorError) {
                    let starts = try await topic.starts()
                    deploy.partitions[schema.topic] = starts.count
                    deploy.files[schema.topic] = KafkaTopicOptions.texts(starts)
                } catch {
                    throw CoordinationError(.refused, error.message)
                }
                await topic.close()
            case .stored:
                let count = try await makeTopic(schema.topic, partitions: plan.partitions, &existing)
                deploy.partitions[schema.topic] = count
                start = try await earliest((0..<count).map { TopicPartition(schema.topic, $0) }, into: start)
            }
        }
        deploy.start = start.token
    }

    /// The number of partitions of a topic that exists now.
    private func makeTopic(
        _ name: String, partitions: Int?, _ existing: inout [String: Int]?
    ) async throws(CoordinationError) -> Int {
        if existing == nil {
            let topics = try await context.once { () async throws(LogError) in try await context.log.topics() }
            existing = Dictionary(topics.map { ($0.name, $0.configuration.partitions) }) { $1 }
        }
        if let count = existing?[name] { return count }
        // Epochs would take the new topic's first records for ones that they have covered.
        guard !generation.progress.begun.frontier.offsets.keys.contains(where: { $0.topic == name }) else {
            throw CoordinationError(
                .refused, "topic \"\(name)\" was deleted after it was read; choose another name with topic = '…'")
        }
        let count = partitions ?? context.configuration.partitionsDefault
        try await context.once { () async throws(LogError) in
            try await context.log.createTopic(name, TopicConfiguration(partitions: count))
        }
        existing?[name] = count
        return count
    }

    private func earliest(_ partitions: [TopicPartition], into start: Frontier) async throws(CoordinationError)
        -> Frontier
    {
        var start = start
        let bounds = try await context.once { () async throws(LogError) in try await context.log.bounds(partitions) }
        for (partition, bounds) in bounds { start[partition] = bounds.earliest }
        return start
    }

    /// Checks that workers can install the graph, before the record is durable. Otherwise every start would fail on it.
    private func tryInstalling(_ deployments: [Deployment]) throws(CoordinationError) {
        let new = deployments.flatMap(\.graph.nodes)
        let read = Set(new.flatMap(\.inputs)).subtracting(new.map(\.id))
        // Of what is there only the types matter.
        let inputs = state.nodes.filter { read.contains($0.id) }.map {
            GraphNode(id: $0.id, kind: .source(table: $0.owner), inputs: [], types: $0.types, owner: $0.owner)
        }
        do throws(GraphError) {
            try Worker(index: 0, workerCount: 1).install(inputs + new, outlets: TrialOutlets())
        } catch {
            throw CoordinationError(.refused, "\(error)")
        }
    }

    /// Appends the record, reads it back, and waits until it has taken effect.
    private func decide(_ record: ControlRecord) async throws(CoordinationError) -> Int64 {
        let offset = try await control.decide(record)
        try await activation(of: offset)
        return offset
    }

    private func activation(of version: Int64) async throws(CoordinationError) {
        guard generation.progress.pending.contains(version) else { return }
        if served.phase == .stopped { throw CoordinationError(.stopped, "the node is stopping") }
        generation.bell.ring()
        let result = await withCheckedContinuation { continuation in
            waiters[version, default: []].append(continuation)
        }
        try result.get()
    }

    /// The change has taken effect, or never will.
    private func finish(_ version: Int64, _ error: CoordinationError?) {
        let result: Result<Void, CoordinationError> = error.map { .failure($0) } ?? .success(())
        for waiter in waiters.removeValue(forKey: version) ?? [] { waiter.resume(returning: result) }
    }
}

/// Takes the rows of a trial installation. There are none.
private final class TrialOutlets: OutletProvider {
    private final class Nowhere: Outlet {
        func consume(_ delta: Delta) {}
    }

    func outlet(view: OperatorKind.View, types: [DataType]) -> any Outlet { Nowhere() }
    func outlet(sink: OperatorKind.Sink, types: [DataType]) -> any Outlet { Nowhere() }
    func errorOutlet(owner: String) -> any Outlet { Nowhere() }
}
