// A node (one Dataprism process) has much background work, such as archiving records or deleting expired ones. Each
// such task is a `Job`, so that all share one implementation of timers, retries and status reports. This file has the
// protocol and its vocabulary: when to run next (`Wake`, `NodeEvent`), the request to run a job (`JobOrder`), two jobs
// made of closures, and the status that operators see (`JobLine`).

/// Long or recurring background work of a node, which is done in steps. A ``JobRunner`` calls the steps one after the
/// other, and each step says when the next one is due. See `docs/decisions/0103-jobs.md`.
///
/// A job's own fields are lost in a crash. So each step finds out from the durable log what is due, and must be safe to
/// repeat.
package protocol Job: Sendable {
    /// The longest pause after a failed step.
    var pauseMax: Duration { get }

    /// Does what is due. A job has no timer: it says when to go on, and the runner repeats a step that throws.
    @concurrent mutating func step() async throws -> Wake
}

extension Job {
    package var pauseMax: Duration { .seconds(10) }
}

/// When a job takes its next step.
package struct Wake: Hashable, Sendable {
    var earliest: Duration
    var latest: Duration
    /// An event that wakes the job between `earliest` and `latest`. An event that came during the step counts too.
    var event: NodeEvent?

    /// The longest that a job waits for an event. So a job cannot hang if nobody announces its event.
    package static let silenceMax: Duration = .seconds(10)
    package static let now: Wake = .after(.zero)

    package static func after(_ time: Duration) -> Wake { Wake(earliest: time, latest: time) }

    package static func on(_ event: NodeEvent, after gap: Duration = .zero, within limit: Duration = silenceMax) -> Wake
    {
        Wake(earliest: gap, latest: max(gap, min(limit, silenceMax)), event: event)
    }
}

/// The events that a job can wait for. The event `catalog` also wakes the jobs that wait for any of the others.
package enum NodeEvent: Sendable, CaseIterable {
    /// The cluster's definitions or membership have changed: a record of the control log (the log of such changes) was
    /// accepted, a change has taken effect, or a generation (an assignment of work to nodes) has begun or ended.
    case catalog
    /// Queries now see another epoch, that is, the results of another step of the pipeline.
    case epochs
    /// Any process has appended to any topic.
    case log
    /// A sink has taken a step, a source's task was stopped, or rates were measured.
    case status
}

/// An error that says whether it can go away by itself. An error of any other type counts as final.
package protocol JobError: Error {
    var message: String { get }
    /// Whether the error lasts until somebody removes its cause.
    var isFinal: Bool { get }
}

/// A request that a job should run. A ``JobRunner`` starts a job for each order that it is given.
package struct JobOrder: Sendable {
    package struct ID: Hashable, Sendable {
        package let kind: String
        package let key: String
    }

    let id: ID
    let subject: String?
    let delay: Duration
    let isExclusive: Bool
    /// The job in its state before the first step.
    let job: any Job

    /// - Parameters:
    ///   - key: tells it from others of its kind, if `subject` may change.
    ///   - delay: the time before its first step.
    ///   - isExclusive: whether only one job of its kind may be in a step.
    package init(
        _ kind: String, of subject: String? = nil, key: String? = nil, after delay: Duration = .zero,
        isExclusive: Bool = false, _ job: any Job
    ) {
        id = ID(kind: kind, key: key ?? subject ?? "")
        self.subject = subject
        self.delay = delay
        self.isExclusive = isExclusive
        self.job = job
    }
}

/// A job that keeps nothing between its steps.
package struct StatelessJob: Job {
    private let body: @Sendable () async throws -> Wake

    package init(_ body: @escaping @Sendable () async throws -> Wake) { self.body = body }

    package func step() async throws -> Wake { try await body() }
}

/// A job that remembers one value from step to step.
package struct StatefulJob<State: Sendable>: Job {
    private var state: State
    private let body: @Sendable (inout State) async throws -> Wake

    package init(_ first: State, _ body: @escaping @Sendable (inout State) async throws -> Wake) {
        state = first
        self.body = body
    }

    package mutating func step() async throws -> Wake { try await body(&state) }
}

/// The status of a job, as it is shown to the people who operate the cluster.
package struct JobLine: Hashable, Sendable, Codable {
    package let kind: String
    package var subject: String?
    /// `running`, `waiting`, or `held up` after an error that is final or has lasted.
    package let state: String
    /// For how many microseconds it has been in that state.
    package let time: Int64
    package let steps: Int
    /// Why its last step has failed.
    package var problem: String?

    static let heldUp: String = "held up"

    package var isHeldUp: Bool { state == Self.heldUp }
}
