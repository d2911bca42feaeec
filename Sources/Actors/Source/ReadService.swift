package import Lake
package import Log
internal import Synchronization

// Reads records from the log and from external topics on behalf of the workers. A worker's thread must never block, so
// the worker posts a request, and later finds the result in its mailbox.

/// The result of a read that a source reader requested.
package enum FetchResult: Sendable {
    case batches([RecordBatch])
    /// Records from the archive, as columns. Only a request that names its columns gets these.
    case parsed(ParsedRecords)
    /// The read failed for good. With `alone`, this affects only this source's readers.
    case failed(String, alone: Bool)
}

/// Reads topics for the workers, so that no worker's thread waits for the disk.
///
/// Each reader has at most one pending request, so the queue is never longer than the number of readers. If a failure
/// may pass, the read is repeated with growing delays until it succeeds. The status shows the last error.
package final class ReadService: Sendable {
    struct Request: Sendable {
        var dataflow: DataflowID
        var partition: TopicPartition
        var offset: Int64
        var bytesMax: Int
        var mailbox: Mailbox
        /// The external topic to read. nil for a topic of the log.
        var outside: (any ExternalTopic)?
        var columns: WantedColumns?
    }

    private struct State {
        var requests: [Request] = []
        var isClosed = false
        /// The readers of external topics, by the topics' names in frontiers.
        var readers: [String: any TopicReader] = [:]
        var lastErrors: [TopicPartition: String] = [:]
    }

    /// How long a virtual topic may be out of reach while its records are needed.
    private static let timeout = Duration.seconds(60)

    private let log: any EventLog
    let recent: RecentBatches?
    private let archive: ArchiveIndex?
    private let state = Mutex(State())
    private let signal = AsyncSignal()

    package init(log: any EventLog) {
        self.log = log
        archive = (log as? ArchivedLog)?.index
        recent = log.recentBatches
    }

    /// Whether the archive has the record, as far as this node knows. The node learns more when the log lacks a record.
    func mayBeArchived(_ partition: TopicPartition, _ offset: Int64) -> Bool {
        offset < archive?.state[partition.topic]?.segments[partition.partition]?.last?.offsets.upperBound ?? 0
    }

    /// Tells the log the ends of a step's partitions. The driver may know ends that the log's servers do not show yet.
    package func begin(_ plan: StepPlan) {
        if plan.dataflow == .main { log.note(ends: plan.bounds.mapValues(\.end)) }
    }

    /// The errors of reads that are being repeated.
    package var lastErrors: [TopicPartition: String] { state.withLock { $0.lastErrors } }

    func request(_ request: Request) {
        let isClosed = state.withLock { state in
            guard !state.isClosed else { return true }
            let name: String = request.partition.topic
            if let topic = request.outside, state.readers[name] == nil {
                state.readers[name] = topic.reader(name: name)
            }
            state.requests.append(request)
            return false
        }
        if isClosed {
            answer(request, .failed("reading has stopped", alone: false))
        } else {
            signal.notify()
        }
    }

    /// Serves requests until the task is cancelled. The waiting requests then fail.
    package func run() async {
        await withDiscardingTaskGroup { group in
            while !Task.isCancelled {
                let requests = take(closing: false)
                for request in requests {
                    group.addTask { await self.serve(request) }
                }
                if requests.isEmpty { await signal.wait() }
            }
            for request in take(closing: true) { answer(request, .failed("reading has stopped", alone: false)) }
        }
        for reader in state.withLock({ Array($0.readers.values) }) { await reader.close() }
    }

    /// Ends the connection to a topic that no table reads any more. Its reads that are under way fail.
    package func close(_ topic: String) async {
        let reader: (any TopicReader)? = state.withLock { state in
            state.lastErrors = state.lastErrors.filter { $0.key.topic != topic }
            return state.readers.removeValue(forKey: topic)
        }
        await reader?.close()
    }

    private func take(closing: Bool) -> [Request] {
        state.withLock { state in
            if closing { state.isClosed = true }
            let requests = state.requests
            state.requests = []
            return requests
        }
    }

    private enum Try {
        case done(FetchResult)
        /// The read has failed for a reason that may pass.
        case again(String)
    }

    private func serve(_ request: Request) async {
        let deadline = ContinuousClock.now + Self.timeout
        var backoff = Backoff(first: .milliseconds(10), most: .seconds(5))
        while true {
            let outcome: Try = request.outside == nil ? await readLog(request) : await readOutside(request)
            switch outcome {
            case .done(let result):
                if case .failed = result { return answer(request, result) }
                state.withLock { $0.lastErrors[request.partition] = nil }
                return answer(request, result)
            case .again(let reason):
                // All views wait for the log. But a virtual topic must not hold up the others for long.
                guard request.outside == nil || .now < deadline else {
                    return answer(request, .failed(reason, alone: true))
                }
                state.withLock { $0.lastErrors[request.partition] = reason }
            }
            do {
                try await Task.sleep(for: backoff.next())
            } catch {
                answer(request, .failed("reading has stopped", alone: false))
                return
            }
        }
    }

    /// Whether missing records were deleted from the front of the partition. Otherwise the log has lost its end, and
    /// everything must stop, because new records would get offsets that epochs have already covered.
    private func isDeleted(_ request: Request) async -> Bool {
        do throws(LogError) {
            return try await log.bounds([request.partition])[request.partition]?.earliest ?? 0 > request.offset
        } catch {
            return false
        }
    }

    private func readOutside(_ request: Request) async -> Try {
        let name: String = request.partition.topic
        let closed: Try = .done(.failed("no table reads the topic any more", alone: true))
        guard let reader: any TopicReader = state.withLock({ $0.readers[name] }) else { return closed }
        let outcome: Try = await read(request, with: reader)
        guard state.withLock({ $0.readers[name] == nil }) else { return outcome }
        // The topic was closed during the read. The read may have reconnected, so the reader is closed again.
        await reader.close()
        return closed
    }

    private func read(_ request: Request, with reader: any TopicReader) async -> Try {
        do throws(ConnectorError) {
            let batches = try await reader.read(
                partition: request.partition.partition, from: request.offset, bytesMax: request.bytesMax,
                dataflow: request.dataflow)
            return .done(.batches(batches))
        } catch {
            return error.isFinal ? .done(.failed(error.message, alone: true)) : .again(error.message)
        }
    }

    private func readLog(_ request: Request) async -> Try {
        do throws(LogError) {
            return .done(
                try await log.fetch(
                    request.partition, from: request.offset, bytesMax: request.bytesMax, request.columns))
        } catch {
            switch error.code {
            case .busy, .storage, .diskFull, .indefinite, .recordTooLarge, .fenced: return .again(error.description)
            case .corrupt, .formatUnknown, .topicUnknown, .partitionUnknown:
                return .done(.failed(error.description, alone: true))
            case .offsetOutOfRange: return .done(.failed(error.description, alone: await isDeleted(request)))
            case .closed, .nameInvalid, .topicExists, .idempotencyConflict:
                return .done(.failed(error.description, alone: false))
            }
        }
    }

    private func answer(_ request: Request, _ result: FetchResult) {
        request.mailbox.post(.fetched(dataflow: request.dataflow, request.partition, result))
    }
}
