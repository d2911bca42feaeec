package import Log
internal import Synchronization

/// The result of a read that a source reader requested.
package enum FetchResult: Sendable {
    case batches([RecordBatch])
    /// The read failed for good. With `alone`, this affects only this source's readers.
    case failed(String, alone: Bool)
}

/// Reads topics for the workers, so that no worker's thread waits for the disk.
///
/// Each reader has at most one pending request, so the queue is never longer than the number of readers. If a failure
/// may pass, the read is repeated with growing delays until it succeeds. The status shows the last error.
package final class ReadService: Sendable {
    struct Request: Sendable {
        var lane: LaneID
        var partition: TopicPartition
        var offset: Int64
        var bytesMax: Int
        var mailbox: Mailbox
        var origin: TopicPlan.Origin
    }

    private struct State {
        var requests: [Request] = []
        var isClosed = false
        var lastErrors: [TopicPartition: String] = [:]
    }

    /// How long a virtual topic may be out of reach while its records are needed.
    private static let patience = Duration.seconds(60)

    private let log: any EventLog
    private let files: FileThread
    private let kafka: KafkaTopicReads
    private let state = Mutex(State())
    private let doorbell = Doorbell()

    package init(log: any EventLog, files: FileThread) {
        self.log = log
        self.files = files
        kafka = KafkaTopicReads(Secrets(folders: files.folders))
    }

    /// The errors of reads that are being repeated.
    package var lastErrors: [TopicPartition: String] { state.withLock { $0.lastErrors } }

    func request(_ request: Request) {
        let isClosed = state.withLock { state in
            if !state.isClosed { state.requests.append(request) }
            return state.isClosed
        }
        if isClosed {
            answer(request, .failed("reading has stopped", alone: false))
        } else {
            doorbell.ring()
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
                if requests.isEmpty { await doorbell.wait() }
            }
            for request in take(closing: true) { answer(request, .failed("reading has stopped", alone: false)) }
        }
        await kafka.close()
    }

    private func take(closing: Bool) -> [Request] {
        state.withLock { state in
            if closing { state.isClosed = true }
            let requests = state.requests
            state.requests = []
            return requests
        }
    }

    private func serve(_ request: Request) async {
        if case .files = request.origin {
            do throws(ConnectorError) {
                let batches = try await files.read(
                    request.partition, lane: request.lane, from: request.offset, bytesMax: request.bytesMax)
                answer(request, .batches(batches))
            } catch {
                answer(request, .failed(error.message, alone: true))
            }
            return
        }
        // All views wait for the log. But a virtual topic must not hold up the others for long.
        let isStored = request.origin.isStored
        let deadline = ContinuousClock.now + Self.patience
        var backoff = Backoff(first: .milliseconds(10), most: .seconds(5))
        while true {
            do throws(LogError) {
                let batches = try await read(request)
                state.withLock { $0.lastErrors[request.partition] = nil }
                answer(request, .batches(batches))
                return
            } catch {
                switch error.code {
                case .busy, .storage, .diskFull, .indefinite, .recordTooLarge, .fenced:
                    guard isStored || .now < deadline else {
                        return answer(request, .failed(error.description, alone: true))
                    }
                    state.withLock { $0.lastErrors[request.partition] = error.description }
                case .corrupt, .formatUnknown, .topicUnknown, .partitionUnknown:
                    return answer(request, .failed(error.description, alone: true))
                case .offsetOutOfRange where isStored:
                    return answer(request, .failed(error.description, alone: await isDeleted(request)))
                case .offsetOutOfRange, .closed, .nameInvalid, .topicExists, .idempotencyConflict:
                    answer(request, .failed(error.description, alone: !isStored))
                    return
                }
            }
            do {
                try await Task.sleep(for: backoff.next())
            } catch {
                answer(request, .failed("reading has stopped", alone: false))
                return
            }
        }
    }

    /// Whether the records were deleted from the front. Otherwise the log has lost its end. Then nothing may go on,
    /// because new records would get offsets that epochs have covered.
    private func isDeleted(_ request: Request) async -> Bool {
        do throws(LogError) {
            return try await log.bounds([request.partition])[request.partition]?.earliest ?? 0 > request.offset
        } catch {
            return false
        }
    }

    private func read(_ request: Request) async throws(LogError) -> [RecordBatch] {
        guard case .kafka(let options) = request.origin else {
            return try await log.read(request.partition, from: request.offset, bytesMax: request.bytesMax)
        }
        return try await kafka.read(request.partition, options, from: request.offset, bytesMax: request.bytesMax)
    }

    private func answer(_ request: Request, _ result: FetchResult) {
        request.mailbox.post(.fetched(lane: request.lane, request.partition, result))
    }
}
