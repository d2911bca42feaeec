internal import Actors
internal import Dataflow

/// Sinks and sources that must not run, because the log no longer knows how far they had got.
package struct Holds: Sendable, Equatable {
    /// Why each stays stopped, by its place in the order of creation.
    package var reasons: [Int64: String] = [:]
    /// Why each capture stays stopped, by ``SourceGroup/id``. That outlasts the versions of its tables, and their drop.
    package var captures: [String: String] = [:]
    /// Why no sink runs at all, not even a new one.
    package var allSinks: String?

    /// Only a drill holds all sinks.
    package var isDrill: Bool { allSinks != nil }

    package init() {}
}

extension ControlState {
    /// The names of sinks with a target, by ``SinkDefinition/id``.
    package var holdableSinks: [Int64: String] {
        let sinks = catalog.ordered.filter { SinkDefinition($0, catalog) != nil }
        return Dictionary(uniqueKeysWithValues: sinks.map { ($0.history?.id ?? $0.sequence, $0.name) })
    }

    /// The same for tables that a connector feeds.
    package var holdableSources: [Int64: String] {
        let tables = catalog.ordered.filter {
            if let schema: TableSchema = $0.schema { connectors.hasTask(schema) } else { false }
        }
        return Dictionary(uniqueKeysWithValues: tables.map { ($0.sequence, $0.name) })
    }

    /// The sources that use up what they read, as from a slot or a queue: the names of their tables, by ``SourceGroup/id``.
    package var holdableCaptures: [String: [String]] {
        let groups: [SourceGroup] = sourceGroups.filter { group in
            group.members.contains { connectors.kind(named: $0.schema.connector) is any ConsumingConnector }
        }
        return Dictionary(uniqueKeysWithValues: groups.map { ($0.id, catalog.names(of: $0.tables)) })
    }
}
