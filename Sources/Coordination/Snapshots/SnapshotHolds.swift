internal import Actors
internal import Cluster
internal import Log
internal import Logging

// A query, an export or a backup may read old records or a snapshot's files just when the retention wants to delete
// them. So the reader first takes a "hold", a reservation that keeps them from being deleted. The reader and the
// deleter may be different processes, so holds are shared through a topic of the log.

/// The snapshot files and the records that one reader needs until it is done. This is a stored format.
struct SnapshotHold: Hashable, Sendable, Codable {
    /// A description of the reader for messages, such as "a query".
    var reader: String
    /// The snapshot files that the reader needs.
    var files: [String] = []
    /// By topic and partition, the offset from which the reader needs the records.
    var records: [String: [Int: Int64]] = [:]
    /// Whether the reader needs all files and all records.
    var isAll = false

    /// The partition's records may be deleted below this offset.
    func limit(of partition: TopicPartition) -> Int64 {
        isAll ? 0 : records[partition.topic]?[partition.partition] ?? .max
    }
}

/// Keeps snapshot files and records from being deleted while any process reads them.
///
/// A reader calls ``take(_:)``, which writes its hold to the log. It then checks in the control log that what it needs
/// is still kept. A deleter works in the opposite order: the control log first accepts the deletion, and then the
/// deleter reads the holds with ``all()``. So at least one of the two sees the other.
///
/// A hold in the log is renewed while it is needed and expires otherwise, so a crashed reader blocks deletion only for
/// a while.
@NodeActor final class SnapshotHolds {
    private let context: NodeContext
    private let control: ControlLog
    /// This process's holds. Equal holds share one entry, so that many short queries write little.
    private var own: [SnapshotHold: LocalHold] = [:]
    /// The holds in the log, by id.
    private var logged: [String: (hold: SnapshotHold, offset: Int64, read: Instant)] = [:]
    /// The prefix of the ids of this process's holds.
    private let prefix = String(UInt64.random(in: .min ... .max), radix: 36) + "-"
    private var made = 0
    private var hasTopic = false
    /// How far the topic was read.
    private var offset: Int64 = 0
    private var isRenewing = false

    private struct LocalHold {
        let id: String
        var readers = 0
        /// Whether the hold is written to the log for other processes.
        var isShared = false
        /// When the hold was last written to the log.
        var written: Instant?
    }

    private struct Record: Codable {
        var id: String
        /// The hold, or nil if this record ends it.
        var hold: SnapshotHold?
    }

    nonisolated init(_ context: NodeContext, control: ControlLog) {
        self.context = context
        self.control = control
    }

    /// A hold that is not renewed for this many microseconds belongs to a process that has ended. Each node measures
    /// that time itself, so clocks need not agree.
    private var lifetime: Int64 { Int64(context.configuration.holdTime / .microseconds(1)) }

    // MARK: Readers

    /// Takes a hold. A file or record that the hold names is safe from deletion until ``release(_:)``, provided that
    /// ``ControlLog/state`` still has it when this call returns.
    func take(_ hold: SnapshotHold) async {
        add(hold)
        // A single node is the only one that deletes, so it need not write the hold to the log.
        guard context.cluster != nil else { return }
        if isDue(hold) { await write(hold) }
        await control.readUpdates()
    }

    func release(_ hold: SnapshotHold) {
        own[hold]?.readers -= 1
        if own[hold]?.readers == 0, own[hold]?.isShared == false { own[hold] = nil }
    }

    /// Holds everything during `work`, also against other processes.
    func holdingAll<Value: Sendable>(for reader: String, _ work: @Sendable () async throws -> Value) async throws
        -> Value
    {
        let hold = SnapshotHold(reader: reader, isAll: true)
        add(hold)
        await write(hold)
        let result: Result<Value, any Error>
        do { result = .success(try await work()) } catch { result = .failure(error) }
        release(hold)
        await renew()
        return try result.get()
    }

    private func add(_ hold: SnapshotHold) {
        made += 1
        own[hold, default: LocalHold(id: prefix + "\(made)")].readers += 1
    }

    private func isDue(_ hold: SnapshotHold) -> Bool {
        own[hold]?.written.map { context.now - $0 > lifetime / 4 } ?? true
    }

