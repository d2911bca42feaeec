internal import Coordination
package import Dataflow

/// Long work that takes several durable steps. Its state is a record in the list of releases, which the control log has.
///
/// The driver runs it, so it goes on whichever node fails. A session only writes the first record, and waits. Each workflow
/// has a function `step` without effects, which says what is due. So any node can go on at any step.
protocol Workflow: Sendable {
    /// Whether a record has work for it, now or later.
    static func takes(_ release: Release) -> Bool

    init(_ sessions: Sessions)

    /// Takes the step that is due. Returns false if there is none. What it keeps in itself is lost in a crash.
    mutating func advance(_ release: Release, _ catalog: Catalog, _ version: Int64) async throws(SessionError) -> Bool

    /// What can make a step due while none is: a kind of news, or so much time.
    func trigger(of release: Release, _ catalog: Catalog) -> (news: News.Kind, time: Duration)
}

extension Workflow {
    /// For a workflow with timers of its own.
    func trigger(of _: Release, _: Catalog) -> (news: News.Kind, time: Duration) { (.catalog, .seconds(1)) }
}

extension Sessions {
    private static let workflows: [any Workflow.Type] = [
        ReleaseWorkflow.self, ErasureWorkflow.self, ReplayWorkflow.self,
    ]

    /// Runs the workflows while this node drives, until the task is cancelled. Each has a task of its own. `failed` is
    /// called once for each reason why one is held up.
    package func runWorkflows(failed: @escaping @Sendable (String) -> Void = { _ in }) async {
        await runOnDriver { catalog in
            catalog.releases.all.filter { Self.workflow(of: $0) != nil }.map(\.number)
        } each: { number in
            guard
                let kind: any Workflow.Type = await self.coordinator.catalog().0.releases[number].flatMap(Self.workflow)
            else { return }
            await self.run(kind, number, failed)
        }
    }

    private static func workflow(of release: Release) -> (any Workflow.Type)? { workflows.first { $0.takes(release) } }

    /// While this node drives, keeps one task for each key that the catalog has. It ends when it is cancelled.
    func runOnDriver<Key: Hashable & Sendable>(
        _ keys: (Catalog) -> [Key], each work: @escaping @Sendable (Key) async -> Void
    ) async {
        let news: News = coordinator.news(of: .catalog)
        var tasks: [Key: Task<Void, Never>] = [:]
        repeat {
            let wanted: Set<Key> = await coordinator.drives ? Set(keys(await coordinator.catalog().0)) : []
            for key in tasks.keys where !wanted.contains(key) { tasks.removeValue(forKey: key)?.cancel() }
            for key in wanted where tasks[key] == nil { tasks[key] = Task { await work(key) } }
        } while await news.next()
        for task in tasks.values { task.cancel() }
        for task in tasks.values { await task.value }
    }

    private func run<Kind: Workflow>(_: Kind.Type, _ number: Int, _ failed: (String) -> Void) async {
        var news: News = coordinator.news(of: .catalog)
        var workflow: Kind = .init(self)
        var told: String?
        while !Task.isCancelled {
            let (catalog, version): (Catalog, Int64) = await coordinator.catalog()
            guard let release: Release = catalog.releases[number], Kind.takes(release) else { return }
            do throws(SessionError) {
                guard await coordinator.findsRows else { throw SessionError(await coordinator.catchingUp) }
                let trigger: (news: News.Kind, time: Duration) = workflow.trigger(of: release, catalog)
                guard trigger.news == news.kind else {
                    news = coordinator.news(of: trigger.news)
                    continue
                }
                if try await workflow.advance(release, catalog, version) { continue }
                told = nil
                _ = await news.next(within: trigger.time)
            } catch {
                if error.isFinal, told != error.message { failed(error.message) }
                told = error.isFinal ? error.message : nil
                // The step is tried again.
                _ = await news.next(within: .seconds(told == nil ? 1 : 10))
            }
        }
    }
}

extension News {
    /// As ``next(within:)``, for a client that may cancel.
    package func wait(within limit: Duration = News.silenceMax) async throws(SessionError) {
        guard await next(within: limit) else { throw .cancelled }
    }
}

extension SessionError {
    /// Whether trying again would not help.
    package var isFinal: Bool {
        guard case .node(let code) = origin else { return code != .queryCanceled }
        return [.refused, .notWritable, .sourceFailed, .tooLarge].contains(code)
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
