internal import Actors
internal import Coordination
package import Dataflow
internal import Log
package import SQL
package import Session

// The preparation of a release, which is a deployed change of the pipeline's SQL. It turns the user's parsed statements
// (a "draft") into the compiled new versions of the relations (a "plan"). These methods fill in what the statements
// leave open, such as a source's columns, compile the draft, and check the client's rights. For a transaction, they
// also give the whole release as one list of catalog operations. None of them changes the catalog.

extension Releaser {
    /// Completes a draft. It asks the external systems for the tables that `CREATE SOURCES` covers, and for the columns
    /// of the sources that name none.
    func completed(_ given: ReleaseDraft, _ catalog: Catalog) async throws(SessionError) -> ReleaseDraft {
        var draft: ReleaseDraft = given
        try await applyRoleSettings(to: &draft, catalog)
        let spent: Set<String> = catalog.spentIDs(ofFile: given.file).intersection(given.acceptedOnce)
        draft.terms?.accepted += given.acceptedOnce.filter { !spent.contains($0) }
        if !spent.isEmpty {
            draft.notes.append(
                "an earlier release has used the acceptance of \(spent.sorted().joined(separator: ", ")). It no longer counts, and can be removed"
            )
        }
        guard !given.lackingColumns.isEmpty || !given.families.isEmpty else { return draft }
        // The sources may use connections of the same file.
        var prelude: [CatalogOperation] = given.prelude(catalog, services.connectors.descriptions)
        if let rights: Rights = try await backend.caller.rights() {
            prelude =
                try await backend.caller.permit(.change(prelude, tag: ""), rights, catalog).0
                .operations ?? []
        }
        var known: Catalog = catalog
        for operation in prelude { known.apply(operation) }
        for own in try await DraftProbe(self, given, catalog).changed { known.apply(.connection(own.name, own)) }
        try await addFamilies(to: &draft, known)
        for (place, statement) in draft.lackingColumns {
            let session: SQLSession = backend.sessions.open(SessionSettings(), for: backend.caller.client)
            draft.statements[place].text = try await session.withColumns(statement, known).text
        }
        return draft
    }

    func compile(_ draft: ReleaseDraft, _ catalog: Catalog) async throws(SessionError) -> ReleasePlan {
        let plan: ReleasePlan = try await compileOnce(draft, catalog)
        let tables: Set<RelationID> = await tablesToReadAgain(in: plan)
        return tables.isEmpty ? plan : try await compileOnce(draft.judgingAgain(tables), catalog)
    }

    private func compileOnce(_ draft: ReleaseDraft, _ catalog: Catalog) async throws(SessionError) -> ReleasePlan {
        let rights: Rights? = try await backend.caller.rights()
        let act: Release.Act = try await backend.caller.act()
        let connectors: [ConnectorDescription] = services.connectors.descriptions
        var whole: Catalog = catalog.with(backend.sessions.system.objects)
        whole.refusal = nil
        let bytes: Int = draft.statements.reduce(0) { $0 + $1.text.utf8.count }
        // The node's own compilations have no budget, because a node must be able to start, and to finish what it has
        // accepted, however much memory queries use.
        let budget: MemoryBudget? = backend.caller.client.identity == .node ? nil : services.memory
        do throws(SQLError) {
            return try await SQLCompiler.inBackground(bytes: bytes, budget: budget) {
                [whole, draft] () throws(SQLError) in
                let own: ReleaseDraft =
                    try draft.copySchema.map { schema throws(SQLError) in
                        try draft.copy(in: schema, whole, connectors) { rights?.allows(.read($0), in: whole) != false }
                    } ?? draft
                return try ReleasePlan(own, whole, connectors, by: act, owner: rights?.owner) { $0.limited(to: rights) }
            }
        } catch { throw SessionError(error) }
    }

