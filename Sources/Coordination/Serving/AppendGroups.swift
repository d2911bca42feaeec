internal import Actors
internal import Log

/// Makes one append of the small requests to a topic that arrive while the last ones are written.
///
/// A batch costs the log, its readers and every operator about as much as a hundred records. Nobody waits for a group
/// to fill: the first request is written at once.
@NodeActor final class AppendGroups {
    typealias Answer = (locations: [AppendReceipt.Location], appendTime: Int64)

    private struct Request {
        var records: RecordSet
        var partition: Int
        var answer: CheckedContinuation<Result<Answer, LogError>, Never>
    }

    /// Larger requests are worth an append of their own.
    nonisolated static let requestBytesMax: Int = 16 << 10
    private static let requestsMax: Int = 1024

    private let writer: any LogWriter
    /// The requests of the next groups. A topic is here as long as one of its groups is being written.
    private var waiting: [String: [Request]] = [:]

    init(_ writer: any LogWriter) { self.writer = writer }

    /// Whether the next request to the topic joins others.
    func isGathering(_ topic: String) -> Bool { waiting[topic].map { $0.count % Self.requestsMax != 0 } == true }

    /// Returns when the records are durable.
    func append(_ records: RecordSet, to partition: TopicPartition) async throws(LogError) -> Answer {
        try await withCheckedContinuation { answer in
            // A task of its own, so that a client that goes away does not cancel the records of others.
            if waiting[partition.topic] == nil { Task { await writeAll(partition.topic) } }
            waiting[partition.topic, default: []].append(
                Request(records: records, partition: partition.partition, answer: answer))
        }.get()
    }

    private func writeAll(_ topic: String) async {
        while let requests: [Request] = waiting[topic], !requests.isEmpty {
            waiting[topic] = Array(requests.dropFirst(Self.requestsMax))
            await write(requests.prefix(Self.requestsMax), topic)
        }
        waiting[topic] = nil
    }

    private func write(_ requests: ArraySlice<Request>, _ topic: String) async {
        var records: RecordSet = RecordSet()
        var partitions: [Int] = []
        for request in requests {
            records.append(contentsOf: request.records)
            partitions += repeatElement(request.partition, count: request.records.count)
        }
        let placed: PlacedRecords = PlacedRecords(records, partitions: partitions)
        do throws(LogError) {
            let result: AppendResult = try await writer.append(placed.appends(to: topic), idempotency: nil)
            var rest: ArraySlice<AppendReceipt.Location> = RecordPlaces(placed, result).locations[...]
            for request in requests {
                request.answer.resume(returning: .success((Array(rest.prefix(request.records.count)), result.appendTime)))
                rest = rest.dropFirst(request.records.count)
            }
        } catch {
            for request in requests { request.answer.resume(returning: .failure(error)) }
        }
    }
}
