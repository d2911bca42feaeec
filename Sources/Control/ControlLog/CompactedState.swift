package import Actors
package import Dataflow
package import Reading

/// The control log records every decision of the cluster, and a starting node applies all its records to arrive at the
/// current ``ControlState``. So that this log does not grow for ever, a node now and then appends the whole state in
/// this stored form. Nodes can then start from that state, and the earlier records can be deleted (trimmed).
///
/// Its author trims earlier records only after reading the state back as accepted. A trimmed log therefore always
/// begins with a state that every node that understood all records has accepted. A build that has not understood every
/// record in full writes no compacted state, because its own state lacks something.
package struct CompactedState: Hashable, Sendable, Codable {
    /// The control version of the stored state. The record counts only if the reader's state has the same version.
    package var version: Int64
    package var catalogVersion: Int64
    package var hash: UInt64
    package var catalog: CatalogState
    package var nodes: [GraphNode]
    /// The topics, in order of name.
    package var topics: [Topic]
    package var cluster: ClusterState
    /// The suspended views, or nil if there are none.
    package var suspended: [RelationID: ControlState.Suspension]?
    /// See ``ControlState/wire``. nil stands for 1.
    package var wire: Int?
    /// See ``ControlState/snapshots``; nil if none is kept.
    package var snapshots: [SnapshotManifest]?
    /// See ``ControlState/crashes``; nil for none.
    package var traps: [RelationID: [CrashRecord]]?
    /// The roles and rights, or nil if nothing was ever granted or created.
    package var access: Access?
    /// See ``ControlState/history``.
    package var history: HistoryLink?

    /// A ``ControlState/Topic`` without the parts that follow from its tables' options.
    package struct Topic: Hashable, Sendable, Codable {
        package var name: String
        package var frontierName: String
        package var partitionCount: Int
        package var files: [String]
        package var createdVersion: Int64
        package var createdTime: Int64
        package var tables: [Table]
        /// See ``ControlState/Topic/trimmed``; nil for none.
        package var trimmed: [Int: Int64]?
        /// See ``ControlState/Topic/keyChanges``; nil for none.
        package var keyChanges: [[Int64]]?
        /// See ``ControlState/Topic/source``.
        package var source: SourceState?

        package struct Table: Hashable, Sendable, Codable {
            package var schema: TableSchema
            package var node: OperatorID
            /// Where each partition is read from. Missing partitions are read from 0.
            package var start: [Int: Int64]
            /// See ``ControlState/Topic/Table/highest``.
            package var highest: [Int: Int64]?
            package var origins: [Int: Origins]?
        }

        init(_ topic: ControlState.Topic) {
            name = topic.plan.name
            frontierName = topic.frontierName
            partitionCount = topic.partitionCount
            files = topic.files
            createdVersion = topic.createdVersion
            createdTime = topic.createdTime
            tables = topic.tables.map {
                Table(schema: $0.schema, node: $0.node, start: $0.start, highest: $0.highest, origins: $0.origins)
            }
            trimmed = topic.trimmed.isEmpty ? nil : topic.trimmed
            keyChanges = topic.keyChanges.isEmpty ? nil : topic.keyChanges
            source = topic.source
        }

        /// Restores the topic. Returns nil if it has no table with valid options.
        package func topic(_ connectors: ConnectorRegistry) -> ControlState.Topic? {
            guard let first = tables.first else { return nil }
            do throws(OptionError) {
                var topic = ControlState.Topic(
                    plan: try connectors.plan(of: first.schema, found: files), frontierName: frontierName,
                    partitionCount: partitionCount, files: files, createdVersion: createdVersion,
                    createdTime: createdTime,
                    tables: tables.map {
                        .init(
                            schema: $0.schema, node: $0.node, start: $0.start, highest: $0.highest, origins: $0.origins)
                    }
                )
                topic.trimmed = trimmed ?? [:]
                topic.keyChanges = keyChanges ?? []
                topic.source = source
                return topic
            } catch {
                return nil
            }
        }
    }
}

extension ControlState {
    /// The present state as a record. Other nodes can start from it.
    package var folded: CompactedState {
        CompactedState(
            version: version, catalogVersion: catalogVersion, hash: hash, catalog: catalog, nodes: nodes,
            topics: orderedTopics.map(CompactedState.Topic.init), cluster: cluster,
            suspended: suspended.isEmpty ? nil : suspended, wire: wire == 1 ? nil : wire,
            snapshots: snapshots.isEmpty ? nil : snapshots, traps: crashes.isEmpty ? nil : crashes,
            access: access == Access() ? nil : access, history: history)
    }
}
