package import Coordination
package import Dataflow
package import Log
package import SQL

/// A session's access to its node, on behalf of one client. Through it, the session reads and changes the catalog,
/// reads the rows of relations, runs statements that act on the node, and gets the operator statistics for EXPLAIN
/// ANALYZE.
///
/// Sessions and features both change definitions through it, so that each change is checked, audited and recorded in
/// the history in the same way.
package struct SessionBackend: Sendable {
    let runtime: NodeRuntime
    package let sessions: Sessions
    package let caller: Caller
    package let connection: OpenSession?

    package init(_ sessions: Sessions, for client: Client, on connection: OpenSession? = nil) {
        self.sessions = sessions
        runtime = sessions.runtime
        caller = Caller(client, runtime)
        self.connection = connection
    }

    /// The relations that statements can name, and the version to expect when changing them.
    package func catalog() async -> (Catalog, version: Int64) { await runtime.catalog() }

    /// The rights that this node has read last. Each change gives another object.
    package var lastPolicy: Policy? { runtime.lastPolicy }

    /// The relations that queries can name.
    package func catalogForQueries() async -> Catalog { Catalog(await runtime.currentCatalog()) }

    /// Changes the catalog, if it still has this version. Returns the reasons why some of the new relations do not run.
    ///
    /// - Parameter release: for the history, if the change belongs to a release whose record it does not store.
    @discardableResult
    package func change(
        _ operations: [CatalogOperation], access: [AccessOperation] = [], of release: Release? = nil,
        after version: Int64
    ) async throws(SessionError) -> [String] {
        let (before, current): (Catalog, Int64) = await catalog()
        // The node runtime refuses a change of any other version.
        let access: [AccessOperation] =
            try await access + (current == version ? followPolicies(operations, access, before) : [])
        try await checkSources(of: operations, before)
        for feature in sessions.features.list { await feature.willChange(operations, before, sessions) }
        let given: [CatalogOperation] = try await withFoundOptions(operations, before).map {
            $0.withStoredOwner(runtime.lastPolicy?.access)
        }
        let operations: [CatalogOperation]
        do throws(SQLError) { operations = try before.onAllVersions(given) } catch { throw SessionError(error) }
        var text: String {
            let after: Catalog = access.isEmpty ? before : before.applying(given)
            return ([given.text(before)] + access.map { $0.text(after) }).joined(separator: ", ")
        }
        try await caller.audited(text, always: !access.isEmpty) { () async throws(SessionError) in
            let history: HistoryLink? =
                current == version ? try await appendHistory(of: operations, access, before, release: release) : nil
            return try await watching(operations) { () async throws(SessionError) in
                do throws(CoordinationError) {
                    try await runtime.change(operations, access: access, history: history, after: version)
                } catch {
                    await takeBack(operations, after: SessionError(error))
                    throw SessionError(error)
                }
            }
        }
        return await runtime.troubles(of: operations.deployments.map(\.relation.id))
    }

    /// Says why a source that is about to be created will not begin at its option `start`. Returns nil if it will.
    func unusedStart(of new: Relation) async throws(SessionError) -> String? {
        guard let table: TableSchema = new.schema, table.connector == "kafka", table.options["start"] != nil,
            table.options["storage"] != "virtual", new.inheritance == nil
        else { return nil }
        do throws(CoordinationError) { guard try await runtime.hasPosition(of: table) else { return nil } } catch {
            throw SessionError(error)
        }
        return
            "\"\(new.name)\" goes on behind the records that the log already has, and not at its start. To move it, run ALTER SOURCE … SET (start = …)"
    }

    /// Returns the notice for a new table whose topic belongs to another system, or has lost its first records.
    func notice(ofNew relation: Relation, beginsEmpty: Bool) async -> String? {
        if let table: TableSchema = relation.schema, table.options["storage"] != "virtual",
            let reason: String = await runtime.reasonToKeep(topic: table.topic)
        {
            return reason
        }
        guard let table: TableSchema = relation.schema, relation.inheritance == nil, !beginsEmpty,
            await runtime.topic(of: table)?.tables.contains(where: { $0.schema.id == table.id && !$0.start.isEmpty }
            ) == true
        else { return nil }
        return "\"\(relation.name)\" lacks the first records of topic \"\(table.topic)\": they were deleted"
    }

    func run(
        _ action: any StatementAction, _ version: Int64, isInTransaction: Bool
    ) async throws(SessionError) -> StatementResult {
        try await Action.run(action, try await context(version), await catalog().0, isInTransaction: isInTransaction)
    }

    func context(_ version: Int64 = 0) async throws(SessionError) -> Action.Context {
        Action.Context(
            sessions: sessions, caller: caller, rights: try await caller.rights(),
            version: version, connection: connection)
    }

    /// Waits up to `timeout` for the rows, and reads them unless `watched` ends first. A look-up by key is not watched:
    /// it takes no time, and watching it would take longer. A read at a `point` must be watched.
    package func read(
        _ relations: [RelationID], for query: QueryPlan?, after: Frontier, needsClock: Bool, timeout: Duration,
        watched: RunningQuery?, at point: ReadPoint? = nil
    ) async throws(SessionError) -> ViewRead {
        guard let watched else {
            do throws(CoordinationError) {
                return try await runtime.read(
                    relations, for: query, after: after, needsClock: needsClock, timeout: timeout)
            } catch { throw SessionError(error) }
        }
        let read = await withTaskGroup(of: Result<ViewRead, SessionError>.self) { group in
            group.addTask {
                do throws(CoordinationError) {
                    if let point {
                        return .success(try await runtime.read(relations, for: query, at: point, timeout: timeout))
                    }
                    return .success(
                        try await runtime.read(
                            relations, for: query, after: after, needsClock: needsClock, timeout: timeout))
                } catch {
                    return .failure(point == nil ? SessionError(error) : SessionError(ofThePast: error))
                }
            }
            group.addTask {
                do throws(SessionError) {
                    while true { try await watched.wait() }
                } catch { return .failure(error) }
            }
            let first = await group.next()
            group.cancelAll()
            return first ?? .failure(.cancelled)
        }
        return try read.get()
    }

    /// What the operators of views have done, as lines for EXPLAIN ANALYZE.
    ///
    /// A line ends with the operator's part of the SQL if the client may see the definitions that it comes from.
    func maintenance(of relations: [RelationID], _ catalog: Catalog, _ rights: Rights?) async -> [String] {
        let facts = await runtime.operators(of: relations)
        let nodes = facts.nodes == 1 ? "" : " on \(facts.nodesAnswered) of \(facts.nodes) nodes"
        let graph: [OperatorID: GraphNode] = Dictionary(catalog.state.nodes.map { ($0.id, $0) }) { first, _ in first }
        let visible: Catalog = catalog.limited(to: rights)
        var text = OperatorText(visible, nodes: graph)
        var lines: [String] = []
        for view in relations {
            guard let parts = facts.views[view], !parts.isEmpty else { continue }
            lines.append("Maintaining \(visible.name(of: view))\(nodes), since its operators were installed:")
            for part in parts {
                var line: String = "  \(part.id.rawValue) \(part.kind): \(PlanText.description(part))"
                if let owner: RelationID = graph[part.id]?.owner,
                    text.definitions(behind: owner).allSatisfy({ rights?.allows(.steer($0), in: catalog) != false }),
                    let sql: String = text.part(of: part.id)
                {
                    line += "; SQL: \(sql)"
                }
                lines.append(line)
            }
        }
        return lines
    }
}
