internal import Actors
internal import Coordination
internal import Dataflow
internal import SQL
internal import Session

/// The system tables with which users check Dataprism's links to external systems such as Kafka.
/// `dataprism.connections` lists the named connections and the relations that use them. `dataprism.tasks` shows the
/// state, lag and last error of each task, which does one share of the reading for a source or of the writing for a
/// sink.
extension InternalSchema {
    static let ofConnectors: [SystemTable] = [connections, tasks]

    private static let connections: SystemTable = table(
        "connections", of: (connection: Connection, context: SystemContext).self,
        [
            .text("name") { $0.connection.name },
            .text("connector") { $0.connection.connector },
            .text("owner") { $0.connection.owner ?? Access.admin },
            .texts("used_by") { item in
                item.context.catalog.names(
                    of: item.context.catalog.state.users(ofConnection: item.connection.name).map(\.id))
            },
            .text("definition") {
                $0.context.allows(.useConnection($0.connection.name)) ? $0.connection.statement() : nil
            },
        ]
    ) { context in context.catalog.connections.values.sorted { $0.number < $1.number }.map { ($0, context) } }

    private static let tasks: SystemTable = table(
        "tasks", of: Of<ConnectorStatus>.self,
        Of.names + [
            .count("task") { $0.part.task ?? 0 },
            .text("connector") { $0.part.connector },
            .text("node") { $0.part.node },
            .text("state") { $0.part.state.rawValue },
            .number("records") { $0.part.records },
            .number("restarts") { $0.part.restarts },
            .number("lag") { $0.part.behind?.records },
            .span("delay") { $0.part.behind?.microseconds ?? $0.part.lag },
            .number("held_bytes") { $0.part.behind?.heldBytes },
            .text("error") { item in item.error(item.part.lastError) },
            .text("notes") { item in item.error(item.part.notes?.joined(separator: "; ")) },
        ]
    ) { context in
        let all: [String: ConnectorStatus] = await context.runtime.status().connectors
        return each(context) { relation in
            all[relation.name].map { $0.state == .passive || relation.inactive?.serving != nil ? [] : $0.tasks ?? [$0] }
                ?? []
        }
    }
}
