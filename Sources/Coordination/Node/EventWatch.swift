internal import Actors
internal import Cluster
internal import Synchronization

/// Lets one task wait for a kind of ``NodeEvent`` instead of polling.
///
/// Create the watch before you first check your condition, so that no event is missed. Then call
/// ``wait(atMost:until:)``, or ``next(within:)`` in a loop. A wake-up only means that something may have changed, so
/// always check the condition again.
package final class EventWatch: Sendable {
    fileprivate let signal: AsyncSignal
    private let bus: EventBus
    /// The time within which several events count as one, because the log and the status can change very often.
    private let gap: Duration
    /// The tasks that forward the status changes of other nodes.
    private let relays: [Task<Void, Never>]

    /// The longest time between two wake-ups. With this limit, a change that nobody announces cannot hang a statement.
    package static let silenceMax: Duration = Wake.silenceMax

    /// - Parameter others: the nodes whose status changes also wake the task.
    init(_ kind: NodeEvent, _ context: NodeContext, others: [NodeID] = []) {
        let signal: AsyncSignal = .init()
        self.signal = signal
        gap = kind == .log || kind == .status ? .milliseconds(25) : .zero
        bus = context.eventBus
        relays = others.map { node in Task { await EventWatch.relay(from: node, to: signal, context) } }
        bus.state.withLock { $0.signals[ObjectIdentifier(signal)] = (kind, signal) }
    }

    deinit {
        bus.state.withLock { $0.signals[ObjectIdentifier(signal)] = nil }
        for relay in relays { relay.cancel() }
    }

    /// Waits for updates, but no longer than `limit`. Returns false if the task is cancelled.
    package func next(within limit: Duration = EventWatch.silenceMax) async -> Bool {
        if gap > .zero { await AsyncSignal().wait(atMost: gap) }
        await signal.wait(atMost: min(limit, Self.silenceMax) - gap)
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

    private static func relay(from node: NodeID, to signal: AsyncSignal, _ context: NodeContext) async {
        var seen: Int64 = -1
        while !Task.isCancelled, let actors: ClusterActorSystem = context.cluster?.actors {
            do throws(CoordinationError) {
                seen = try await actors.callPort(of: node, within: silenceMax * 2) { [seen] in
                    try await $0.statusVersion(after: seen)
                }
            } catch {
                // The node cannot be reached, or its build does not announce changes, so the watch falls back to
                // polling.
                await AsyncSignal().wait(atMost: .milliseconds(200))
            }
            signal.notify()
        }
    }
}

/// Delivers the events that a node's components announce to the node's jobs and to each ``EventWatch``.
///
/// Any thread may announce an event. A `catalog` event wakes all watches, whatever their kind.
final class EventBus: Sendable {
    fileprivate struct State {
        var signals: [ObjectIdentifier: (kind: NodeEvent, signal: AsyncSignal)] = [:]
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
            for (kind, signal) in state.signals.values where event == .catalog || kind == event { signal.notify() }
        }
    }
}

extension NodeContext {
    /// Waits a limited time for this node's status version to differ from `seen`, and returns the current version.
    /// Other nodes call this to watch this node's status.
    func statusVersion(after seen: Int64) async -> Int64 {
        let own: EventWatch = .init(.status, self)
        if eventBus.state.withLock({ $0.statusVersion }) != seen { own.signal.notify() }
        _ = await own.next()
        return eventBus.state.withLock { $0.statusVersion }
    }
}

extension NodeRuntime {
    /// Returns a watch for one kind of event on this node.
    package nonisolated func watch(of kind: NodeEvent) -> EventWatch { EventWatch(kind, context) }

    package nonisolated var jobs: JobRunner { context.jobs }

    /// Returns a watch that wakes when the status of any node may have changed.
    package func statusWatch() -> EventWatch {
        EventWatch(
            .status, context, others: control.state.cluster.registrations.map(\.node).filter { $0 != membership.own })
    }
}
