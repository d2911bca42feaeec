internal import Actors
internal import Log
internal import Logging

/// Finds the age of the oldest record of each stored topic, so that the status can show whether retentions are kept. A
/// partition's first record is read again only when the partition has been trimmed.
@NodeActor final class RecordAges {
    private let context: NodeContext
    private let control: ControlLog
    /// Where each partition with records begins, and when the record there was appended.
    private var oldest: [TopicPartition: (offset: Int64, time: Int64)] = [:]
    /// The callers that wait for the running refresh, or nil if no refresh is running.
    private var waiters: [AsyncSignal]?

    /// How long the status waits for a refresh. After that it shows the last result, so a stalled log cannot block it.
    private static let timeout = Duration.milliseconds(250)

    nonisolated init(_ context: NodeContext, control: ControlLog) {
        self.context = context
        self.control = control
    }

    /// Returns the age of each topic's oldest record, in microseconds. Topics without records are left out.
    func ages() async -> [String: Int64] {
        let signal = AsyncSignal()
        if waiters == nil { Task { await look() } }
        waiters = (waiters ?? []) + [signal]
        await signal.wait(atMost: Self.timeout)
        waiters?.removeAll { $0 === signal }
        let now = WallClock.microseconds
        return Dictionary(oldest.map { ($0.key.topic, max(0, now - $0.value.time)) }, uniquingKeysWith: max)
    }

    private func look() async {
        let topics = control.state.orderedTopics.filter(\.plan.origin.isStored).map(\.partitions)
        let all = Set(topics.joined())
        oldest = oldest.filter { all.contains($0.key) }
        // If the call for all topics fails, each is tried alone, because one lost topic says nothing about the others.
        if !all.isEmpty, await !look(at: Array(all)), context.health.trouble == nil {
            for partitions in topics { await look(at: partitions) }
        }
        for waiter in waiters.take() ?? [] { waiter.notify() }
    }

    /// Returns false if the log does not say where the partitions begin.
    @discardableResult
    private func look(at partitions: [TopicPartition]) async -> Bool {
        // These calls bypass `LogHealth`, because their failures say nothing about the health of the log.
        let log: any EventLog = context.stored ?? context.log
        do throws(LogError) {
            for (partition, bounds) in try await log.bounds(partitions)
            where oldest[partition]?.offset != bounds.earliest {
                oldest[partition] = await first(of: partition, bounds, in: log).map { (bounds.earliest, $0) }
            }
            return true
        } catch {
            context.logger.debug("the beginnings of topics cannot be read", metadata: ["error": "\(error)"])
            return false
        }
    }

    /// When the first record was appended. nil if there is none, or if it has just been deleted.
    func first(of partition: TopicPartition, _ bounds: PartitionBounds, in log: any EventLog) async -> Int64? {
        var offset = bounds.earliest
        do throws(LogError) {
            // Offsets may have no records.
            while offset < bounds.end, let batch = try await log.read(partition, from: offset, bytesMax: 1).first {
                if batch.records.count > 0 { return batch.appendTime }
                offset = max(offset + 1, batch.end)
            }
        } catch {
            context.logger.debug("a topic's first record cannot be read", metadata: ["error": "\(error)"])
        }
        return nil
    }
}
