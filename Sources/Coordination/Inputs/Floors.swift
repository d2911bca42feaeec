internal import Actors
internal import Dataflow
internal import Log
internal import Logging
internal import Reading

// Keeps the watermarks of tables moving when some of their inputs are silent, so that windows still close. A watermark
// is the event time that all inputs have reached, and an origin is one such input: a sender, a file or a Kafka
// partition. The job `Floors` at the end of the file appends marker records, and the types before it choose them.

/// The choice of a floor: a marker record that lets a table's watermark advance past idle origins, and past partitions
/// whose origins have ended or are empty.
///
/// Each partition decides by itself which records are late, so it learns of the other partitions only through such a
/// marker. Any floor is safe, because it makes records late before it lets operators drop state. So the choice here
/// only decides which records will be late.
struct Floor: Hashable {
    var time: Int64
    var partitions: [Int]

    /// Chooses the floor that is due, or returns nil if none is.
    ///
    /// - Parameter partitions: what was read of each partition of a table.
    /// - Parameter passesIdle: whether records have come for a whole `idle_timeout` since the last floor that passed
    ///   idle origins.
    init?(_ partitions: [Origins], passesIdle: Bool) {
        if passesIdle {
            // Every other origin that is not idle has a recent record, so it has got at least that far.
            let unmarked: [Int64] = partitions.filter { !$0.hasMarks }.compactMap(\.watermark)
            guard let least: Int64 = partitions.compactMap(\.recent?.least).min() else { return nil }
            time = (partitions.compactMap(\.awaited) + unmarked).reduce(least, min)
            self.partitions = Array(partitions.indices)
            return
        }
        let open: [Int64] = partitions.compactMap(\.watermarkOfUsedOrigins)
        // A file that is followed after it had ended goes on without marks, so only `highest` moves with its records.
        let reached: Int64 = open.min() ?? partitions.map(\.highest).max() ?? .min
        time = reached
        self.partitions = partitions.indices.filter {
            (partitions[$0].hasEnded || partitions[$0].hasEmptyOrigin) && partitions[$0].watermark ?? .min < reached
        }
        if self.partitions.isEmpty { return nil }
    }
}

/// Measures for how long a table's records have kept arriving, to decide when a silent origin counts as idle. A pause
/// of all records counts as a quarter of the timeout at most, because the node or the network may have been down.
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

/// Lets the quiet partitions of a table follow the others, if their records name no origins.
///
/// A sender does not choose these partitions, and a few requests or keys leave some of them empty.
private struct QuietPartitions {
    /// Each partition's watermark at the last check, and for how many checks its own records have not moved it.
    private var seen: [(watermark: Int64, looks: Int64)] = []

    /// - Parameter timeout: the number of checks after which a partition counts as quiet.
    /// - Returns: the time that all active partitions have reached, and the partitions that are behind that time.
    mutating func look(at watermarks: [Int64], timeout: Int64) -> (time: Int64, partitions: [Int]) {
        if seen.count != watermarks.count { seen = watermarks.map { _ in (.min, 0) } }
        seen = zip(seen, watermarks).map { $1 > $0.watermark ? ($1, 0) : ($0.watermark, $0.looks + 1) }
        let time: Int64 = seen.filter { $0.looks < timeout }.map(\.watermark).min() ?? watermarks.max() ?? .min
        for partition in seen.indices { seen[partition].watermark = max(seen[partition].watermark, time) }
        return (time, watermarks.indices.filter { watermarks[$0] < time })
    }
}

/// A job on the driver that keeps watermarks moving, so that windows close even if some partitions or senders are
/// silent.
///
/// Once a second, it reads the workers' reports and appends the marker records that are due. ``Floor`` passes idle
/// origins, ``QuietPartitions`` passes empty partitions, and ``FinishedTables`` and ``LastWindows`` move tables whose
/// files have ended.
///
/// The job never changes a watermark directly. The markers are records in the log, so a replay finds the same late
/// records and closes the same windows.
@NodeActor final class Floors: Job {
    private let context: NodeContext
    private let control: ControlLog
    private let generation: CurrentGeneration
    private let appends: Appends
    private let gates: PushGates
    /// For each table, its idle clock and the last floor that was appended. That floor would seem due again until the
    /// workers have read it.
    private var known: [RelationID: (clock: IdleClock, appended: Floor?)] = [:]
    private var quiet: [RelationID: QuietPartitions] = [:]
    private var finished = FinishedTables()
    private var lastWindows = LastWindows()

    private var timed = ByCatalog<(Set<RelationID>, [ControlState.Topic])>()
    private var partnersOfTables = ByCatalog<[RelationID: FinishedTables.Partners]>()
    private var gatesOverFiles = ByCatalog<[LastWindows.Gate]>()

    private static let interval: Duration = .seconds(1)

    init(_ context: NodeContext, control: ControlLog, generation: CurrentGeneration, appends: Appends, gates: PushGates)
    {
        self.gates = gates
        (self.context, self.control, self.generation, self.appends) = (context, control, generation, appends)
    }

