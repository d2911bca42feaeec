internal import Actors
internal import Dataflow
internal import Log
internal import Logging
internal import Reading

/// A mark that lets the watermark go on without idle origins, and without partitions whose origins have ended.
///
/// Each partition is judged by itself, so it learns of the others only by such a mark. Any floor keeps the law: it
/// makes records late before it lets state go. So the choice here only decides which records will be late.
struct Floor: Hashable {
    var time: Int64
    var partitions: [Int]
    /// The append time of the first record that it is made of. It tells two floors of the same time apart.
    var since: Int64?

    /// - Parameter partitions: what was read of each partition of a table.
    /// - Returns: nil if none is due.
    init?(_ partitions: [Origins], idleTimeout: Int64) {
        let recent: [Origins.Recent] = partitions.compactMap(\.recent)
        if let first: Int64 = recent.map(\.since).min(), let last: Int64 = recent.map(\.until).max(),
            last - first >= idleTimeout
        {
            // Every origin that is not idle has a record among these, so it has got at least this far.
            let unmarked: [Int64] = partitions.filter { !$0.hasMarks }.compactMap(\.watermark)
            time = (recent.map(\.least) + unmarked).reduce(.max, min)
            (self.partitions, since) = (Array(partitions.indices), first)
            return
        }
        let open: [Int64] = partitions.filter { !$0.hasEnded }.map { $0.watermark ?? .min }
        let reached: Int64 = open.min() ?? partitions.compactMap(\.watermark).max() ?? .min
        time = reached
        self.partitions = partitions.indices.filter {
            partitions[$0].hasEnded && partitions[$0].watermark ?? .min < reached
        }
        if self.partitions.isEmpty { return nil }
    }
}

/// Appends the floors that are due, on the node that drives the epochs.
@NodeActor final class Floors {
    private let context: NodeContext
    private let control: ControlLog
    private let generation: CurrentGeneration
    private let appends: Appends
    /// The last floor of each table. It stays due until the workers have read it.
    private var appended: [RelationID: Floor] = [:]

    private static let interval: Duration = .seconds(1)

    init(_ context: NodeContext, control: ControlLog, generation: CurrentGeneration, appends: Appends) {
        (self.context, self.control, self.generation, self.appends) = (context, control, generation, appends)
    }

    /// Runs until the task is cancelled.
    func run() async {
        while true {
            do {
                try await Task.sleep(for: Self.interval)
            } catch {
                return
            }
            appended = appended.filter { control.state.catalog[$0.key] != nil }
            for topic in control.state.orderedTopics where topic.plan.origin.isStored {
                // Tables with the same column share their floors, so the one that is furthest behind chooses.
                let tables: [TableSchema] = topic.tables.map(\.schema).filter { $0.lateTime != nil }
                for same in Dictionary(grouping: tables, by: RecordMark.column).values { await raise(same, topic) }
            }
        }
    }

    private func raise(_ tables: [TableSchema], _ topic: ControlState.Topic) async {
        let progress: EpochProgress = generation.progress
        let floors: [Floor] = tables.compactMap { table in
            Floor(
                topic.partitions.map { progress.reports[table.id, $0]?.times ?? Origins() },
                idleTimeout: table.idleTimeout)
        }
        guard progress.isCaughtUp, let floor: Floor = floors.min(by: { $0.time < $1.time }),
            floor != appended[tables[0].id]
        else { return }
        let mark: RecordMark = .floor(column: RecordMark.column(of: tables[0]), time: floor.time)
        do throws(CoordinationError) {
            try await appends.append(mark, to: floor.partitions.map { TopicPartition(topic.plan.name, $0) })
            appended[tables[0].id] = floor
        } catch {
            // The watermark only waits. Whatever is wrong with the log shows elsewhere.
            context.logger.debug(
                "a floor was not appended", metadata: ["topic": "\(topic.plan.name)", "error": "\(error)"])
        }
    }
}
