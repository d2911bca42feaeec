internal import Actors
internal import Dataflow
internal import Log

/// Why a virtual file topic is no longer read.
package struct StoppedSource: Sendable, Hashable {
    package var message: String
    /// Whether records are missing that its frontier covers. Then its readers have no rows at any later epoch.
    /// Otherwise, their rows up to the frontier are correct and stay.
    package var isLost: Bool

    package init(message: String, isLost: Bool) {
        self.message = message
        self.isLost = isLost
    }
}

/// Sources that have stopped. This affects only the relations that read them.
///
/// A file that was changed cannot give its records again. While the node runs, the topic's end stays at the frontier.
/// Views over it keep their rows, go on with their other sources and report that they are stale. But records below the
/// frontier may be missing: after a restart, or if the file changes after an epoch's end was chosen and before it is
/// read. Then no rows would be correct, so reads of everything that depends on them are refused with the reason.
extension EpochDriver {
    /// The topic is not read beyond this point. The first reason stays.
    mutating func stop(_ topic: String, _ source: StoppedSource, _ turn: inout Turn) {
        if let known = stoppedSources[topic], known.isLost || !source.isLost { return }
        var source = source
        source.message = stoppedSources[topic]?.message ?? source.message
        stoppedSources[topic] = source
        turn.effects.append(.sourceStopped(topic: topic, source))
    }

    /// Takes over the main lane's failures. If a step was shorter than planned, the topic's readers lose their rows.
    mutating func take(_ stepReports: [StepReport], _ turn: inout Turn) {
        for report in stepReports {
            for (partition, failure) in report.failures.sorted(by: { $0.key < $1.key }) {
                stop(partition.topic, StoppedSource(message: failure.message, isLost: failure.isShort), &turn)
            }
        }
        reports.take(stepReports)
    }

    /// The partitions that epochs read, up to `frontier`, without those of stopped topics.
    func bounds(_ frontier: Frontier, _ fold: ControlState) -> [TopicPartition: SourceBound] {
        var bounds: [TopicPartition: SourceBound] = [:]
        for topic in fold.orderedTopics
        where readTopics.contains(topic.frontierName) && stoppedSources[topic.frontierName] == nil {
            for partition in topic.partitions where frontier[partition] > 0 {
                bounds[partition] = SourceBound(end: frontier[partition], readAheadEnd: ends[partition] ?? 0)
            }
        }
        return bounds
    }

    /// The same for the partitions that have moved, and for all partitions of some topics.
    func bounds(
        _ frontier: Frontier, of moved: some Sequence<TopicPartition>, and whole: Set<String>, _ fold: ControlState
    ) -> [TopicPartition: SourceBound] {
        var bounds: [TopicPartition: SourceBound] = [:]
        for partition in Array(moved) + whole.flatMap({ fold.topic(inFrontiers: $0)?.partitions ?? [] })
        where readTopics.contains(partition.topic) && stoppedSources[partition.topic] == nil {
            bounds[partition] = SourceBound(end: frontier[partition], readAheadEnd: ends[partition] ?? 0)
        }
        return bounds
    }

    /// The source nodes of the tables that read these partitions.
    func sources(of moved: some Sequence<TopicPartition>, _ fold: ControlState) -> Set<OperatorID> {
        Set(Set(moved.map(\.topic)).flatMap { fold.topic(inFrontiers: $0)?.tables.map(\.node) ?? [] })
    }
}

/// Which sources have stopped, and which relations could not be built.
protocol SourceFaults {
    /// By frontier name.
    var stoppedSources: [String: StoppedSource] { get }
    /// The reason, by relation.
    var failedBuilds: [RelationID: String] { get }
}

extension EpochDriver: SourceFaults {}

extension SourceFaults {
    /// The stopped virtual tables that a relation reads, directly or indirectly, with the reason.
    func stoppedTables(under id: RelationID, _ fold: ControlState) -> [(table: RelationID, source: StoppedSource)] {
        guard !stoppedSources.isEmpty else { return [] }
        return fold.tables(under: id).compactMap { schema in
            fold.topics[schema.topic].flatMap { stoppedSources[$0.frontierName] }.map { (schema.id, $0) }
        }
    }

    /// Why a relation cannot answer. nil if it can.
    func lostReason(_ id: RelationID, _ fold: ControlState) -> String? {
        if let message = failedBuilds[id] { return message }
        guard let lost = stoppedTables(under: id, fold).first(where: { $0.source.isLost }) else { return nil }
        return "its source \"\(fold.catalog.name(of: lost.table))\" has stopped: \(lost.source.message)"
    }