    @NodeActor func step() async -> Wake {
        let (watched, topics): (Set<RelationID>, [ControlState.Topic]) = timed(control.state, Self.timed)
        known = known.filter { control.state.catalog[$0.key] != nil }
        quiet = quiet.filter { watched.contains($0.key) }
        for topic in topics {
            // Moving quiet partitions forward can make records late, so it is done only where a view waits for the
            // watermark.
            for table in topic.tables where watched.contains(table.schema.id) { await level(table.schema, topic) }
            // Tables with the same event time column share their floors, so the table that is furthest behind chooses.
            let tables: [TableSchema] = topic.tables.map(\.schema).filter {
                $0.lateTime != nil && isJudgedByOwnTimes($0, topic)
            }
            for same in Dictionary(grouping: tables, by: RecordMarker.column).values { await raise(same, topic) }
        }
        let partners = partnersOfTables(control.state, FinishedTables.partners)
        finished.keep(only: partners)
        for (id, own) in partners { await follow(own, withTable: id) }
        await closeLastWindows()
        return .after(Self.interval)
    }

    /// The tables whose watermarks views wait for, and the stored topics that may need floors.
    private nonisolated static func timed(_ state: ControlState) -> (Set<RelationID>, [ControlState.Topic]) {
        let watched: Set<RelationID> = state.nodes.watchedTables
        let topics: [ControlState.Topic] = state.orderedTopics.filter { topic in
            topic.plan.origin.isStored
                && topic.tables.contains { watched.contains($0.schema.id) || $0.schema.lateTime != nil }
        }
        return (watched, topics)
    }

    /// Whether the table's own event time decides which of its records are late. It is false for a version that follows
    /// the event time of another version, whose times its reports then have.
    private func isJudgedByOwnTimes(_ table: TableSchema, _ topic: ControlState.Topic) -> Bool {
        table.timeRules == nil
            || topic.partitions.allSatisfy {
                generation.sourceReports[table.id, $0]?.times.areOfEventTime(of: table) == true
            }
    }

    /// Appends the ``Floor`` that is due for these tables, which share a topic and an event time column.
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
        let mark: RecordMarker = .floor(column: RecordMarker.column(of: tables[0]), time: floor.time)
        if await append(mark, to: floor.partitions, of: topic) { known[id]?.appended = floor }
    }

    /// Moves the watermarks of a table's quiet partitions up to those of its active partitions.
    private func level(_ table: TableSchema, _ topic: ControlState.Topic) async {
        let progress: EpochProgress = generation.progress
        let read: [Origins] = topic.partitions.map { progress.reports[table.id, $0]?.times ?? Origins() }
        guard progress.isCaughtUp, table.rules.readsMarkers, !read.contains(where: \.hasMarks),
            isJudgedByOwnTimes(table, topic)
        else {
            return quiet[table.id] = nil
        }
        // The job checks once a second, so the timeout in seconds is the number of checks.
        let timeout: Int64 = table.options["idle_timeout"] == nil ? 1 : max(1, table.idleTimeout / 1_000_000)
        let (time, behind): (Int64, [Int]) = quiet[table.id, default: QuietPartitions()].look(
            at: read.map { $0.watermark ?? .min }, timeout: timeout)
        guard !behind.isEmpty else { return }
        _ = await append(.reach(column: RecordMarker.column(of: table), time: time), to: behind, of: topic)
    }

    /// Lets a table that has finished follow the tables that it is combined with.
    private func follow(_ partners: FinishedTables.Partners, withTable id: RelationID) async {
        let progress: EpochProgress = generation.progress
        guard progress.isCaughtUp, let table = control.state.catalog[id]?.schema,
            let time = finished.floor(
                for: table, partners, progress.reports, control.state, now: WallClock.microseconds)
        else { return }
        if await moveOn(table, to: time) { finished.noteAppended(time, to: id) }
    }

    private func closeLastWindows() async {
        let gates: [LastWindows.Gate] = gatesOverFiles(control.state, LastWindows.gates)
        let reports: SourceReports = generation.progress.reports
        let open: [LastWindows.Gate] = lastWindows.open(among: gates, reports, control.state)
        guard !open.isEmpty, generation.progress.isCaughtUp, let group = generation.part?.group else { return }
        let facts: MemberFacts = await group.facts()
        guard facts.members == group.members.count else { return }
        for (id, time) in lastWindows.floors(for: open, facts.operators, reports, control.state) {
            if let table: TableSchema = control.state.catalog[id]?.schema { _ = await moveOn(table, to: time) }
        }
    }

    /// Moves the watermark of a table that has finished. Returns whether the mark was appended.
    private func moveOn(_ table: TableSchema, to time: Int64) async -> Bool {
        guard table.eventTime != nil, let topic = control.state.topics[table.topic], topic.plan.origin.isStored,
            isJudgedByOwnTimes(table, topic)
        else { return false }
        let column: UInt64 = RecordMarker.column(of: table)
        let mark: RecordMarker =
            table.primaryKey.isEmpty ? .floor(column: column, time: time) : .reach(column: column, time: time)
        return await append(mark, to: Array(0..<topic.partitionCount), of: topic)
    }

    /// Appends a marker, and returns whether that worked.
    private func append(_ mark: RecordMarker, to partitions: [Int], of topic: ControlState.Topic) async -> Bool {
        // A marker can make rows late that a COMMIT has just checked, so the marker waits at the topic's gate
        // (`PushGates`), as the records that clients send do.
        await gates.enter(topic.plan.name)
        var end: Frontier?
        defer { gates.leave(topic.plan.name, at: end) }
        do throws(CoordinationError) {
            end = try await appends.append(mark, to: partitions.map { TopicPartition(topic.plan.name, $0) })
            return true
        } catch {
            // A missing marker only delays the watermark. Trouble with the log is reported elsewhere.
            context.logger.debug(
                "the watermark could not be advanced past idle senders or partitions",
                metadata: ["topic": "\(topic.plan.name)", "error": "\(error)"])
            return false
        }
    }
}
