internal import Actors
internal import Synchronization

/// Runs all background jobs of a node (one Dataprism process), such as archiving or deleting expired records, so that
/// no job needs its own timer or its own loop for retries. A ``Job`` works in *steps*, and each step says when the next
/// is due: after some time, or upon an event such as a change of the catalog of tables and views.
///
/// A caller passes ``run(listing:_:)`` a function that lists the jobs that should exist, and the node announces events
/// with ``hear(_:)``. Each call of `run` has a ``JobSchedule``, which decides when steps are due. The runner supplies
/// the clock, the events and the tasks. A job is never in two steps at once.
package final class JobRunner: Sendable {
    /// The jobs of one call of ``run(listing:_:)``.
    private struct Group {
        let signal: AsyncSignal
        let followsCatalog: Bool
        var schedule = JobSchedule()
        var tasks: [JobOrder.ID: Task<Void, Never>] = [:]
        /// When the orders are listed again.
        var listing: Duration = .zero
    }

    private let groups = Mutex<[ObjectIdentifier: Group]>([:])
    private let start: ContinuousClock.Instant = .now
    private let report: @Sendable (JobLine) -> Void

    private let pace: Int = SimulationHooks.current?.pace ?? 1
    private var now: Duration { (.now - start) * pace }

    /// `report` is called when a job is *held up* by an error that is final or has lasted, once for each new message.
    package init(report: @escaping @Sendable (JobLine) -> Void) { self.report = report }

    /// Runs the jobs that `orders` lists, and cancels those that it no longer lists. `orders` is called every
    /// `interval`, or without an interval whenever the catalog changes. When the task is cancelled, this returns after
    /// all steps have ended.
    @concurrent
    package func run(listing interval: Duration? = nil, _ orders: @Sendable () async -> [JobOrder]) async {
        let signal = AsyncSignal()
        let id = ObjectIdentifier(signal)
        groups.withLock { $0[id] = Group(signal: signal, followsCatalog: interval == nil) }
        while !Task.isCancelled {
            let isDue: Bool? = update(id) { group in
                guard group.listing <= now else { return false }
                group.listing = now + (interval ?? Wake.silenceMax)
                return true
            }
            if isDue == true, case let wanted = await orders() {
                let gone = update(id) { group in group.schedule.follow(wanted, now: now).compactMap { group.tasks[$0] }
                }
                for task in gone ?? [] { task.cancel() }
            }
            // Steps that are due at about the same time share one wake-up.
            await signal.wait(atMost: max((update(id, begin) ?? now) - now, .milliseconds(20)) / pace)
        }
        let tasks = groups.withLock { $0.removeValue(forKey: id)?.tasks ?? [:] }.values
        for task in tasks { task.cancel() }
        for task in tasks { await task.value }
    }

    /// Starts the steps that are due, and returns the time at which there is more to do.
    private func begin(_ group: inout Group) -> Duration {
        let (steps, next) = group.schedule.begin(now: now)
        for step in steps { group.tasks[step.id] = Task { [signal = group.signal] in await take(step, signal) } }
        return min(next, group.listing)
    }

    private func take(_ given: JobSchedule.Step, _ signal: AsyncSignal) async {
        var step: JobSchedule.Step = given
        await step.take()
        let heldUp: JobLine?? = update(ObjectIdentifier(signal)) { group in
            group.tasks[step.id] = nil
            return group.schedule.end(step, now: now)
        }
        if case let line?? = heldUp { report(line) }
        signal.notify()
    }

    private func update<Value: Sendable>(_ id: ObjectIdentifier, _ change: (inout Group) -> Value) -> Value? {
        groups.withLock { all in all.index(forKey: id).map { change(&all.values[$0]) } }
    }

    package func hear(_ event: NodeEvent) {
        groups.withLock { all in
            for index in Array(all.indices) {
                let lists: Bool = event == .catalog && all.values[index].followsCatalog
                if lists { all.values[index].listing = .zero }
                if all.values[index].schedule.hear(event) || lists { all.values[index].signal.notify() }
            }
        }
    }

    /// The status of each job. The jobs that are held up come first.
    package var lines: [JobLine] {
        groups.withLock { $0.values.map(\.schedule) }.flatMap { $0.lines(now: now) }
            .sorted { ($0.state, $0.kind, $0.subject ?? "") < ($1.state, $1.kind, $1.subject ?? "") }
    }

    /// Why the job's last step has failed.
    package func problem(of kind: String, _ key: String) -> String? {
        groups.withLock { $0.values.compactMap { $0.schedule.problem(of: kind, key) }.first }
    }
}
