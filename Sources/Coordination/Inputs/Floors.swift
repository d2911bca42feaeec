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

    /// - Parameter partitions: what was read of each partition of a table.
    /// - Parameter passesIdle: whether records have come for a whole `idle_timeout` since the last such floor.
    /// - Returns: nil if none is due.
    init?(_ partitions: [Origins], passesIdle: Bool) {
        if passesIdle {
            // Every other origin that is not idle has a recent record, so it has got at least that far.
            let unmarked: [Int64] = partitions.filter { !$0.hasMarks }.compactMap(\.watermark)
            guard let least: Int64 = partitions.compactMap(\.recent?.least).min() else { return nil }
            time = (partitions.compactMap(\.awaited) + unmarked).reduce(least, min)
            self.partitions = Array(partitions.indices)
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

/// Measures for how long records of a table have been coming. A pause counts as a quarter of the timeout at most,
/// because the node or the senders' way to it may have been down.
private struct IdleClock {
    private var last: Int64?
    private var passed: Int64 = 0

    /// Returns true once for each `timeout`.
    mutating func advance(to appendTime: Int64?, timeout: Int64) -> Bool {
        guard let appendTime, appendTime > last ?? .min else { return false }
        passed += min(appendTime - (last ?? appendTime), timeout / 4 + 1)
        last = appendTime
        guard passed >= timeout else { return false }
        passed = 0
        return true
    }
}

/// Appends the floors that are due, on the node that drives the epochs.
@NodeActor final class Floors {
    private let context: NodeContext
    private let control: ControlLog
    private let generation: CurrentGeneration
    private let appends: Appends
    /// For each table, also its last floor. That stays due until the workers have read it.
    private var known: [RelationID: (clock: IdleClock, appended: Floor?)] = [:]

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
            known = known.filter { control.state.catalog[$0.key] != nil }
            for topic in control.state.orderedTopics where topic.plan.origin.isStored {
                // Tables with the same column share their floors, so the one that is furthest behind chooses.
                let tables: [TableSchema] = topic.tables.map(\.schema).filter { $0.lateTime != nil }
                for same in Dictionary(grouping: tables, by: RecordMark.column).values { await raise(same, topic) }
            }
        }
    }

    private func raise(_ tables: [TableSchema], _ topic: ControlState.Topic) async {
        let progress: EpochProgress = generation.progress
        guard progress.isCaughtUp else { return known = [:] }
        let read: [[Origins]] = tables.map { table in
            topic.partitions.map { progress.reports[table.id, $0]?.times ?? Origins() }
        }
        let id: RelationID = tables[0].id
        let passesIdle: Bool = known[id, default: (IdleClock(), nil)].clock.advance(
            to: read.joined().compactMap(\.recent?.until).max(), timeout: tables[0].idleTimeout)
        guard let floor: Floor = read.compactMap({ Floor($0, passesIdle: passesIdle) }).min(by: { $0.time < $1.time }),
            passesIdle || floor != known[id]?.appended
        else { return }
        let mark: RecordMark = .floor(column: RecordMark.column(of: tables[0]), time: floor.time)
        do throws(CoordinationError) {
            try await appends.append(mark, to: floor.partitions.map { TopicPartition(topic.plan.name, $0) })
            known[id]?.appended = floor
        } catch {
            // The watermark only waits. Whatever is wrong with the log shows elsewhere.
            context.logger.debug(
                "a floor was not appended", metadata: ["topic": "\(topic.plan.name)", "error": "\(error)"])
        }
    }
}
