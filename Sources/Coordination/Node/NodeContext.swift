internal import Actors
internal import Cluster
internal import Dataflow
internal import Log
internal import Logging

/// What all parts of a node need: its settings, its log and the way to other nodes.
struct NodeContext: Sendable {
    let log: any EventLog
    /// The same without its archive, if it has an identity.
    let stored: (any StoredLog)?
    /// Whether the log works.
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

    /// The suffix of this node's writer names. It is the data directory's id, because only one process can have that. A
    /// process can claim a node's name and be refused later, so it must not shut out the real node's writers.
    var writerSuffix: String { cluster.map { ".\($0.directory)" } ?? "" }

    /// Makes a call once. This is for clients: they learn at once what is wrong, and can try again.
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

    /// Refuses a topic whose records may be another system's. Call it before any are deleted.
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
