internal import Actors
internal import Coordination
internal import Dataflow
internal import Roles
internal import SQL
internal import Session

/// Users inspect Dataprism with SQL through the system tables of the schema `dataprism`, as in
/// `SELECT * FROM dataprism.relations`. This file lists all those tables, and has the helpers that declare one and that
/// apply the client's rights to its rows. It also declares the tables about the catalog (schemas, relations, columns
/// and dependencies) and about access (roles, their use of resources, grants and the audit log). Extensions declare the
/// rest. docs/system.md describes all of them.
enum InternalSchema {
    static let tables: [SystemTable] =
        ofCatalog + [releases, changes, jobs] + ofPipeline + ofMeasures + ofConnectors + ofNodes + ofAccess + ofQuality
        + ofOperating

    /// Declares a table that has one row for each of `items`, with `fields` as its columns. A client without the right
    /// `needs` is refused.
    static func table<Item>(
        _ name: String, of type: Item.Type, needs: Demand = .logIn, _ fields: [Field<Item>],
        items: @escaping @Sendable (SystemContext) async throws(CoordinationError) -> [Item]
    ) -> SystemTable {
        let relation: SystemRelation = SystemRelation(schema: "dataprism", name: name, columns: fields.map(\.column))
        return SystemTable(relation: relation) { (context, needed) async throws(SessionError) -> [[Datum]] in
            if let reason: String = context.rights?.refusal(of: needs) {
                throw SessionError(.statement, .insufficientPrivilege, "permission denied: \(reason)")
            }
            do throws(CoordinationError) {
                return try await items(context).map { item in
                    fields.indices.map { needed.contains($0) ? fields[$0].value(item) ?? .null : .null }
                }
            } catch { throw SessionError(error) }
        }
    }

    // MARK: The catalog

    /// A relation that the client may see, together with the data for one row about it.
    struct Of<Part> {
        let relation: Relation
        let part: Part
        let context: SystemContext

        /// Returns the text only to the relation's owner and to operators, because statements and errors may reveal
        /// what a view hides.
        func inner(_ text: @autoclosure () -> String?) -> String? { context.allows(.steer(relation.id)) ? text() : nil }

        /// Like ``inner(_:)``, for the error of a connector, which may also quote a row.
        func error(_ text: String?) -> String? {
            inner(text).map { context.rights?.shown(error: $0, of: relation) ?? $0 }
        }

        static var names: [Field<Of>] {
            [.text("schema") { $0.relation.schemaName }, .text("name") { $0.relation.localName }]
        }
    }

    /// An item for each part of each relation that the client may see.
    static func each<Part>(_ context: SystemContext, _ parts: (Relation) -> [Part]) -> [Of<Part>] {
        context.catalog.shown.flatMap { relation in
            parts(relation).map { Of(relation: relation, part: $0, context: context) }
        }
    }

    private static let ofCatalog: [SystemTable] = [
        schemas, relations, columns, dependencies, functions, calls, amendments, verifications,
    ]

    private static let schemas: SystemTable = table(
        "schemas", of: Namespace.self,
        [.text("name") { $0.name }, .text("owner") { $0.owner ?? Access.admin }, .text("comment") { $0.comment }]
    ) { $0.catalog.namespaces.values.sorted { $0.number < $1.number } }

    private static let relations: SystemTable = table(
        "relations", of: Of<String>.self,
        Of.names + [
            .text("kind") { $0.part },
            .text("owner") { $0.relation.owner ?? Access.admin },
            .texts("key") { item in item.relation.key.map { item.relation.columns[$0].name } },
            .flag("append_only") { $0.relation.isInlined ? nil : $0.relation.isAppendOnly },
            .text("comment") { $0.relation.comment },
            .text("definition") { item in item.inner(SQLText.definition(of: item.relation, in: item.context.catalog)) },
        ]
    ) { each($0) { [$0.kind.word] } }

    private static let columns: SystemTable = table(
        "columns", of: Of<Int>.self,
        Of.names + [
            .count("position") { $0.part + 1 },
            .text("column_name") { $0.relation.columns[$0.part].name },
            .text("type") { $0.relation.columns[$0.part].declaredType },
            .flag("nullable") { $0.relation.columns[$0.part].isNullable },
            .flag("in_key") { $0.relation.key.contains($0.part) },
            .text("comment") { $0.relation.columnComments?[$0.relation.columns[$0.part].name] },
        ]
    ) { each($0) { Array($0.columns.indices) } }

