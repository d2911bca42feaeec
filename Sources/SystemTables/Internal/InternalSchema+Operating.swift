internal import SQL
internal import Actors
internal import Coordination
internal import Dataflow
internal import Log
internal import Session

/// System tables of the schema `dataprism` with which an operator inspects a cluster in SQL. Work is divided by vnodes,
/// which are fixed shares of all keys: `vnodes` shows which node computes each, and `moves` shows those that are moving
/// to another node. `decisions` shows the history of the control log, in which the cluster records its decisions.
/// `backups`, `archives` and `unread_topics` show stored data: backups, old records in Parquet files, and parts of the
/// log that no table reads.
///
/// Three more tables are open to every client. `session` and `privileges` tell the client its own rights, and
/// `source_options` lists the options of each source connector.
extension InternalSchema {
    static let ofOperating: [SystemTable] = [
        vnodes, moves, decisions, backups, archives, unreadTopics, session, privileges, sourceOptions,
    ]

    private static let vnodes: SystemTable = table(
        "vnodes", of: (offset: Int, element: (node: String, worker: Int)).self, needs: .right(.operate),
        [.count("vnode") { $0.offset }, .text("node") { $0.element.node }, .count("worker") { $0.element.worker }]
    ) { Array(await $0.runtime.vnodeOwners().enumerated()) }

    private static let moves: SystemTable = table(
        "moves", of: MoveLine.self, needs: .right(.operate),
        [
            .text("from_node") { $0.from }, .text("to_node") { $0.to }, .count("vnodes_left") { $0.vnodesLeft },
            .real("progress") { $0.progress }, .text("reason") { $0.reason }, .text("waits_because") { $0.obstacle },
        ]
    ) { await $0.runtime.moveLines() }

    private static let decisions: SystemTable = table(
        "decisions", of: ControlHistory.Entry.self, needs: .right(.operate),
        [
            .number("number") { $0.offset }, .time("time") { $0.time }, .text("kind") { $0.kind },
            .text("who") { $0.who }, .text("what") { $0.what }, .text("why") { $0.why },
            .text("refusal") { $0.refusal },
        ]
    ) { context async throws(CoordinationError) in try await context.runtime.history().entries }

    private static let backups: SystemTable = table(
        "backups", of: BackupNote.self, needs: .right(.operate),
        [
            .text("place") { $0.place }, .count("number") { $0.number }, .time("time") { $0.time },
            .number("epoch") { $0.epoch }, .count("bytes") { $0.bytes },
        ]
    ) { context async throws(CoordinationError) in try await context.runtime.backupNotes() }

    private static let archives: SystemTable = table(
        "archives", of: ArchiveLine.self, needs: .right(.monitor),
        [
            .text("topic") { $0.topic }, .text("location") { $0.location }, .count("files") { $0.files },
            .count("bytes") { $0.bytes }, .count("rows") { $0.rows }, .time("newest") { $0.newest },
            .number("moved_records") { $0.moved }, .count("borrowed_files") { $0.borrowedFiles },
        ]
    ) { context async throws(CoordinationError) in try await context.runtime.archiveLines() }

    private static let unreadTopics: SystemTable = table(
        "unread_topics", of: UnreadTopic.self, needs: .right(.monitor),
        [
            .text("topic") { $0.topic }, .number("records") { $0.records }, .number("bytes") { $0.bytes },
            .count("partitions") { $0.partitions },
        ]
    ) { context async throws(CoordinationError) in try await context.runtime.unreadTopics() }

    private static let session: SystemTable = table(
        "session", of: SystemContext.self,
        [
            .text("user_name") { $0.rights?.user ?? Access.admin },
            .flag("may_create") { context in
                context.allows(.right(.create))
                    || context.catalog.namespaces.keys.contains { context.allows(.create(schema: $0)) }
            },
            .flag("may_monitor") { $0.allows(.right(.monitor)) }, .flag("may_operate") { $0.allows(.right(.operate)) },
        ]
    ) { [$0] }

    private static let privileges: SystemTable = table(
        "privileges", of: Of<RelationID>.self,
        Of.names + [
            .flag("may_read") { $0.context.allows(.readSome($0.part, column: nil)) },
            .flag("may_read_dead_letters") { $0.context.allows(.readDeadLetters($0.part)) },
            .flag("may_steer") { $0.context.allows(.steer($0.part)) },
            .flag("owns") { $0.context.allows(.own($0.part)) },
        ]
    ) { each($0) { [$0.id] } }

    private static let sourceOptions: SystemTable = table(
        "source_options", of: (connector: ConnectorDescription, option: ConnectorOption).self,
        [
            .text("connector") { $0.connector.name },
            .text("option") { $0.option.name },
            .flag("of_connection") { item in item.connector.connection.contains { $0.name == item.option.name } },
            .flag("required") { $0.option.example != nil },
            .text("example") { $0.option.example },
            .text("default_value") { $0.option.standard },
            .text("help") { $0.option.help },
        ]
    ) { context in
        context.runtime.connectors.descriptions.flatMap { connector in
            (connector.source?.allOptions ?? []).map { (connector, $0) }
        }
    }
}
