package import Actors
package import Dataflow
package import Log
internal import Reading

// The pipeline advances in numbered steps (epochs), which one node, the driver, plans. For each step, the driver must
// tell the workers how far to read each partition, and which event time each table has reached (its watermark). This
// file keeps what the driver needs for that: which topics are read, which have stopped because they cannot be read any
// more, and what the workers last reported for each partition. It also makes the workers' description of a topic to
// read.
//
// The main dataflow is the running graph of all active views. A frontier is one offset for each partition.

/// Why a topic whose records are read directly from external files is no longer read.
package struct StoppedSource: Sendable, Hashable {
    package var message: String
    /// Whether records below the topic's frontier are missing. If so, the topic's readers have no rows at any later
    /// epoch. Otherwise, their rows up to the frontier are correct and stay.
    package var isLost: Bool

    package init(message: String, isLost: Bool) {
        self.message = message
        self.isLost = isLost
    }
}

/// Tracks the topics that the main dataflow reads, so that a topic that stops affects only the relations that read it.
///
/// A file that was changed cannot give its records again. While the node runs, the topic's end stays at the frontier.
/// Views over it keep their rows, go on with their other sources and report that they are stale. But records below the
/// frontier may be missing: after a restart, or if the file changes after an epoch's end was chosen and before it is
/// read. Then no rows would be correct, so reads of everything that depends on them are refused with the reason.
package struct DataflowSources: Sendable {
    /// The topics that are fed to tables, and the topics that have stopped, by their names in frontiers.
    private(set) var read: Set<String> = []
    private(set) var stopped: [String: StoppedSource] = [:]
    package var reports = SourceReports()
    var newFieldOffsets = NewFieldOffsets()
    /// The end offsets that the last poll for input found.
    var ends: [TopicPartition: Int64] = [:]
    /// The topics whose feeds have changed, so that the next plan names all their partitions. Nil stands for all
    /// topics.
    var touched: Set<String>?
    /// Whether the frontier may have topics that nothing reads any more.
    var mayHaveUnread: Bool = true
    /// The end offsets that each topic had when a new table was about to be created on it.
    private var found: [String: [TopicPartition: Int64]] = [:]

    mutating func open(_ topics: [String]) {
        read.formUnion(topics)
        touched?.formUnion(topics)
    }

    /// Closes the topics that have no table left after a drop, and returns their names.
    mutating func closeUnread(_ controlState: ControlState) -> Set<String> {
        let gone: Set<String> = read.filter { controlState.topic(inFrontiers: $0) == nil }
        for name in gone { stopped[name] = nil }
        read.subtract(gone)
        mayHaveUnread = true
        return gone
    }

    mutating func find(_ topic: String, ends: [TopicPartition: Int64]) {
        found[topic] = ends.values.contains { $0 > 0 } ? ends : nil
    }

    /// Removes and returns the end offsets in `found` of the topics that have a table now, but are not read yet.
    mutating func takeFound(_ controlState: ControlState) -> [[TopicPartition: Int64]] {
        let due: [String: [TopicPartition: Int64]] = found.filter { controlState.topics[$0.key] != nil }
        for name in due.keys { found[name] = nil }
        return due.filter { !read.contains($0.key) }.map(\.value)
    }

    /// Stops reading a topic. If it has stopped before, the first reason is kept.
    mutating func stop(_ topic: String, _ source: StoppedSource, _ pass: inout Pass) {
        if let known = stopped[topic], known.isLost || !source.isLost { return }
        var source = source
        source.message = stopped[topic]?.message ?? source.message
        stopped[topic] = source
        pass.effects.append(.sourceStopped(topic: topic, source))
    }

    /// Takes over the main dataflow's failures. If a step was shorter than planned, the topic's readers lose their
    /// rows.
    mutating func take(_ stepReports: [StepReport], _ pass: inout Pass) {
        for report in stepReports {
            for (partition, failure) in report.failures.sorted(by: { $0.key < $1.key }) {
                stop(partition.topic, StoppedSource(message: failure.message, isLost: failure.isShort), &pass)
            }
        }
        newFieldOffsets.note(stepReports, after: reports)
        reports.take(stepReports)
    }

    /// The stopped virtual tables that a relation reads, directly or indirectly, with the reason.
    func stoppedTables(under id: RelationID, _ controlState: ControlState) -> [(
        table: RelationID, source: StoppedSource
    )] {
        guard !stopped.isEmpty else { return [] }
        return controlState.tables(under: id).compactMap { schema in
            controlState.topics[schema.topic].flatMap { stopped[$0.frontierName] }.map { (schema.id, $0) }
        }
    }

    /// The partitions that epochs read, up to `frontier`, without those of stopped topics.
    func bounds(_ frontier: Frontier, _ controlState: ControlState) -> [TopicPartition: SourceBound] {
        var bounds: [TopicPartition: SourceBound] = [:]
        for topic in controlState.orderedTopics
        where read.contains(topic.frontierName) && stopped[topic.frontierName] == nil {
            for partition in topic.partitions where frontier[partition] > 0 {
                bounds[partition] = SourceBound(end: frontier[partition], readAheadEnd: ends[partition] ?? 0)
            }
        }
        return bounds
    }

    /// Returns the bounds of only the `moved` partitions, and of all partitions of the `whole` topics.
    func bounds(
        _ frontier: Frontier, of moved: some Sequence<TopicPartition>, and whole: Set<String>,
        _ controlState: ControlState
    ) -> [TopicPartition: SourceBound] {
        var bounds: [TopicPartition: SourceBound] = [:]
        for partition in Array(moved) + whole.flatMap({ controlState.topic(inFrontiers: $0)?.partitions ?? [] })
        where read.contains(partition.topic) && stopped[partition.topic] == nil {
            bounds[partition] = SourceBound(end: frontier[partition], readAheadEnd: ends[partition] ?? 0)
        }
        return bounds
    }
}