    private static let dependencies: SystemTable = table(
        "dependencies", of: Of<Relation>.self,
        Of.names + [.text("input_schema") { $0.part.schemaName }, .text("input_name") { $0.part.localName }]
    ) { context in
        each(context) { (relation: Relation) -> [Relation] in
            let watched: [RelationID] = relation.alert.map { context.catalog.watched(by: $0).map(\.id) } ?? []
            return (context.catalog.state.inputs(of: relation) + watched).compactMap { context.catalog[$0] }
                .filter { $0.id != relation.id && $0.function == nil && context.allows(.see($0.id)) }
        }
    }

    // MARK: Roles

    private static let ofAccess: [SystemTable] = [roles, roleUse, grants, audit]

    private static let roles: SystemTable = table(
        "roles", of: (name: String, role: Role).self,
        [
            .text("name") { $0.name },
            .flag("login") { $0.role.canLogIn },
            .texts("member_of") { $0.role.memberOf.sorted() },
            .count("connections_limit") { $0.role.limits[.connections] },
            .count("queries_limit") { $0.role.limits[.queries] },
            .count("memory_limit") { $0.role.limits[.memory] },
            .count("view_memory_limit") { $0.role.limits[.viewMemory] },
            .count("view_disk_limit") { $0.role.limits[.viewDisk] },
            .count("cpu_limit") { $0.role.limits[.cpu] },
            .flag("nosql") { $0.role.sendsNoSQL == true },
        ]
    ) { ($0.rights?.policy ?? $0.runtime.lastPolicy)?.roles(shownTo: $0.rights) ?? [] }

    /// `onThisNode` has what the role's members use of its limits for connections, queries and their memory.
    private typealias Use = (
        name: String, views: [(status: PipelineStatus.View?, busy: Double?)], onThisNode: [RoleLimit: Int]
    )

    /// A view counts for its owner, and for each role that its owner is a member of, as it does for their limits.
    private static let roleUse: SystemTable = table(
        "role_use", of: Use.self,
        [
            .text("name") { $0.name },
            .count("views") { $0.views.count },
            .count("view_memory") { $0.views.reduce(0) { $0 + ($1.status?.memory ?? 0) } },
            .count("view_disk") { $0.views.reduce(0) { $0 + ($1.status?.diskBytes ?? 0) } },
            .real("busy") { use in (use.views.compactMap(\.busy).reduce(0, +) * 1e3).rounded() / 1e3 },
            .count("connections") { $0.onThisNode[.connections] },
            .count("queries") { $0.onThisNode[.queries] },
            .count("memory") { $0.onThisNode[.memory] },
        ]
    ) { context in
        guard let policy: Policy = context.rights?.policy ?? context.runtime.lastPolicy else { return [] }
        let status: PipelineStatus = await context.runtime.status()
        let measures: Measures = await context.runtime.measures()
        var views: [String: [Relation]] = [:]
        for view in context.catalog.ordered where view.isMaintained {
            let roles: Set<String> = policy.access.closure(of: [view.owner ?? Access.admin])
            for role in roles { views[role, default: []].append(view) }
        }
        let counted: RoleUse = context.backend.sessions.use
        return policy.roles(shownTo: context.rights).map { name, role -> Use in
            var onThisNode: [RoleLimit: Int] = [:]
            for limit in role.limits.keys { onThisNode[limit] = counted.amount(of: limit, usedBy: name) }
            let own: [(status: PipelineStatus.View?, busy: Double?)] = views[name, default: []].map {
                (status.views[$0.name], measures.flows[$0.id]?.busy)
            }
            return (name, own, onThisNode)
        }
    }

    private static let grants: SystemTable = table(
        "grants", of: [String].self, [.text("role") { $0[0] }, .text("privilege") { $0[1] }]
    ) { ($0.rights?.policy ?? $0.runtime.lastPolicy)?.grants(shownTo: $0.rights) ?? [] }

    /// How many of the newest entries are shown. SHOW AUDIT LIMIT shows more.
    private static let auditEntries: Int = 10_000

    private static let audit: SystemTable = table(
        "audit", of: AuditEntry.self, needs: .right(.admin),
        [
            .time("time") { $0.time }, .text("node") { $0.node }, .text("user_name") { $0.user },
            .text("token") { $0.token }, .text("address") { $0.address }, .text("action") { $0.action },
            .text("outcome") { $0.outcome }, .text("reason") { $0.reason }, .count("count") { $0.count },
        ]
    ) { context async throws(CoordinationError) in try await context.runtime.auditEntries(auditEntries) }
}