    /// Refuses a relation that cannot answer.
    func checkNotLost(_ id: RelationID, _ fold: ControlState) throws(CoordinationError) {
        guard let reason = lostReason(id, fold) else { return }
        throw CoordinationError(.sourceFailed, "\"\(fold.catalog.name(of: id))\" cannot be queried: \(reason)")
    }

    /// Refuses new relations that would read sources that cannot be read again.
    func checkReadable(_ deployments: [Deployment], _ fold: ControlState) throws(CoordinationError) {
        if let table = fold.cutTable(neededBy: deployments.flatMap(\.graph.nodes), fold.catalog) {
            throw CoordinationError(.refused, fold.cutReason(table))
        }
        for deployment in deployments {
            if case .table(let schema) = deployment.relation.kind, let topic = fold.topics[schema.topic],
                let source = stoppedSources[topic.frontierName]
            {
                throw CoordinationError(
                    .sourceFailed, "topic \"\(schema.topic)\" cannot be read again: \(source.message)")
            }
            for id in deployment.relation.dependencies {
                if let reason = lostReason(id, fold) {
                    throw CoordinationError(
                        .sourceFailed, "\"\(fold.catalog.name(of: id))\" cannot be read: \(reason)")
                }
                guard let relation = fold.catalog[id] else { continue }
                // A stale view's rows are correct as far as they go. A table would have to be read again from its
                // start.
                if case .materializedView = relation.kind { continue }
                if let stopped = stoppedTables(under: id, fold).first {
                    throw CoordinationError(
                        .sourceFailed,
                        "\"\(fold.catalog.name(of: stopped.table))\" cannot be read again: \(stopped.source.message)")
                }
            }
        }
    }
}

/// The newest report of each partition and table.
package struct SourceReports: Sendable {
    private var reports: [RelationID: [TopicPartition: SourceReport]] = [:]
    /// The tables whose reports have changed since watermarks were last taken.
    private var changed: Set<RelationID> = []

    subscript(table: RelationID, partition: TopicPartition) -> SourceReport? { reports[table]?[partition] }

    /// In order of tables and partitions.
    var all: [SourceReport] {
        reports.values.flatMap(\.values).sorted { ($0.table, $0.partition) < ($1.table, $1.partition) }
    }

    /// The frontier names of the topics that have reports.
    var topics: Set<String> { Set(reports.values.compactMap(\.first?.key.topic)) }

    mutating func take(_ stepReports: [StepReport]) {
        for report in stepReports { for source in report.sources { take(source) } }
    }

    private mutating func take(_ report: SourceReport) {
        let former: SourceReport? = reports[report.table, default: [:]].updateValue(report, forKey: report.partition)
        if former?.highestEventTime != report.highestEventTime { changed.insert(report.table) }
    }

    mutating func remove(_ tables: Set<RelationID>) {
        for table in tables where reports.removeValue(forKey: table) != nil { changed.insert(table) }
    }

    /// Takes over another lane's reports of `tables`, and of partitions that have none here.
    mutating func merge(_ other: SourceReports, tables: Set<RelationID>) {
        for report in other.reports.values.flatMap(\.values)
        where tables.contains(report.table) || self[report.table, report.partition] == nil {
            take(report)
        }
    }

    /// The watermarks for the main lane's next step. Among the changed ones, `Int64.min` stands for none.
    mutating func takeWatermarks(onlyChanged: Bool, _ fold: ControlState) -> [RelationID: Int64] {
        let tables: Set<RelationID> = exchange(&changed, with: [])
        guard onlyChanged else { return watermarks(fold) }
        return Dictionary(uniqueKeysWithValues: tables.map { ($0, watermark(of: $0, fold) ?? .min) })
    }

    /// For each table, the lowest of its partitions' watermarks. Missing while a partition has none.
    func watermarks(_ fold: ControlState) -> [RelationID: Int64] {
        var watermarks: [RelationID: Int64] = [:]
        for table in reports.keys { watermarks[table] = watermark(of: table, fold) }
        return watermarks
    }

    private func watermark(of id: RelationID, _ fold: ControlState) -> Int64? {
        guard let own: [TopicPartition: SourceReport] = reports[id], let name: String = own.first?.key.topic,
            let topic: ControlState.Topic = fold.topic(inFrontiers: name),
            topic.tables.contains(where: { $0.schema.id == id && $0.schema.eventTime != nil })
        else { return nil }
        let times: [Int64] = own.values.compactMap(\.highestEventTime)
        return times.count == topic.partitionCount ? times.min() : nil
    }
}
