internal import Actors
internal import Cluster
internal import Log
internal import Logging

/// What a reader needs until it is done. This is a stored format.
struct SnapshotHold: Hashable, Sendable, Codable {
    /// Who it is, for messages: "a query".
    var reader: String
    /// Files of snapshots.
    var files: [String] = []
    /// By topic and partition, the offset from which it needs the records.
    var records: [String: [Int: Int64]] = [:]
    /// Whether it needs all files and all records.
    var isAll = false

    /// The partition's records may be deleted below this offset.
    func limit(of partition: TopicPartition) -> Int64 {
        isAll ? 0 : records[partition.topic]?[partition.partition] ?? .max
    }
}

/// Keeps snapshots' files and records from being deleted while any process reads them.
///
/// A reader writes its hold to the log, and then checks in the control log that what it needs is still kept. Whoever
/// deletes has the control log accept that first, and then reads the holds. So one of the two sees the other.
@NodeActor final class SnapshotHolds {
    private let context: NodeContext
    private let control: ControlLog
    /// This process's holds. Equal ones are one, so that many short queries write little.
    private var own: [SnapshotHold: LocalHold] = [:]
    /// The holds in the log, by id.
    private var logged: [String: (hold: SnapshotHold, offset: Int64, read: Instant)] = [:]
    /// Begins the ids of this process's holds.
    private let prefix = String(UInt64.random(in: .min ... .max), radix: 36) + "-"
    private var made = 0
    private var hasTopic = false
    /// How far the topic was read.
    private var offset: Int64 = 0
    private var isRenewing = false

    private struct LocalHold {
        let id: String
        var readers = 0
        /// Whether other processes must know it.
        var isShared = false
        /// When it was last written to the log.
        var written: Instant?
    }

    private struct Record: Codable {
        var id: String
        /// nil if it has ended.
        var hold: SnapshotHold?
    }

    nonisolated init(_ context: NodeContext, control: ControlLog) {
        self.context = context
        self.control = control
    }

    /// In microseconds. A hold that is not written again for so long is of a process that has ended. Each node measures
    /// that itself, so no clocks must agree.
    private var lifetime: Int64 { Int64(context.configuration.holdTime / .microseconds(1)) }

    // MARK: Readers

    /// From now on, nothing of it is deleted that ``ControlLog/state`` still has when this returns. Call
    /// ``release(_:)`` later.
    func take(_ hold: SnapshotHold) async {
        add(hold)
        // A single node is the only one that deletes.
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
                // That keeps the topic short, even if nothing is ever deleted.
                do throws(CoordinationError) { try await readOn() } catch { continue }
            } else if isDue(hold) {
                await write(hold)
            }
        }
    }

    /// A reader goes on without it if the log takes nothing, as on a full disk. It is tried again each second.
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

    // MARK: Whoever deletes

    /// The holds of all processes. Ask after the control log has accepted the deletion.
    func all() async throws(CoordinationError) -> [SnapshotHold] {
        try await readOn()
        return own.filter { $0.value.readers > 0 }.keys + logged.filter { !$0.key.hasPrefix(prefix) }.map(\.value.hold)
    }

    /// Those of `files` that nobody holds.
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
                    // Another node has trimmed it meanwhile.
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
                context.logger.warning("a hold cannot be read", metadata: ["error": "\(error.message)"])
            }
        }
        offset = max(offset, batch.end)
    }
}
