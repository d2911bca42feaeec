internal import SQL
package import Coordination
package import Dataflow

// Building a new view from the log can take long. This file reports the progress to the client that waits, and drops
// the new relations again if the client cancels or the build cannot read its input.

/// Tells a client that waits for views how far they have caught up with the log.
package struct BuildWatch {
    package var views: [Relation]
    private let builds: any BuildService
    private let connection: OpenSession?
    private let watch: EventWatch
    private let began: ContinuousClock.Instant = .now
    /// How long after the beginning the next notice is due.
    private var due: Duration = .seconds(1)

    /// The pauses between notices grow up to this length.
    private static let silenceMax: Duration = .seconds(10)

    package init(_ views: [Relation], _ services: any BuildService & CatalogService, _ connection: OpenSession?) {
        self.views = views
        builds = services
        self.connection = connection
        watch = services.watch(of: .catalog)
    }

    /// Waits for updates, and tells the progress if that is due. Returns false if the task is cancelled.
    package mutating func pause() async -> Bool {
        guard await watch.next(within: began + due - .now) else { return false }
        guard .now >= began + due else { return true }
        due += min(due, Self.silenceMax)
        guard let connection else { return true }
        for view in views {
            guard let progress: Progress = await builds.buildProgress(of: view.id), progress.total > 0 else {
                continue
            }
            let percent: Int = Int(Double(progress.done) * 100 / Double(progress.total))
            connection.ask(
                .notice("\"\(view.name)\" is being built: \(percent) % (\(progress.done) of \(progress.total) records)")
            )
        }
        return true
    }
}

extension OpenSession {
    /// Sends the client a notice every two seconds, if there is one, until the task is cancelled.
    package func tellProgress(_ notice: @escaping @Sendable () async -> String?) -> Task<Void, Never> {
        Task {
            while true {
                do { try await Task.sleep(for: .seconds(2)) } catch { return }
                if let text: String = await notice() { ask(.notice(text)) }
            }
        }
    }
}

extension SessionBackend {
    /// Makes a change, and tells the client how far its new views are. If the client cancels a change that only
    /// creates, its relations are dropped again.
    func watching(
        _ operations: [CatalogOperation], _ change: @escaping @Sendable () async throws(SessionError) -> Void
    ) async throws(SessionError) {
        let created: [Relation] = operations.deployments.map(\.relation)
        guard connection != nil, created.contains(where: \.isQueryable) else { return try await change() }
        // The change runs in its own task, because after a cancellation nobody would know whether it was made.
        let work: Task<SessionError?, Never> = Task {
            do throws(SessionError) { try await change() } catch { return error }
            return nil
        }
        let watch: Task<Void, Never> = Task {
            var watch = BuildWatch(created.filter(\.isQueryable), runtime, connection)
            while await watch.pause() {}
        }
        let undo: Task<Bool, Never> = Task {
            await watch.value
            return created.count == operations.count ? await withdraw(created) : false
        }
        let failure: SessionError? = await withTaskCancellationHandler {
            await work.value
        } onCancel: {
            watch.cancel()
        }
        undo.cancel()
        watch.cancel()
        if await undo.value { throw .cancelled }
        if let failure { throw failure }
    }

    /// Drops the relations of a `CREATE` whose views could not read their input, so that the failed statement leaves
    /// nothing. A view that is suspended stays, because its error says how to resume it.
    func takeBack(_ operations: [CatalogOperation], after error: SessionError) async {
        let created: [Relation] = operations.deployments.map(\.relation)
        guard error.origin == .node(.sourceFailed), created.count == operations.count,
            created.contains(where: { $0.kind == .materializedView })
        else { return }
        while true {
            let (catalog, version): (Catalog, Int64) = await catalog()
            for new in created {
                guard catalog[new.id]?.statement == new.statement, await !runtime.isSuspended(new.id) else {
                    return
                }
            }
            // The drop gets a task of its own, because the present task may have been cancelled.
            let failure: SessionError? = await Task {
                do throws(SessionError) {
                    try await change([.drop(created.reversed().map(\.id))], after: version)
                } catch { return error }
                return nil
            }.value
            guard failure?.origin == .node(.conflict) else { return }
            do { try await runtime.readControlLog() } catch { return }
        }
    }

    /// Drops new relations once the catalog has them. Returns false if the task is cancelled first.
    private func withdraw(_ created: [Relation]) async -> Bool {
        let watch: EventWatch = runtime.watch(of: .catalog)
        while !Task.isCancelled {
            let (catalog, version) = await catalog()
            if created.allSatisfy({ catalog[$0.id]?.statement == $0.statement }) {
                let dropped: Task<Bool, Never> = Task {
                    do throws(SessionError) {
                        try await change([.drop(created.reversed().map(\.id))], after: version)
                    } catch { return false }
                    return true
                }
                if await dropped.value { return true }
            }
            // A drop that has failed is tried again.
            _ = await watch.next(within: .seconds(1))
        }
        return false
    }
}
