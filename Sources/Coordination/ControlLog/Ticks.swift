internal import Actors
internal import Dataflow
internal import Log
internal import Logging

/// A view that calls `now()` must give the same rows when it is computed again after a failure. So views never read the
/// system clock: this job writes the time into a topic of the log, and the pipeline reads it like any other input. The
/// driver is the node that runs the pipeline's steps (epochs), and an epoch's frontier is the offset up to which it has
/// read each partition.
///
/// A tick is a record of `_dataprism.clock`, and its value is its writer's clock in microseconds since 1970. The driver
/// appends a tick each second while a relation reads the clock. In an epoch, `now()` is the time of the last tick below
/// the epoch's frontier.
///
/// Normally that time is the tick's append time, which never decreases. But if a clock was ahead for a moment, time
/// would then stand still until the correct clock catches up. So once the last ten ticks all have a much earlier value
/// than their append time, their values count instead. The same ticks always give the same time.
@NodeActor package final class Ticks: Job {
    private var steps: Int = 0
    private let context: NodeContext
    private let control: ControlLog
    private let generation: CurrentGeneration
    private let served: Served
    /// Whether this run or an earlier one created the clock topic.
    private(set) var hasTopic = false
    private var last: (end: Int64, time: Int64)?
    /// The clock was ahead, but too few ticks have confirmed it so far.
    private var isCorrecting = false
    private var hasReaders = ByCatalog<Bool>()

    /// How many ticks must agree that the clock was ahead.
    private nonisolated static let witnesses: Int64 = 10
    /// How many microseconds the log's time must lead a writer's clock to count as ahead. The clocks of two nodes may
    /// differ by less.
    private nonisolated static let aheadMin: Int64 = 60_000_000

    nonisolated init(_ context: NodeContext, control: ControlLog, generation: CurrentGeneration, served: Served) {
        self.context = context
        self.control = control
        self.generation = generation
        self.served = served
    }

    /// Whether any relation reads the clock. Time passes only then.
    private var isRead: Bool {
        hasReaders(control.state) { $0.nodes.contains { if case .temporal = $0.kind { true } else { false } } }
    }

    /// Appends one tick a second while any relation reads the clock. The node that drives the epochs does this.
    @NodeActor package func step() async -> Wake {
        if context.health.trouble != nil { await probe() }
        guard generation.progress.isCaughtUp else { return .after(.seconds(1)) }
        do throws(CoordinationError) { if generation.leads, isRead { _ = try await tick() } } catch {
            // The next tick makes up for the missing one.
            context.logger.debug("the clock could not tick", metadata: ["error": "\(error)"])
        }
        steps += 1
        // The first ticks come quickly: if the clock was ahead before the start, ten ticks must confirm it.
        return .after(steps < Self.witnesses || isCorrecting ? .milliseconds(100) : .seconds(1))
    }

    /// Appends a tick. Returns the offset after it.
    func tick() async throws(CoordinationError) -> Int64 {
        if !hasTopic {
            try await context.createTopic(SystemTopic.clock.topic)
            hasTopic = true
        }
        // Every later generation begins at an epoch that covers at least what is committed here. So only the last few
        // ticks below that offset are still needed.
        let committed = served.serving?.frontier[SystemTopic.clock] ?? 0
        let reading = Array(String(WallClock.microseconds).utf8)
        let end =
            try await control.append(
                reading, to: SystemTopic.clock, neededFrom: committed - Self.witnesses) + 1
        generation.signal.notify()
        return end
    }

    /// Writes and reads a little, so that the end of trouble is noticed even if nobody appends.
    private func probe() async {
        do throws(LogError) {
            _ = try await context.log.openWriter(SystemTopic.prefix + "probe")
            _ = try await context.log.topics()
        } catch {
            // `LogHealth` has already recorded the failure.
            return
        }
    }

    /// Looks for a clock topic of an earlier run.
    func find() async throws(CoordinationError) {
        let topics = try await context.retrying { () async throws(LogError) in try await context.log.topics() }
        hasTopic = topics.contains { $0.name == SystemTopic.clock.topic }
    }

    /// The time at the last tick below the frontier. nil if there is none, or if it was deleted long ago.
    func time(at frontier: Frontier) async throws(CoordinationError) -> Int64? {
        let end = frontier[SystemTopic.clock]
        guard end > 0 else { return nil }
        if let last, last.end == end { return last.time }
        let batches = try await context.retrying { () async throws(LogError) -> [RecordBatch] in
            let bounds = try await context.log.bounds([SystemTopic.clock])[SystemTopic.clock]
            guard let bounds, bounds.earliest < end, bounds.end >= end else { return [] }
            return try await context.log.read(
                SystemTopic.clock, from: max(bounds.earliest, end - Self.witnesses), bytesMax: 1 << 16)
        }
        var ticks: [Tick] = []
        for batch in batches {
            for (index, record) in batch.records.records.enumerated() {
                let offset = batch.firstOffset + Int64(index)
                guard offset >= end - Self.witnesses, offset < end else { continue }
                let reading = record.value.flatMap { Int64(String(decoding: $0, as: UTF8.self)) }
                ticks.append(Tick(appended: batch.appendTime, reading: reading ?? batch.appendTime))
            }
        }
        guard let newest = ticks.last else { return nil }
        let time = Self.time(ticks)
        let isAhead = newest.isAhead && time == newest.appended
        if isAhead, !isCorrecting {
            context.logger.warning(
                "the log has a time from a clock that was ahead; now() stands still until this is corrected",
                metadata: ["seconds": "\((newest.appended - newest.reading) / 1_000_000)"])
        }
        isCorrecting = isAhead
        last = (end, time)
        return time
    }

    package struct Tick {
        /// The tick's append time, in microseconds since 1970.
        package var appended: Int64
        /// What the writer's clock showed.
        package var reading: Int64

        package init(appended: Int64, reading: Int64) {
            self.appended = appended
            self.reading = reading
        }

        /// Whether the log's time was ahead of the writer's clock.
        var isAhead: Bool { appended - reading > Ticks.aheadMin }
    }

    /// The time at the last of these ticks. They must be the newest ones that count.
    package nonisolated static func time(_ ticks: [Tick]) -> Int64 {
        guard let newest = ticks.last else { preconditionFailure("without ticks there is no time") }
        guard ticks.count >= witnesses, ticks.allSatisfy(\.isAhead) else { return newest.appended }
        return ticks.map(\.reading).max() ?? newest.appended
    }
}
