/// The scheduling logic for a node's background jobs, such as archiving. A ``Job`` works in *steps*, and each step asks
/// for the next one after some time or upon an event. This type decides which steps are due, when a failed step is
/// repeated, and when a failing job is reported to the operator as *held up*.
///
/// ``JobRunner`` tells it which jobs exist (``follow(_:now:)``) and which events have happened (``hear(_:)``). It takes
/// the steps that are due from ``begin(now:)``, and hands each back with ``end(_:now:)``.
///
/// The schedule has no clock and starts no tasks, so a simulation can run it. Times count from any fixed point.
package struct JobSchedule: Sendable {
    /// One step of a job.
    package struct Step: Sendable {
        package let id: JobOrder.ID
        fileprivate var job: any Job
        fileprivate var outcome: Result<Wake, any Error> = .success(.now)

        package mutating func take() async {
            do { outcome = .success(try await job.step()) } catch { outcome = .failure(error) }
        }
    }

    private struct Entry {
        var order: JobOrder
        /// The job itself. It is nil during a step, because the ``Step`` then holds it.
        var job: (any Job)?
        var wake: Wake
        /// When its last step began or ended.
        var since: Duration
        /// The value of `eventCount` when the job's last step began.
        var heard: Int = 0
        var steps: Int = 0
        var trouble: Trouble?
    }

    private struct Trouble {
        let since: Duration
        var count: Int = 0
        var message: String = ""
        /// The last message that was reported.
        var told: String?
    }

    private var entries: [JobOrder.ID: Entry] = [:]
    /// The jobs that are in a step. A cancelled job stays here until its step has ended.
    private var running: Set<JobOrder.ID> = []
    private var eventCount: Int = 0
    private var lastEvents: [NodeEvent: Int] = [:]
    /// The events that would bring a step forward.
    private var awaited: Set<NodeEvent> = []

    /// An error that is not final is reported only after it has lasted this long.
    private static let timeout: Duration = .seconds(10)

    package init() {}

    /// Replaces the set of jobs by those of `orders`. Returns the jobs whose steps must be cancelled.
    package mutating func follow(_ orders: [JobOrder], now: Duration) -> [JobOrder.ID] {
        let before: [JobOrder.ID: Entry] = exchange(&entries, with: [:])
        for order in orders where entries[order.id] == nil {
            entries[order.id] =
                before[order.id] ?? Entry(order: order, job: order.job, wake: .after(order.delay), since: now)
            entries[order.id]?.order = order
        }
        return running.filter { entries[$0] == nil }
    }

    /// Records an event. Returns whether a step may now be due sooner than ``begin(now:)`` has said.
    package mutating func hear(_ event: NodeEvent) -> Bool {
        eventCount += 1
        lastEvents[event] = eventCount
        return event == .catalog ? !exchange(&awaited, with: []).isEmpty : awaited.remove(event) != nil
    }

    /// Returns the steps that are due, which now count as running, and the time at which to call again if no step ends
    /// earlier.
    package mutating func begin(now: Duration) -> (steps: [Step], next: Duration) {
        var next: Duration = now + Wake.silenceMax
        var due: [(time: Duration, id: JobOrder.ID)] = []
        for (id, entry) in entries where !running.contains(id) {
            var time: Duration = entry.since + entry.wake.latest
            if let event: NodeEvent = entry.wake.event {
                let hasCome: Bool = max(lastEvents[event] ?? 0, lastEvents[.catalog] ?? 0) > entry.heard
                if hasCome { time = entry.since + entry.wake.earliest } else { awaited.insert(event) }
            }
            if time <= now { due.append((time, id)) } else { next = min(next, time) }
        }
        var busy = Set(running.map(\.kind))
        var steps: [Step] = []
        for (_, id) in due.sorted(by: { ($0.time, $0.id.kind, $0.id.key) < ($1.time, $1.id.kind, $1.id.key) }) {
            guard busy.insert(id.kind).inserted || entries[id]?.order.isExclusive == false,
                let job: any Job = entries[id]?.job.take()
            else { continue }
            entries[id]?.since = now
            entries[id]?.heard = eventCount
            running.insert(id)
            steps.append(Step(id: id, job: job))
        }
        return (steps, next)
    }

    /// Records the outcome of a step. Returns the job's status if the job is held up for a reason that was not yet
    /// reported.
    package mutating func end(_ step: Step, now: Duration) -> JobLine? {
        running.remove(step.id)
        // If the guard fails, the job was cancelled during its step, and may have been ordered anew.
        guard var entry: Entry = entries[step.id], entry.job == nil else { return nil }
        defer { entries[step.id] = entry }
        entry.job = step.job
        entry.since = now
        entry.steps += 1
        do {
            entry.wake = try step.outcome.get()
            // A job that goes on at once is in the middle of its work and may meet the same error again, so its record
            // of failures is kept.
            if entry.wake != .now { entry.trouble = nil }
            return nil
        } catch {
            return Self.note(error, in: &entry, now: now) ? line(entry, now: now) : nil
        }
    }

    /// Notes a failed step, and chooses the pause before the next try. This is the one policy for retries: the pause is
    /// an eighth of the time for which the job has been failing, from a second up to ``Job/pauseMax``.
    private static func note(_ error: any Error, in entry: inout Entry, now: Duration) -> Bool {
        let isFinal: Bool = (error as? any JobError)?.isFinal != false
        var trouble: Trouble = entry.trouble ?? Trouble(since: now)
        defer { entry.trouble = trouble }
        trouble.count += 1
        trouble.message = (error as? any JobError)?.message ?? "\(error)"
        let pause: Duration = min(max((now - trouble.since) / 8, .seconds(1)), entry.order.job.pauseMax)
        // The usual cause is that another change of the catalog came first, so the first retries wait for that event.
        entry.wake = !isFinal && trouble.count <= 3 ? .on(.catalog, within: pause) : .after(pause)
        guard isFinal || now - trouble.since >= timeout else { return false }
        return exchange(&trouble.told, with: trouble.message) != trouble.message
    }

    package func lines(now: Duration) -> [JobLine] { entries.values.map { line($0, now: now) } }

    package func problem(of kind: String, _ key: String) -> String? {
        entries[JobOrder.ID(kind: kind, key: key)]?.trouble?.message
    }

    private func line(_ entry: Entry, now: Duration) -> JobLine {
        let heldSince: Duration? = entry.trouble?.told == nil ? nil : entry.trouble?.since
        return JobLine(
            kind: entry.order.id.kind, subject: entry.order.subject,
            state: heldSince != nil ? JobLine.heldUp : entry.job == nil ? "running" : "waiting",
            time: Int64((now - (heldSince ?? entry.since)) / .microseconds(1)), steps: entry.steps,
            problem: entry.trouble?.message)
    }
}
