package import Actors
internal import Dataflow

/// The sinks and sources that must stay stopped (are *held*) until an operator resumes them, each with the reason.
///
/// After a restore from a backup, Dataprism no longer knows how far they had got. A sink could then write rows to its
/// target a second time, and a source could use up messages of a queue that the original cluster still reads. The
/// extensions below list everything that can be held, with its names.
package struct Holds: Sendable, Equatable {
    /// Why each sink or source stays stopped, by its sequence number.
    package var reasons: [Int64: String] = [:]
    /// Why no sink writes to each of these targets, by ``SinkDefinition/place``. That applies to later sinks too, such
    /// as a sink that is rebuilt with another format.
    package var targets: [String: String] = [:]
    /// Why each capture (a source that uses up what it reads, as from a replication slot or a queue) stays stopped, by
    /// ``SourceGroup/id``. The hold remains if the capture's tables are rebuilt or dropped.
    package var captures: [String: String] = [:]
    /// Why no sink runs at all, not even a new one, or nil if sinks may run.
    package var allSinks: String?

    /// Whether this is a recovery drill, which tests a backup without touching production. Only a drill holds all
    /// sinks.
    package var isDrill: Bool { allSinks != nil }

    package init() {}

    /// Returns why a sink must wait for an operator's permission, or nil if it may begin.
    package func reason(for sink: SinkDefinition) -> String? { allSinks ?? reasons[sink.id] ?? targets[sink.place] }
}

extension SinkDefinition {
    /// The options that say where rows go. Those that say how the rows look, or who logs in, are not among them.
    private static let optionsOfPlace: [String] = [
        "url", "brokers", "host", "port", "database", "catalog", "bucket", "folder", "path", "table", "index", "topic",
        "exchange", "queue", "subject", "stream", "prefix",
    ]

    /// A text that is the same for all sinks which write to one target.
    fileprivate var place: String {
        let parts: [String] = Self.optionsOfPlace.compactMap { name in
            options[name].map { "\(name)=" + $0.split(separator: "/").filter { $0 != "." }.joined(separator: "/") }
        }
        return ([connector] + parts).joined(separator: " ")
    }
}

extension ControlState {
    /// The names of sinks with a target, by ``SinkDefinition/id``.
    package var holdableSinks: [Int64: String] {
        let sinks = catalog.ordered.filter { SinkDefinition($0, catalog) != nil }
        return Dictionary(uniqueKeysWithValues: sinks.map { ($0.history?.id ?? $0.sequence, $0.name) })
    }

    /// The names of the sinks of each target, by its key in ``Holds/targets``.
    package var holdableTargets: [String: [String]] {
        let sinks: [SinkDefinition] = catalog.ordered.compactMap { SinkDefinition($0, catalog) }
        return Dictionary(grouping: sinks, by: \.place).mapValues { catalog.names(of: $0.map(\.relation)) }
    }

    /// The names of the tables that a connector feeds, by their places in the order of creation.
    package var holdableSources: [Int64: String] {
        let tables = catalog.ordered.filter {
            if let schema: TableSchema = $0.schema { connectors.hasTask(schema) } else { false }
        }
        return Dictionary(uniqueKeysWithValues: tables.map { ($0.sequence, $0.name) })
    }

    /// The sources that use up what they read, as from a slot or a queue: the names of their tables, by
    /// ``SourceGroup/id``.
    package var holdableCaptures: [String: [String]] {
        let groups: [SourceGroup] = sourceGroups.filter { group in
            group.members.contains { connectors.kind(named: $0.schema.connector) is any ConsumingConnector }
        }
        return Dictionary(uniqueKeysWithValues: groups.map { ($0.id, catalog.names(of: $0.tables)) })
    }
}
