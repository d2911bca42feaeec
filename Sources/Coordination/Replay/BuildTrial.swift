internal import Actors
package import Dataflow
internal import Log

/// Measures the time and memory that operators need for the first records of their tables, so that the cost of a build
/// can be estimated before it starts. The initialiser runs the trial, as a replay on one worker.
///
/// Each round doubles the records that were read. The trial ends with the records, or after about two seconds.
package struct BuildTrial: Sendable {
    /// The measurements of one operator after the last round.
    package struct Figures: Sendable {
        /// The entries of the operator's state. For a view they are its rows, and for a source the records that were
        /// read.
        package var entries: Int = 0
        /// The entries before the last round in which the operator got rows.
        package var entriesBefore: Int = 0
        package var bytes: Int = 0
        package var seconds: Double = 0
        fileprivate var rowsIn: Int64 = 0
    }

    /// The measurements by operator. This is empty if even the first round exceeded the budget.
    package private(set) var nodes: [OperatorID: Figures] = [:]
    /// How many records each source has.
    package private(set) var records: [OperatorID: Int64] = [:]

    private static let firstRecords: Int64 = 512
    /// No further round begins once this budget is used up, and a trial that takes four times as much is cancelled.
    private static let budget: (time: Duration, bytes: Int) = (.seconds(1), 32 << 20)

    @NodeActor init(_ setup: DataflowSetup, until end: Frontier, _ replays: Replays) async {
        let use = Replays.Use(
            reader: "a plan", subject: "the trial's rows", bytesMax: 4 * Self.budget.bytes, workers: 1)
        let ranges: [TopicPartition: Range<Int64>] = setup.starts.reduce(into: [:]) {
            $0[$1.key] = $1.value..<max($1.value, end[$1.key])
        }
        let totals: [String: Int64] = Dictionary(ranges.map { ($0.key.topic, Int64($0.value.count)) }) { $0 + $1 }
        for source in setup.sources { for table in source.tables { records[table.node] = totals[source.name] } }
        let most: Int64 = totals.values.max() ?? 0
        do throws(CoordinationError) {
            _ = try await replays.run(Replay(setup, in: replays.newDataflow()), for: use) {
                workers async throws(CoordinationError) in
                let timer = Task { [pool = workers.pool] in
                    await AsyncSignal().wait(atMost: Self.budget.time * 4)
                    if !Task.isCancelled { await pool.close("the trial takes too long") }
                }
                defer { timer.cancel() }
                var time: Duration = .zero
                var next: Int64 = min(Self.firstRecords, most / 2)
                while true {
                    var round = Frontier()
                    for (partition, range) in ranges {
                        let share: Double = min(Double(next) / Double(max(totals[partition.topic] ?? 0, 1)), 1)
                        round[partition] = range.lowerBound + Int64(share * Double(range.count))
                    }
                    let began: ContinuousClock.Instant = .now
                    try await workers.run(until: round, clock: WallClock.microseconds)
                    time += .now - began
                    await note(workers, upTo: next, after: time)
                    guard next < most, time < Self.budget.time, workers.memory.bytes < Self.budget.bytes else { return }
                    next = max(2 * next, 1)
                }
            }
        } catch {
            // The measurements of the earlier rounds are still valid.
            return
        }
    }

    private mutating func note(_ workers: ReplayWorkers, upTo count: Int64, after time: Duration) async {
        let all: [OperatorStatistics] = await workers.pool.statistics(of: workers.replay.dataflow)
        var views: [OperatorID: (rows: Int, bytes: Int)] = [:]
        for node in workers.replay.setup.nodes {
            if case .view(let view) = node.kind {
                views[node.id] = await workers.shards[0].views[view.id]?.distinctSize
            }
        }
        // The time that no operator has taken went into reading.
        let read: [OperatorID: Int64] = records.mapValues { min($0, count) }
        let reading: Double = max(0, time / .seconds(1) - all.reduce(0) { $0 + Double($1.nanoseconds) / 1e9 })
        let perRecord: Double = reading / Double(max(read.values.reduce(0, +), 1))
        for found in all {
            var own: Figures = nodes[found.id] ?? Figures()
            if found.rowsIn > own.rowsIn { own.entriesBefore = own.entries }
            own.rowsIn = found.rowsIn
            own.bytes = views[found.id]?.bytes ?? found.stateBytes
            own.entries = read[found.id].map { Int($0) } ?? views[found.id]?.rows ?? found.stateEntries
            own.seconds = Double(found.nanoseconds) / 1e9 + perRecord * Double(read[found.id] ?? 0)
            nodes[found.id] = own
        }
    }
}