    private func write(_ hold: SnapshotHold) async {
        guard let id = own[hold]?.id else { return }
        own[hold]?.isShared = true
        if await append(Record(id: id, hold: hold)) { own[hold]?.written = context.now }
        guard !isRenewing else { return }
        isRenewing = true
        Task {
            defer { isRenewing = false }
            while own.values.contains(where: \.isShared) {
                try await Task.sleep(for: .microseconds(min(lifetime / 8, 1_000_000)))
                await renew()
            }
        }
    }

    /// Ends the shared holds that have no readers, and writes the others again in time.
    private func renew() async {
        for hold in own.keys {
            guard let entry = own[hold], entry.isShared else { continue }
            if entry.readers == 0 {
                own[hold] = nil
                guard await append(Record(id: entry.id)) else { continue }
                // Reading also trims ended holds, which keeps the topic short even if nothing is ever deleted.
                do throws(CoordinationError) { try await readOn() } catch { continue }
            } else if isDue(hold) {
                await write(hold)
            }
        }
    }

    /// Writes a hold to the log, and returns whether that worked. If not, as on a full disk, the reader goes on, and
    /// the renewal tries again each second.
    private func append(_ record: Record) async -> Bool {
        do throws(CoordinationError) {
            if !hasTopic {
                try await context.once { () async throws(LogError) in
                    try await context.log.createTopic(SystemTopic.holds.topic, TopicConfiguration(partitions: 1))
                }
                hasTopic = true
            }
            _ = try await control.append(try ControlCodec.encodeValue(record), to: SystemTopic.holds)
            return true
        } catch {
            context.logger.debug("a hold was not written", metadata: ["error": "\(error)"])
            return false
        }
    }

    // MARK: Deleters

    /// Returns the holds of all processes. Call this after the control log has accepted the deletion.
    func all() async throws(CoordinationError) -> [SnapshotHold] {
        try await readOn()
        return own.filter { $0.value.readers > 0 }.keys + logged.filter { !$0.key.hasPrefix(prefix) }.map(\.value.hold)
    }

    /// Returns the files among `files` that no reader holds.
    func unheld(_ files: Set<String>) async throws(CoordinationError) -> Set<String> {
        let holds = try await all()
        return holds.contains(where: \.isAll) ? [] : files.subtracting(holds.flatMap(\.files))
    }

    private func readOn() async throws(CoordinationError) {
        let log = context.log
        let partition = SystemTopic.holds
        let began = context.now
        try await context.once { () async throws(LogError) in
            if !hasTopic { hasTopic = try await log.topics().contains { $0.name == partition.topic } }
            guard hasTopic, var bounds = try await log.bounds([partition])[partition] else { return }
            while max(offset, bounds.earliest) < bounds.end {
                do throws(LogError) {
                    let batches = try await log.read(partition, from: max(offset, bounds.earliest), bytesMax: 1 << 20)
                    if batches.isEmpty { break }
                    for batch in batches { take(batch) }
                } catch {
                    // Another node has trimmed the topic meanwhile.
                    guard error.code == .offsetOutOfRange, let later = try await log.bounds([partition])[partition],
                        later.earliest > bounds.earliest
                    else { throw error }
                    bounds = later
                }
            }
            logged = logged.filter { $0.value.offset >= bounds.earliest && began - $0.value.read < lifetime }
            let needed = logged.values.map(\.offset).min() ?? offset
            do throws(LogError) {
                if needed > bounds.earliest { try await log.trim(partition, below: needed) }
            } catch {
                context.logger.debug("ended holds were not deleted", metadata: ["error": "\(error)"])
            }
        }
    }

    private func take(_ batch: RecordBatch) {
        for (index, stored) in batch.records.records.enumerated() where batch.firstOffset + Int64(index) >= offset {
            do throws(CoordinationError) {
                let record: Record = try ControlCodec.decodeValue(stored.value ?? [])
                logged[record.id] = record.hold.map { ($0, batch.firstOffset + Int64(index), context.now) }
            } catch {
                context.logger.warning(
                    "a record that reserves snapshots or records for a reader cannot be read",
                    metadata: ["error": "\(error.message)"])
            }
        }
        offset = max(offset, batch.end)
    }
}
