internal import Actors
internal import Cluster
internal import Dataflow
internal import Log
internal import Logging

/// The dependencies that all components of a node share: its configuration, its log, and the way to other nodes.
///
/// ``NodeRuntime`` creates one context and passes it to each component. Components wrap their calls to the log in
/// ``once(_:)`` if a client is waiting, and in ``retrying(_:)`` if the work should outlast an outage of the log.
struct NodeContext: Sendable {
    let log: any EventLog
    /// The underlying log, without its archive. This is nil if the log is not a `StoredLog`.
    let stored: (any StoredLog)?
    /// Tracks whether calls to the log succeed.
    let health: LogHealth
    let configuration: RuntimeConfiguration
    let logger: Logger
    /// Calls other nodes. nil for a node that never joins a cluster.
    let cluster: ClusterContext?
    let eventBus: EventBus
    let pace: EpochPace

    init(
        log: any EventLog, configuration: RuntimeConfiguration, logger: Logger, cluster: ClusterContext?
    ) {
        health = LogHealth(logger)
        pace = EpochPace(delayMax: configuration.delayMax)
        eventBus = EventBus(
            JobRunner { job in
                logger.warning(
                    "a job is held up",
                    metadata: [
                        "job": "\(job.kind)", "subject": "\(job.subject ?? "")", "reason": "\(job.problem ?? "")",
                    ])
            })
        stored = log as? any StoredLog
        let watched: WatchedLog = WatchedLog(log: log, health: health)
        let reader: ArchiveReader? = configuration.archive.map {
            ArchiveReader(
                $0, threads: configuration.workers, aheadBytes: min(configuration.memory.others / 8, 256 << 20))
        }
        self.log = stored == nil ? watched : ArchivedLog(watched, reader: reader)
        self.configuration = configuration
        self.logger = logger
        self.cluster = cluster
    }

    var connectors: ConnectorRegistry { configuration.connectors }
    var jobs: JobRunner { eventBus.jobs }

    var now: Instant { Instant(microseconds: MonotonicClock.nanoseconds / 1_000) }

    /// The suffix of this node's writer names. It is the data directory's id, because only one process can have that
    /// directory. The node's name would not do: a process can claim a name and be refused later, and by then it would
    /// have fenced the real node's writers.
    var writerSuffix: String { cluster.map { ".\($0.directory)" } ?? "" }

    /// Calls the log without retrying. Use this for a client's request: the client learns at once what is wrong, and
    /// can try again.
    func once<Result: Sendable>(
        _ body: () async throws(LogError) -> Result
    ) async throws(CoordinationError) -> Result {
        do throws(LogError) {
            return try await body()
        } catch {
            throw CoordinationError(error)
        }
    }

    /// Repeats a call that may succeed later, with growing delays, until the task is cancelled.
    func retrying<Result: Sendable>(
        _ body: () async throws(LogError) -> Result
    ) async throws(CoordinationError) -> Result {
        var backoff = Backoff(first: .milliseconds(20), most: .seconds(2))
        while true {
            do throws(LogError) {
                return try await body()
            } catch {
                guard error.isTransient, !Task.isCancelled else { throw CoordinationError(error) }
                logger.debug("the log failed, trying again", metadata: ["error": "\(error.description)"])
            }
            do {
                try await Task.sleep(for: backoff.next())
            } catch {
                throw CoordinationError(.stopped, "the node is stopping")
            }
        }
    }

    /// Throws `refused` if the topic's records may belong to another system. Call this before deleting records.
    func checkOwnership(of topic: String) async throws(CoordinationError) {
        let reason: String? = try await once { () async throws(LogError) in
            try await stored?.reasonToKeep(topic: topic)
        }
        if let reason { throw CoordinationError(.refused, reason) }
    }

    /// Creates a topic of one partition if it is missing.
    func createTopic(_ name: String) async throws(CoordinationError) {
        try await retrying { () async throws(LogError) in
            try await log.createTopic(name, TopicConfiguration(partitions: 1))
        }
    }

    func bounds(_ partitions: [TopicPartition]) async throws(CoordinationError) -> [TopicPartition: PartitionBounds] {
        try await retrying { () async throws(LogError) in try await log.bounds(partitions) }
    }

    func openWriter(_ id: String) async throws(CoordinationError) -> any LogWriter {
        try await retrying { () async throws(LogError) in try await log.openWriter(SystemTopic.prefix + id) }
    }
}

extension LogError {
    /// Whether the same call may succeed later.
    var isTransient: Bool {
        switch code {
        case .busy, .diskFull, .storage, .indefinite: true
        case .topicExists, .topicUnknown, .partitionUnknown, .nameInvalid, .offsetOutOfRange, .fenced, .recordTooLarge,
            .idempotencyConflict, .corrupt, .formatUnknown, .closed:
            false
        }
    }
}

extension CoordinationError: JobError {
    package var isFinal: Bool { [.refused, .notWritable, .sourceFailed, .tooLarge].contains(code) }

    init(_ error: LogError) {
        let code: Code =
            switch error.code {
            case .busy: .logBusy
            case .diskFull: .diskFull
            case .indefinite: .indefinite
            case .idempotencyConflict: .idempotencyConflict
            case .recordTooLarge: .tooLarge
            case .fenced: .stopped
            case .nameInvalid: .refused
            case .topicExists, .topicUnknown, .partitionUnknown, .offsetOutOfRange, .storage, .corrupt,
                .formatUnknown, .closed:
                .log
            }
        self.init(code, error.description)
    }
}
