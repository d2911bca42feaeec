internal import Actors
internal import Dataflow
internal import Log
internal import Reading

/// Suppose that a view joins a live stream with a table that was loaded from files. Once the files are read, that
/// table's watermark (the event time that its input has reached) stands still, and the view would wait for it for ever.
/// This type chooses the times to which such a finished table's watermark moves on, so that it follows its "partners",
/// the tables that views combine it with. The job ``Floors`` appends each time to the table's topic as a marker record,
/// called a floor.
///
/// The watermark does not jump to the end of time, because the table may get more files, and because views that keep
/// only their newest windows would lose them all.
struct FinishedTables {
    /// The tables that operators combine a finished table with.
    struct Partners {
        var tables: Set<RelationID> = []
        /// Whether rows of these tables wait for this table's watermark, as with `FOR SYSTEM_TIME AS OF`. They need no
        /// event time.
        var areWaiting: Bool = false
    }

    private struct Known {
        /// How many records the partners had at the last check.
        var partnerRecords: Int64?
        /// The table follows the clock up to this time, when it will have passed the rows that wait.
        var followsClockUntil: Int64 = .min
        var appended: Int64 = .min
    }

    private var known: [RelationID: Known] = [:]

    /// The partners of all tables that read files once.
    static func partners(in state: ControlState) -> [RelationID: Partners] {
        var found: [RelationID: Partners] = [:]
        for node in state.nodes {
            var awaited: Set<RelationID> = node.kind.expiryTables
            var needsOtherInputs = false
            var areWaiting = false
            switch node.kind {
            case .watermark(let tables): awaited = Set(tables)
            case .join, .asOf: needsOtherInputs = true
            case .gate(let gate) where gate.kind == .waits:
                awaited = Set(watchedTables(of: node, state))
                needsOtherInputs = true
                areWaiting = true
            default: break
            }
            for id in awaited where readsFilesOnce(id, state) {
                let others: Set<RelationID> =
                    needsOtherInputs ? Set(state.tables(under: node.owner).map(\.id)).subtracting(awaited) : []
                found[id, default: Partners()].tables.formUnion(awaited.union(others).subtracting([id]))
                if areWaiting, !others.isEmpty { found[id]?.areWaiting = true }
            }
        }
        return found.filter { !$0.value.tables.isEmpty }
    }

    /// Whether a table reads its files once and then ends. A table can have several versions while it is being changed.
    /// The version that queries see must end too, because all versions share the records and floors of one topic.
    static func readsFilesOnce(_ id: RelationID, _ state: ControlState) -> Bool {
        guard let table: TableSchema = state.catalog[id]?.schema, table.readsFilesOnce else { return false }
        return state.topics[table.topic]?.tables.contains {
            $0.schema.followsFiles && state.catalog[$0.schema.id]?.inactive == nil
        } != true
    }

    /// The tables for whose watermarks a gate waits. A gate is an operator that holds rows back until a watermark
    /// passes.
    static func watchedTables(of gate: GraphNode, _ state: ControlState) -> [RelationID] {
        var next: GraphNode? = gate
        while let input = next?.inputs.last.flatMap({ state.catalog.node($0) }) {
            if case .watermark(let tables) = input.kind { return tables }
            next = input
        }
        return []
    }

    /// Forgets the tables that have no partners any more.
    mutating func keep(only partners: [RelationID: Partners]) { known = known.filter { partners[$0.key] != nil } }

    /// The time to which a table's watermark should go on. nil if the table has not finished, or is far enough.
    ///
    /// - Parameter now: in microseconds since 1970.
    mutating func floor(
        for table: TableSchema, _ partners: Partners, _ reports: SourceReports,
        _ state: ControlState, now: Int64
    ) -> Int64? {
        guard Self.hasEnded(table.id, reports, state) else {
            known[table.id] = nil
            return nil
        }
        var own = known[table.id] ?? Known()
        let watermarks = reports.watermarks(state)
        var time: Int64 = partners.tables.compactMap { watermarks[$0] }.max() ?? .min
        if partners.areWaiting {
            let records = partners.tables.reduce(0) { $0 + Self.recordCount(of: $1, reports, state) }
            if exchange(&own.partnerRecords, with: records) != records {
                own.followsClockUntil = now + (table.eventTime?.lateness ?? 0) + Timestamp.microsecondsPerSecond
            }
            time = max(time, min(now, own.followsClockUntil))
        }
        known[table.id] = own
        let reached: Int64 =
            Self.partitionReports(of: table.id, reports, state).map { $0?.times.watermark ?? .min }.min() ?? .min
        return time > max(reached, own.appended) ? time : nil
    }

    mutating func noteAppended(_ time: Int64, to table: RelationID) { known[table]?.appended = time }

    /// Whether all inputs of a table, such as its files, have ended.
    static func hasEnded(_ id: RelationID, _ reports: SourceReports, _ state: ControlState) -> Bool {
        partitionReports(of: id, reports, state).allSatisfy { $0?.times.hasEnded == true }
    }

    /// For each partition of a table, its report if there is one.
    static func partitionReports(of id: RelationID, _ reports: SourceReports, _ state: ControlState) -> [SourceReport?]
    {
        guard let table = state.catalog[id]?.schema, let topic = state.topics[table.topic] else { return [] }
        return topic.partitions.map { reports[id, $0] }
    }

    private static func recordCount(of id: RelationID, _ reports: SourceReports, _ state: ControlState) -> Int64 {
        partitionReports(of: id, reports, state).reduce(0) { $0 + ($1?.counters.read ?? 0) }
    }
}