/// The newest report of each partition and table.
package struct SourceReports: Sendable {
    private var reports: [RelationID: [TopicPartition: SourceReport]] = [:]
    /// The tables whose reports have changed since watermarks were last taken.
    private var changed: Set<RelationID> = []

    package subscript(table: RelationID, partition: TopicPartition) -> SourceReport? { reports[table]?[partition] }

    /// All reports, in order of table and partition.
    package var all: [SourceReport] {
        reports.values.flatMap(\.values).sorted { ($0.table, $0.partition) < ($1.table, $1.partition) }
    }

    /// The reports of one table, in any order.
    func all(of table: RelationID) -> [SourceReport] { reports[table].map { Array($0.values) } ?? [] }

    /// The frontier names of the topics that have reports.
    package var topics: Set<String> { Set(reports.values.compactMap(\.first?.key.topic)) }

    mutating func take(_ stepReports: [StepReport]) {
        for report in stepReports { for source in report.sources { take(source) } }
    }

    private mutating func take(_ report: SourceReport) {
        let former: SourceReport? = reports[report.table, default: [:]].updateValue(report, forKey: report.partition)
        if former?.operatorWatermark != report.operatorWatermark { changed.insert(report.table) }
    }

    /// Copies a table's reports to its new version, which continues where the former version is.
    mutating func copy(from former: RelationID, to table: RelationID) {
        for var report in (reports[former] ?? [:]).values {
            report.table = table
            take(report)
        }
    }

    mutating func remove(_ tables: Set<RelationID>) {
        for table in tables where reports.removeValue(forKey: table) != nil { changed.insert(table) }
    }

    /// Takes over another dataflow's reports of `tables`, and of partitions that have none here.
    mutating func merge(_ other: SourceReports, tables: Set<RelationID>) {
        for report in other.reports.values.flatMap(\.values)
        where tables.contains(report.table) || self[report.table, report.partition] == nil {
            take(report)
        }
    }

    /// Returns the watermarks for the main dataflow's next step. With `onlyChanged`, `Int64.min` stands for no
    /// watermark.
    mutating func takeWatermarks(onlyChanged: Bool, _ controlState: ControlState) -> [RelationID: Int64] {
        let tables: Set<RelationID> = exchange(&changed, with: [])
        guard onlyChanged else { return operatorWatermarks(controlState) }
        return Dictionary(uniqueKeysWithValues: tables.map { ($0, operatorWatermark(of: $0, controlState) ?? .min) })
    }

    /// Returns the watermarks of event times, and the watermarks which signal that a table without an event time is
    /// loaded.
    func operatorWatermarks(_ controlState: ControlState) -> [RelationID: Int64] {
        var watermarks: [RelationID: Int64] = [:]
        for table in reports.keys { watermarks[table] = operatorWatermark(of: table, controlState) }
        return watermarks
    }

    private func operatorWatermark(of id: RelationID, _ controlState: ControlState) -> Int64? {
        guard let own: [TopicPartition: SourceReport] = reports[id], own.values.allSatisfy({ $0.isLoaded == true }),
            let name: String = own.first?.key.topic, own.count == controlState.topic(inFrontiers: name)?.partitionCount,
            controlState.catalog[id]?.schema?.eventTime == nil
        else { return watermark(of: id, controlState) }
        return own.values.compactMap(\.operatorWatermark).min()
    }

    /// For each table, the lowest of its partitions' watermarks. Missing while a partition has none.
    package func watermarks(_ controlState: ControlState) -> [RelationID: Int64] {
        var watermarks: [RelationID: Int64] = [:]
        for table in reports.keys { watermarks[table] = watermark(of: table, controlState) }
        return watermarks
    }

    /// The watermarks that users see. They differ for a table whose lateness has changed, because that table tells its
    /// operators another time than its records have reached.
    package func shownWatermarks(_ controlState: ControlState) -> [RelationID: Int64] {
        var shown: [RelationID: Int64] = watermarks(controlState)
        for id in shown.keys {
            guard let table: TableSchema = controlState.catalog[id]?.schema, table.formerLateness != nil,
                let all: [Origins] = reports[id]?.values.map(\.times), all.allSatisfy({ $0.areOfEventTime(of: table) })
            else { continue }
            shown[id] = all.compactMap(\.watermark).min()
        }
        return shown
    }

    private func watermark(of id: RelationID, _ controlState: ControlState) -> Int64? {
        guard let own: [TopicPartition: SourceReport] = reports[id], let name: String = own.first?.key.topic,
            let topic: ControlState.Topic = controlState.topic(inFrontiers: name),
            topic.tables.contains(where: { $0.schema.id == id && $0.schema.eventTime != nil })
        else { return nil }
        let times: [Int64] = own.values.compactMap(\.highestEventTime)
        return times.count == topic.partitionCount ? times.min() : nil
    }
}

