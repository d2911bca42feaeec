internal import Actors
internal import Cluster
internal import Synchronization

/// Wakes one task when something that it waits for may have happened. Make it before the first look, so that nothing is missed.
package final class News: Sendable {
    fileprivate let bell: Doorbell
    private let desk: NewsDesk
    /// News of the log and the status can come very often. All within this time count as one.
    private let gap: Duration
    /// They bring the news of other nodes.
    private let relays: [Task<Void, Never>]

    /// A safety net: no wait is longer, so an event that nobody announces cannot hang a statement.
    package static let silenceMax: Duration = Wake.silenceMax

    /// - Parameter others: the nodes whose status counts, too.
    init(_ kind: NodeEvent, _ context: NodeContext, others: [NodeID] = []) {
        let bell: Doorbell = .init()
        self.bell = bell
        gap = kind == .log || kind == .status ? .milliseconds(25) : .zero
        desk = context.news
        relays = others.map { node in Task { await News.relay(from: node, to: bell, context) } }
        desk.state.withLock { $0.bells[ObjectIdentifier(bell)] = (kind, bell) }
    }

    deinit {
        desk.state.withLock { $0.bells[ObjectIdentifier(bell)] = nil }
        for relay in relays { relay.cancel() }
    }

    /// Waits for news, but no longer than `limit`. Returns false if the task is cancelled.
    package func next(within limit: Duration = News.silenceMax) async -> Bool {
        if gap > .zero { await Doorbell().wait(atMost: gap) }
        await bell.wait(atMost: min(limit, Self.silenceMax) - gap)
        return !Task.isCancelled
    }

    /// Waits until something is true. Returns false if `limit` passes first, or if the task is cancelled.
    @discardableResult
    package func wait(atMost limit: Duration? = nil, until isTrue: () async -> Bool) async -> Bool {
        let began: ContinuousClock.Instant = .now
        while await !isTrue() {
            let rest: Duration = limit.map { $0 - began.duration(to: .now) } ?? Self.silenceMax
            guard rest > .zero, await next(within: rest) else { return false }
        }
        return true
    }

    private static func relay(from node: NodeID, to bell: Doorbell, _ context: NodeContext) async {
        var seen: Int64 = -1
        while !Task.isCancelled, let actors: ClusterActorSystem = context.cluster?.actors {
            do throws(CoordinationError) {
                seen = try await actors.callPort(of: node, within: silenceMax * 2) { [seen] in
                    try await $0.news(after: seen)
                }
            } catch {
                // The node is away, or its build announces nothing.
                await Doorbell().wait(atMost: .milliseconds(200))
            }
            bell.ring()
        }
    }
}

/// Passes what the parts of a node announce on to its jobs and all ``News``, from any thread.
final class NewsDesk: Sendable {
    fileprivate struct State {
        var bells: [ObjectIdentifier: (kind: NodeEvent, bell: Doorbell)] = [:]
        /// Counts the changes of this node's status.
        var statusVersion: Int64 = 0
    }

    fileprivate let state: Mutex<State> = Mutex(State())

    let jobs: JobRunner

    init(_ jobs: JobRunner) { self.jobs = jobs }

    func announce(_ event: NodeEvent) {
        jobs.hear(event)
        state.withLock { state in
            if event == .status || event == .catalog { state.statusVersion += 1 }
            for (kind, bell) in state.bells.values where event == .catalog || kind == event { bell.ring() }
        }
    }
}

extension NodeContext {
    /// For another node: waits a while for a status other than the one it has `seen`, and returns its version.
    func statusVersion(after seen: Int64) async -> Int64 {
        let own: News = .init(.status, self)
        if news.state.withLock({ $0.statusVersion }) != seen { own.bell.ring() }
        _ = await own.next()
        return news.state.withLock { $0.statusVersion }
    }
}

extension Coordinator {
    /// News of this node.
    package nonisolated func news(of kind: NodeEvent) -> News { News(kind, context) }

    package nonisolated var jobs: JobRunner { context.jobs }

    /// News of the status of all nodes.
    package func statusNews() -> News {
        News(.status, context, others: control.state.cluster.lives.map(\.node).filter { $0 != seat.own })
    }
}
