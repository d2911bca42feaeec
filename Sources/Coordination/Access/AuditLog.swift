internal import Actors
internal import Cluster
internal import Log
internal import Logging

// The audit log, which tells administrators who changed what, who logged in, and whose requests were refused. Its
// entries are records in a topic of the log, so any node can list the entries of all nodes.

/// One entry of the audit log: who did what, from where, and with which outcome. This is a stored format.
package struct AuditEntry: Hashable, Sendable, Codable {
    package static let done: String = "done"
    package static let refused: String = "refused"
    private static let textMax: Int = 1_000

    /// When the entry was written, in microseconds since 1970.
    package internal(set) var time: Int64 = 0
    package internal(set) var node: String = ""
    package let user: String
    package let token: String?
    package let address: String
    package let action: String
    /// `done`, `refused`, `failed`, or `counted` for the sum of the events that got no entry of their own.
    package let outcome: String
    package let reason: String?
    /// How often this happened since `time`.
    package internal(set) var count: Int = 1

    package init(_ client: Client, user: String, _ action: String, outcome: String = done, reason: String? = nil) {
        func cut(_ text: String) -> String { String(decoding: text.utf8.prefix(Self.textMax), as: UTF8.self) }
        self.user = client.identity == .anyone ? "" : cut(user)
        token = if case .token(let id) = client.identity { id } else { nil }
        (address, self.action, self.outcome, self.reason) = (client.address, cut(action), outcome, reason.map(cut))
    }
}

/// Writes the topic `_dataprism.audit`, which tells administrators who did what.
///
/// ``record(_:)`` writes a change and waits for the log. ``count(_:)`` is for log-ins and refusals, which any client
/// can cause in large numbers, so it limits and sums them. Changes have a partition of their own, so no flood of
/// refusals pushes them out.
@NodeActor final class AuditLog {
    /// How many entries each partition keeps.
    private static let kept: Int64 = 200_000
    /// The most distinct log-ins and refusals that are written in one interval. Further ones are only counted.
    private static let differentMax: Int = 100
    private static let interval: Duration = .seconds(10)

    private let context: NodeContext
    private let control: ControlLog
    private var hasTopic: Bool = false
    private var ends: [TopicPartition: Int64] = [:]
    /// The entries that were written in this interval, and how often each has recurred since.
    private var repeats: [AuditEntry: Int] = [:]
    private var others: Int = 0

    nonisolated init(_ context: NodeContext, control: ControlLog) {
        self.context = context
        self.control = control
    }

    func record(_ entry: AuditEntry) async {
        // The write runs in a task of its own, so that a client cannot avoid the entry by disconnecting.
        await Task { await write(entry, to: SystemTopic.changesAudit) }.value
    }

    func count(_ entry: AuditEntry) {
        if let count: Int = repeats[entry] {
            repeats[entry] = count + 1
            return
        }
        guard repeats.count < Self.differentMax else { return others += 1 }
        if repeats.isEmpty {
            Task {
                await AsyncSignal().wait(atMost: Self.interval)
                await writeCounts()
            }
        }
        repeats[entry] = 0
        Task { await write(entry, to: SystemTopic.entriesAudit) }
    }

    /// Ends the interval, and writes the counts of its repeated entries.
    func writeCounts() async {
        var counts: [AuditEntry: Int] = exchange(&repeats, with: [:])
        counts[AuditEntry(.node, user: "", "other log-ins and refusals", outcome: "counted")] = exchange(
            &others, with: 0)
        for (var entry, count) in counts where count > 0 {
            entry.count = count
            await write(entry, to: SystemTopic.entriesAudit)
        }
    }

    /// Appends an entry. If the log refuses it, as on a full disk, the entry goes to the node's own log output instead.
    private func write(_ entry: AuditEntry, to partition: TopicPartition) async {
        var entry: AuditEntry = entry
        entry.time = WallClock.microseconds
        entry.node = context.cluster.map { "\($0.name)" } ?? ""
        do throws(CoordinationError) {
            if !hasTopic {
                try await context.once { () async throws(LogError) in
                    try await context.log.createTopic(partition.topic, TopicConfiguration(partitions: 2))
                }
                hasTopic = true
            }
            ends[partition] = try await control.append(
                try ControlCodec.encodeValue(entry), to: partition,
                neededFrom: max(0, (ends[partition] ?? 0) - Self.kept))
        } catch {
            context.logger.warning(
                "the audit log did not take an entry",
                metadata: [
                    "user": "\(entry.user)", "address": "\(entry.address)", "action": "\(entry.action)",
                    "outcome": "\(entry.outcome)", "error": "\(error.message)",
                ])
        }
    }

    func last(_ count: Int) async throws(CoordinationError) -> [AuditEntry] {
        var entries: [AuditEntry] = []
        let topics: [TopicDescription] = try await context.once { () async throws(LogError) in
            try await context.log.topics()
        }
        guard topics.contains(where: { $0.name == SystemTopic.changesAudit.topic }) else { return [] }
        for partition in [SystemTopic.changesAudit, SystemTopic.entriesAudit] {
            let batches: [RecordBatch] = try await context.once { () async throws(LogError) in
                try await context.log.last(count, of: partition)
            }
            for record in batches.flatMap(\.records.records) {
                entries.append(try ControlCodec.decodeValue(record.value ?? []))
            }
        }
        return entries.sorted { $0.time < $1.time }.suffix(count)
    }
}
