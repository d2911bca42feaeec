internal import Actors
internal import Cluster
internal import Dataflow
internal import Log
internal import Logging

/// Deletes records: those that are older than their table's retention, and those that an operator names.
///
/// If a table reads them, they are deleted only after the control log has accepted a `trim` record.
@NodeActor struct Retention {
    let context: NodeContext
    let control: ControlLog
    let seat: NodeSeat
    let generation: CurrentGeneration
    let served: Served
    let snapshots: Snapshots
    let tableReads: TableReads
    private var state: ControlState { control.state }

    /// A topic is looked at so many times within its retention, and at least every ten minutes.
    private static let (looks, intervalMax): (Int64, Int64) = (10, 600_000_000)

    /// Runs on the node that drives the epochs, until the task is cancelled.
    func run() async {
        var looked: [String: (time: Instant, problem: String?)] = [:]
        while true {
            do { try await Task.sleep(for: .seconds(1)) } catch { return }
            looked = looked.filter { state.topics[$0.key] != nil }
            for topic in state.orderedTopics {
                guard let retention = topic.retention, generation.progress.isCaughtUp else { continue }
                let last = looked[topic.plan.name]
                if let last, context.now - last.time < min(retention / Self.looks, Self.intervalMax) { continue }
                var problem: String?
                do throws(CoordinationError) {
                    try await expire(topic, before: WallClock.microseconds - retention)
                } catch {
                    problem = error.message
                }
                if let problem, last?.problem == nil, !Task.isCancelled {
                    context.logger.warning(
                        "old records cannot be deleted yet",
                        metadata: ["topic": "\(topic.plan.name)", "reason": "\(problem)"])
                }
                looked[topic.plan.name] = (context.now, problem)
            }
        }
    }

    /// Deletes the records that were appended before `time`, as far as all kept snapshots cover them.
    private func expire(_ topic: ControlState.Topic, before time: Int64) async throws(CoordinationError) {
        var below: [TopicPartition: Int64] = [:]
        for partition in topic.partitions {
            let end = try await context.once { () async throws(LogError) in
                try await context.log.offset(partition, atOrAfter: time)
            }
            if end > topic.trimmed[partition.partition] ?? 0 { below[partition] = end }
        }
        guard !below.isEmpty else { return }
        let names = topic.tables.map(\.schema.id) + state.readers(ofTopic: topic.plan.name)
        if let reason = names.compactMap(state.suspension).first { throw CoordinationError(.refused, reason) }
        let relations = names.compactMap { state.catalog[$0] }
        let isKnown = state.snapshots.allSatisfy { relations.allSatisfy($0.has) }
        let covered = state.snapshots.first.flatMap { isKnown ? Frontier(token: $0.frontier) : nil } ?? Frontier()
        let isHeldUp = !covered.covers(Frontier(below))
        for (partition, end) in below { below[partition] = min(end, covered[partition]) }
        try await trim(topic.plan.name, below: below.filter { $0.value > 0 })
        // Without input, no snapshot would come by itself and replace the oldest one.
        if isHeldUp { _ = try await snapshots.make() }
    }

    /// Deletes a topic's records below these offsets, unless a start may need them.
    ///
    /// - Throws: ``CoordinationError``: `refused` with the names of the views, `topicUnknown` or `log`.
    func trim(_ topic: String, below: [TopicPartition: Int64]) async throws(CoordinationError) {
        guard !topic.hasPrefix(PlatformTopic.prefix) else {
            throw CoordinationError(.refused, "topic \"\(topic)\" belongs to Dataprism itself")
        }
        do throws(CoordinationError) {
            try await decide(topic, Frontier(below))
        } catch {
            guard error.code == .refused else { throw error }
            throw CoordinationError(.refused, "topic \"\(topic)\" cannot be trimmed there: \(error.message)")
        }
        do throws(LogError) {
            for (partition, offset) in below { try await context.log.trim(partition, below: offset) }
        } catch {
            switch error.code {
            case .topicUnknown, .partitionUnknown: throw CoordinationError(.topicUnknown, error.message)
            case .offsetOutOfRange: throw CoordinationError(.refused, error.message)
            default: throw CoordinationError(error)
            }
        }
    }

    /// Has the control log allow it, and keep what later readers must know of the records.
    private func decide(_ name: String, _ wanted: Frontier) async throws(CoordinationError) {
        guard let topic = state.topics[name], wanted.partitions.allSatisfy(topic.partitions.contains) else { return }
        let bounds = try await context.bounds(wanted.partitions)
        var below = Frontier()
        for (partition, bounds) in bounds {
            // Tables without readers read on from there, which must not be behind the end.
            let end = min(wanted[partition], state.readers(ofTopic: name).isEmpty ? bounds.end : .max)
            if end > topic.trimmed[partition.partition] ?? 0 { below[partition] = end }
        }
        guard !below.offsets.isEmpty else { return }
        // Somebody may be reading them for a replay.
        guard served.isReady else { throw served.catchingUp }
        // These keep their rows even if nothing reads them. The fold asks only for readers, and its rules never change.
        let keyed = topic.tables.map(\.schema).filter { !$0.primaryKey.isEmpty && $0.retention != nil }.map(\.id)
        for (partition, end) in below.offsets {
            guard let reason = state.need(of: partition, below: end, by: keyed) else { continue }
            throw CoordinationError(.refused, reason)
        }
        var record = ControlRecord.Trim(below: below, author: seat.own?.incarnation)
        try control.trial(.trim(record))
        for (partition, end) in below.offsets where end > bounds[partition]?.earliest ?? 0 {
            let batches = try await context.once { () async throws(LogError) in
                try await context.log.read(partition, from: end - 1, bytesMax: 1)
            }
            // The offset may be a gap at the partition's end.
            let time = batches.first { $0.records.count > 0 }?.appendTime ?? WallClock.microseconds
            record.time = max(record.time ?? 0, time)
        }
        let highest = try await tableReads.highestEventTimes(below: below)
        if !highest.isEmpty { record.highest = highest }
        _ = try await control.decide(.trim(record))
    }
}
