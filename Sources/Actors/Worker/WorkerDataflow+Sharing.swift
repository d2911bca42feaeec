internal import Dataflow
internal import Log

// Chooses the partitions that several workers read together in a step. Otherwise a topic with few partitions would be
// decoded by only a few workers. See `SharedRead`.

extension WorkerDataflow {
    /// The messages of shared reads travel as rows of edges from this number on.
    private static let firstSharedEdge: Int = 1 << 61
    /// Reading a topic is shared from this many records in a step. It is shared for fewer records only if at least as
    /// many are still waiting, which shows that each record is expensive.
    private static let sharedRecordsMin: Int64 = 1 << 16
    /// The payload that a worker takes at a time, of all topics together.
    private static let sharedBytes: Int = 16 << 20

    /// Begins the shared reads of a step that the worker has just begun. Returns this worker's reads, by their edges.
    func beginSharedReads(_ plan: StepPlan, from reached: Frontier, mailbox: Mailbox) -> [OperatorID: SharedRead] {
        let topics: [(name: String, shares: [Int: ReadShares])] = sharedTopics(plan, from: reached)
        var reads: [OperatorID: SharedRead] = [:]
        var number: Int = Self.firstSharedEdge
        for (topic, divided) in topics {
            let tables: [SourceTable] = storedTables[topic] ?? []
            for table in tables where !table.schema.primaryKey.isEmpty {
                worker.restoreOrder(behind: table.node, by: table.schema.columns.count + 1)
            }
            for (partition, shares) in divided.sorted(by: { $0.key < $1.key }) {
                number += 1
                let edge = OperatorID(number)
                let key = TopicPartition(topic, partition)
                guard let place: Int = shares.workers.firstIndex(of: index), let end: Int64 = plan.bounds[key]?.end
                else { continue }
                let feed: StoredFeed =
                    feeds[key] as? StoredFeed
                    ?? StoredFeed(
                        dataflow: id, partition: key, start: 0, tables: tables, mailbox: mailbox, service: service,
                        outside: nil)
                let bytes: Int = min(Self.sharedBytes, ProcessMemory.machineBytes / 256) / topics.count
                let read = SharedRead(feed, workers: shares.workers, place: place, rangeBytes: bytes) {
                    [unowned self] in
                    post(.rows(edge: edge, $0), to: $1, before: OutboundMessage.noBarrier)
                    flush(isWhole: true)
                }
                if place > 0 || read.begin(shares, upTo: end) { reads[edge] = read }
            }
        }
        return reads
    }

    /// Chooses the topics whose reading is shared. It uses only what all workers know, so all reach the same result.
    private func sharedTopics(_ plan: StepPlan, from reached: Frontier) -> [(name: String, shares: [Int: ReadShares])] {
        guard plan.bounds.contains(where: { $1.end - reached[$0] >= 2 * ReadShares.recordsMin }) else { return [] }
        var vnodes: [Int] = Array(repeating: 0, count: workerCount)
        for owner in owners { vnodes[Int(owner)] += 1 }
        return Dictionary(grouping: plan.bounds, by: \.key.topic).compactMap { topic, bounds in
            let records = [Int: Int64](
                uniqueKeysWithValues: bounds.map { ($0.key.partition, max($0.value.end - reached[$0.key], 0)) })
            let waiting: Int64 = bounds.reduce(0) { $0 + $1.value.readAheadEnd - $1.value.end }
            let count: Int64 = records.values.reduce(0, +)
            guard storedTables[topic] != nil, count >= Self.sharedRecordsMin || waiting >= count else { return nil }
            let shares: [Int: ReadShares] = ReadShares.divide(records, vnodes: vnodes)
            return shares.isEmpty ? nil : (topic, shares)
        }.sorted { $0.name < $1.name }
    }
}
