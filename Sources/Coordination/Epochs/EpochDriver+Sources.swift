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

    /// The source nodes of the tables that have records between the committed frontier and this one.
    func changedSources(upTo frontier: Frontier, _ fold: ControlState) -> Set<OperatorID> {
        let moved: Set<String> = Set(
            frontier.offsets.filter { $0.value != committed.frontier[$0.key] }.keys.map(\.topic))
        return Set(fold.orderedTopics.filter { moved.contains($0.frontierName) }.flatMap(\.tables).map(\.node))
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
    private struct Key: Hashable {
        var table: RelationID
        var partition: TopicPartition
    }

    private var reports: [Key: SourceReport] = [:]

    subscript(table: RelationID, partition: TopicPartition) -> SourceReport? {
        reports[Key(table: table, partition: partition)]
    }

    /// In order of tables and partitions.
    var all: [SourceReport] {
        reports.values.sorted { ($0.table, $0.partition) < ($1.table, $1.partition) }
    }

    mutating func take(_ stepReports: [StepReport]) {
        for report in stepReports {
            for source in report.sources { reports[Key(table: source.table, partition: source.partition)] = source }
        }
    }

    mutating func remove(_ tables: Set<RelationID>) { reports = reports.filter { !tables.contains($0.key.table) } }

    /// Takes over another lane's reports of `tables`, and of partitions that have none here.
    mutating func merge(_ other: SourceReports, tables: Set<RelationID>) {
        for (key, report) in other.reports where tables.contains(key.table) || reports[key] == nil {
            reports[key] = report
        }
    }

    /// For each table, the lowest of its partitions' watermarks. Missing while a partition has none.
    func watermarks(_ fold: ControlState) -> [RelationID: Int64] {
        var watermarks: [RelationID: Int64] = [:]
        for topic in fold.orderedTopics {
            for table in topic.tables where table.schema.eventTime != nil {
                var lowest: Int64? = .max
                for partition in topic.partitions {
                    guard let highest = self[table.schema.id, partition]?.highestEventTime, let known = lowest else {
                        lowest = nil
                        break
                    }
                    lowest = min(known, highest)
                }
                if let lowest { watermarks[table.schema.id] = lowest }
            }
        }
        return watermarks
    }
}
