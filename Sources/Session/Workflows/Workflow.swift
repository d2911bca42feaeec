internal import SQL
internal import Coordination
package import Dataflow
internal import Synchronization

/// A job whose state is a record in the list of releases, which the control log has.
///
/// The driver runs it, so it goes on whichever node fails. A session only writes the first record, and waits. Each workflow
/// has a function without effects, which says what is due. So any node can go on at any step.
protocol Workflow: Job {
    var sessions: Sessions { get }
    /// That of its record.
    var number: Int { get }

    mutating func advance(_ release: Release, _ catalog: Catalog, _ version: Int64) async throws(SessionError) -> Wake
}

extension Workflow {
    mutating func step() async throws -> Wake {
        let (catalog, version) = await sessions.coordinator.catalog()
        guard let release: Release = catalog.releases[number], await sessions.coordinator.findsRows else {
            return .on(.catalog, within: .seconds(1))
        }
        return try await advance(release, catalog, version)
    }
}

/// A node that stops ends its jobs first, and then cancels its clients' statements. Long work tells that from a client's cancel.
final class NodeStop: Sendable {
    private let flag = Atomic<Bool>(false)

    var hasBegun: Bool { flag.load(ordering: .acquiring) }

    fileprivate func begin() { flag.store(true, ordering: .releasing) }
}

extension Sessions {
    /// While this node drives, runs the jobs that need SQL. It ends when it is cancelled.
    package func runJobs() async {
        await coordinator.jobs.run { await coordinator.drives ? orders(await coordinator.catalog().0) : [] }
        stop.begin()
    }

    private func orders(_ catalog: Catalog) -> [JobOrder] {
        var orders: [JobOrder] = []
        for release in catalog.releases.all {
            func add(_ kind: String, _ job: any Job) {
                orders.append(JobOrder(kind, of: release.source, key: "\(release.number)", job))
            }
            if release.isKept { add("release", ReleaseWorkflow(sessions: self, number: release.number)) }
            if release.erasure != nil { add("erasure", ErasureWorkflow(sessions: self, number: release.number)) }
            if release.state == .replaying { add("replay", ReplayWorkflow(sessions: self, number: release.number)) }
        }
        for table in catalog.entries(with: .alert) {
            orders.append(
                JobOrder("alert", of: table.name, key: table.id.rawValue, AlertWatch(sessions: self, id: table.id)))
        }
        for table in catalog.relations(with: .recorded) {
            orders.append(
                JobOrder(
                    "calls", of: table.firstName, key: table.questionPrefix,
                    Chore { await self.ask(table.questionPrefix) }))
        }
        return orders + [JobOrder("new columns", NewColumns(sessions: self)), JobOrder("new tables", NewTables(self))]
    }
}

extension News {
    /// As ``next(within:)``, for a client that may cancel.
    package func wait(within limit: Duration = News.silenceMax) async throws(SessionError) {
        guard await next(within: limit) else { throw .cancelled }
    }
}

extension SessionError: JobError {
    /// Whether trying again would not help.
    package var isFinal: Bool {
        guard case .node(let code) = origin else { return code != .queryCanceled }
        return CoordinationError(code, message).isFinal
    }

    /// What a release's record keeps of it, beside the message.
    var failure: Release.Failure {
        guard case .node(let own) = origin else { return Release.Failure(state: code.text, code: nil, hint: hint) }
        return Release.Failure(state: code.text, code: own.rawValue, hint: hint)
    }

    package init(_ failure: Release.Failure, _ message: String) {
        let origin: Origin = failure.code.flatMap(CoordinationError.Code.init).map(Origin.node) ?? .statement
        self.init(origin, SQLState(failure.state), message, hint: failure.hint)
    }

    package init(any error: any Error) {
        self =
            error as? SessionError ?? (error as? CoordinationError).map { SessionError($0) }
            ?? (error is CancellationError ? .cancelled : SessionError(.execution, .internalError, "\(error)"))
    }
}