    /// Compiles the draft, and throws unless the client may release it. The returned prelude creates the new schemas
    /// and connections, with their owners set.
    func permitted(
        _ draft: ReleaseDraft, _ given: Catalog
    ) async throws(SessionError) -> (plan: ReleasePlan, prelude: [CatalogOperation]) {
        var catalog: Catalog = given
        let plan: ReleasePlan = try await compile(draft, catalog)
        guard let rights: Rights = try await backend.caller.rights() else { return (plan, plan.prelude) }
        func permit(_ operations: [CatalogOperation], _ catalog: Catalog) async throws(SessionError) -> BoundStatement {
            try await backend.caller.permit(.change(operations, tag: ""), rights, catalog).0
        }
        let prelude: [CatalogOperation] = try await permit(plan.prelude, catalog).operations ?? []
        for operation in prelude { catalog.apply(operation) }
        // As with CASCADE, what others have built on a relation follows it.
        let touched: [Release.Member] = plan.release.members.filter { $0.change != .follows }
        let names: [String] = touched.compactMap(\.old?.name) + (draft.terms?.findings ?? []).compactMap(\.source)
        let owned: [Demand] = names.compactMap { catalog[named: $0] }.map { .own($0.id) }
        // A single statement may reach relations that its client has not named.
        try await backend.caller.require(
            owned, rights, in: draft.terms == nil ? catalog.limited(to: rights) : catalog,
            for: "release \(draft.source)")
        for version in plan.versions where version.change == .added || version.change == .changed {
            var own: Catalog = catalog
            // Another topic needs the rights of a new table.
            if let old: Relation = version.old, let topic: String = version.new.relation.schema?.topic,
                topic != old.schema?.topic
            {
                own.apply(.drop([old.id]))
            }
            // A renamed table keeps its topic, and needs no rights for that.
            if let old: Relation = version.old, own[old.id] != nil, old.name != version.new.relation.name {
                own.apply(.bind(old.id, name: version.new.relation.name, statement: old.statement))
            }
            _ = try await permit([.create(version.new)], own)
        }
        _ = try await permit(plan.optionChanges, catalog)
        _ = try await permit(plan.additions, plan.after)
        return (plan, prelude)
    }

    /// Returns the switch that the plan would lead to, with its effects, or nil if the draft is a single statement.
    func step(of plan: ReleasePlan, _ draft: ReleaseDraft) async throws(SessionError) -> ReleaseStep? {
        guard draft.terms != nil else { return nil }
        let exchange: ReleaseExchange
        do throws(SQLError) {
            exchange = try await SQLCompiler.inBackground(bytes: 0) { () throws(SQLError) in try plan.exchange() }
        } catch { throw SessionError(error) }
        let step: ReleaseStep = try await step(exchange, written: draft.rights)
        _ = try await backend.followPolicies(exchange.operations, step.access, exchange.before)
        return step
    }

    /// Returns the staging and the switch as one change of the catalog, for a transaction, or nil if nothing changes.
    package func atOnce(_ given: ReleaseDraft, _ catalog: Catalog) async throws(SessionError) -> [CatalogOperation]? {
        var draft: ReleaseDraft = try await completed(given, catalog)
        var plan: ReleasePlan = try await compile(draft, catalog)
        if !plan.startingViews.isEmpty {
            draft.startPoint = try await fixStart(for: plan).point
            plan = try await compile(draft, catalog)
        }
        guard !plan.isEmpty else { return nil }
        if let running: JobRecord = plan.after.running(beside: plan.release) { throw SessionError.busy(with: running) }
        // The change drops the inactive versions of competing releases, so the new versions must not share operators
        // with those.
        let way: [CatalogOperation] = catalog.makingWay(for: plan.release)
        let endedUndos: [ReleaseEffect] = catalog.endedUndos(by: plan.release)
        if !way.isEmpty {
            var rest: Catalog = catalog
            for operation in way { rest.apply(operation) }
            plan = try await compile(draft, rest)
        }
        let change: (operations: [CatalogOperation], exchange: ReleaseExchange)
        do throws(SQLError) { change = try plan.atOnce() } catch { throw SessionError(error) }
        // COMMIT counts the rows that would be lost, because later statements may still mend them.
        let effects: [ReleaseEffect] =
            plan.release.onlyRebuilds ? Self.lostHistory(of: plan, draft) : try await step(change.exchange).effects
        try await requireConsent(to: effects + endedUndos, of: plan.release, planned: plan.after)
        return way + change.operations
    }
}