extension DataflowSetup.Source {
    /// A source for `tables` of a topic. It keeps dead letters for those in `keeping`, or for all.
    package init(_ topic: ControlState.Topic, tables: [ControlState.Topic.Table], keeping: Set<RelationID>? = nil) {
        self.init(
            topic: topic.plan, name: topic.frontierName, partitionCount: topic.partitionCount,
            tables: tables.map { table in
                var read = DataflowSetup.Table(
                    schema: table.schema, node: table.node, start: topic.start(of: table),
                    keepsDeadLetters: keeping?.contains(table.schema.id) ?? true)
                read.known = topic.known(of: table)
                if table.schema.waitsForLoad { read.loadedAt = topic.source?.loadedAt }
                return read
            })
    }

    /// Makes each table continue after the position in its reports. Tables without reports were not read, and are left
    /// out.
    package mutating func start(behind reports: SourceReports) {
        tables = tables.compactMap { table in
            var table = table
            var known: [Int: SourceReport] = [:]
            for partition in 0..<partitionCount {
                guard let report = reports[table.schema.id, TopicPartition(name, partition)] else { continue }
                known[partition] = report
                table.start[partition] = max(report.position, table.start[partition] ?? 0)
            }
            table.known = known
            return known.isEmpty ? nil : table
        }
    }
}
