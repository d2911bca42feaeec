internal import Coordination
internal import Dataflow
internal import Log
internal import SQL

// Closes two ways in which row-level security policies could leak hidden rows.
//
// First, a policy may look up who has access in another table, such as a list of members that is copied from
// PostgreSQL. While that table is loading or has stopped, it may still list a user who has lost access, so the read is
// refused. Second, an error message such as that of a failed cast may quote a row that a policy hides, so the message
// is replaced.

extension Sessions {
    /// Refuses to read a relation that still gets rows while its policy reads a table that is loading or has stopped.
    /// That table may lack a revocation, and the client would get rows from after it.
    ///
    /// - Parameter point: the epoch that was read. nil for the newest.
    func requireCurrentPolicies(
        over relations: [RelationID], for client: Client, _ rights: Rights?,
        at point: (epoch: Epoch, frontier: Frontier)? = nil
    ) async throws(SessionError) {
        guard let rights, !rights.mayDoAll, relations.count > 1 else { return }
        let tables: [RelationID: (stopped: [RelationID], hasOthers: Bool)] = await runtime.stoppedTables(
            under: relations, at: point)
        guard !tables.isEmpty else { return }
        let catalog: CatalogState = await runtime.currentCatalog()
        for id in relations where tables[id]?.hasOthers != false && rights.restriction(on: id, in: catalog)?.rows != nil
        {
            let inputs: [RelationID] = await allRows(of: catalog[id], for: client)?.relations ?? relations
            guard
                let table: RelationID = inputs.lazy.filter({ $0 != id }).compactMap({ tables[$0]?.stopped.first }).first
            else { continue }
            let shown = Catalog(catalog).limited(to: rights)
            throw SessionError(
                .node(.sourceFailed), .objectNotInPrerequisiteState,
                "a policy on \"\(shown.name(of: id))\" reads \"\(shown.name(of: table))\", which is loading or has stopped getting its source's changes",
                hint:
                    "The node cannot know who may see its rows until that source is live. `dataprism status` says what the source is doing."
            )
        }
    }

    /// Whether a policy on one of `relations` can fail for a row. The error could then quote a row that the policy
    /// hides.
    func policiesCanFail(on relations: [RelationID], for client: Client, _ rights: Rights?) async -> Bool {
        guard let rights, !rights.mayDoAll else { return false }
        let catalog: CatalogState = await runtime.currentCatalog()
        for id in relations where rights.restriction(on: id, in: catalog)?.rows != nil {
            guard let plan: QueryPlan = await allRows(of: catalog[id], for: client)?.plan else { return true }
            if plan.graph.nodes.contains(where: \.kind.failsRows) { return true }
        }
        return false
    }

    /// A query that does nothing but apply a relation's policies. nil if the client may read only some columns.
    private func allRows(of relation: Relation?, for client: Client) async -> PreparedQuery? {
        guard let name: String = relation?.name else { return nil }
        do throws(SessionError) { return try await open(SessionSettings(), for: client).allRows(of: name) } catch {
            return nil
        }
    }
}

extension SQLSession {
    fileprivate func allRows(of name: String) async throws(SessionError) -> PreparedQuery {
        try await preparedQuery(
            try await compile(bytes: nil) { () throws(SQLError) in try RowQuery(relation: name).statement() })
    }

    /// The error of a query, without its message if that may quote a hidden row.
    func hidingValues(of error: SessionError, in relations: [RelationID]) async -> SessionError {
        guard error.origin == .execution, error.code.text.hasPrefix("22"),
            await backend.sessions.policiesCanFail(on: relations, for: backend.caller.client, rights)
        else { return error }
        return .ofHiddenRow(error.code)
    }
}

extension SessionError {
    /// Stands for an error whose own message may have a value of a hidden row.
    static func ofHiddenRow(_ code: SQLState) -> SessionError {
        SessionError(.execution, code, "the query or one of its policies fails for a row (\(code))")
    }
}
