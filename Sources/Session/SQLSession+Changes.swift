internal import Actors
internal import Coordination
internal import Dataflow
internal import Log
internal import SQL

// Runs a statement outside of any transaction. Most of this file is about CREATE, DROP and ALTER, which then change the
// catalog at once, and are bound again if another change came first.

extension SQLSession {
    func executeAtOnce(
        _ statements: ArraySlice<ParsedStatement>, _ first: ParsedStatement
    ) async throws(SessionError) -> [StatementResult] {
        if first.isQuery { return [try await answer(first)] }
        if first.isWrite { return [try await writeAtOnce(first)] }
        for _ in 0..<Self.conflictsMax {
            let (catalog, version) = await backend.catalog()
            let bound = try await bind(first, catalog)
            do throws(SessionError) {
                switch bound {
                case .create(let deployment, _):
                    return try await create(deployment, statements.dropFirst(), catalog, version)
                case .drop(let ids):
                    try await checkConsent(to: [.drop(ids)], catalog)
                    try await backend.change([.drop(ids)], after: version)
                    return [result(ofDropping: ids, catalog)]
                case .change(let operations, let tag):
                    try checkNewInput(operations, catalog)
                    try await checkConsent(to: operations, catalog)
                    var troubles: [String] = try await backend.checkBrokers(for: operations, catalog)
                    troubles += try await backend.change(operations, after: version)
                    return [
                        StatementResult(
                            .session(tag),
                            notice: troubles.isEmpty
                                ? catalog.limited(to: rights).notice(of: operations) : troubles.joined(separator: "; ")
                        )
                    ]
                case .action(let action):
                    try await (action as? Action)?.onSession?(self)
                    return [try await backend.run(action, version, isInTransaction: false)]
                default: break
                }
            } catch {
                guard error.origin == .node(.conflict) else { throw error }
                continue
            }
            return [try await execute(bound, catalog)]
        }
        throw SessionError(
            CoordinationError(
                .conflict, "other changes of definitions came first \(Self.conflictsMax) times in a row; try again"))
    }

    /// Refuses a change with harmful effects that neither its statements nor `SET accept` name.
    func checkConsent(to operations: [CatalogOperation], _ catalog: Catalog) async throws(SessionError) {
        var effects: [ReleaseEffect] = []
        for feature in backend.sessions.features.list {
            effects += try await feature.effects(of: operations, catalog, backend)
        }
        var accepted: [String] = settings.acceptedEffects
        // The setting may have changed since a statement of the transaction ran.
        for case .job(.release(let release)) in operations
        where release.isKept && catalog.releases[release.number] == nil {
            accepted += release.terms?.accepted ?? []
        }
        try Consent(accepting: accepted, isOfStatement: true).check(effects)
    }

    /// Refuses a sink's new input if it lacks old rows only because their records were deleted.
    func checkNewInput(_ operations: [CatalogOperation], _ catalog: Catalog) throws(SessionError) {
        guard !settings.acceptsLoss, operations.count == 2, let new: Relation = operations.deployments.last?.relation,
            new.kind == .sink,
            let old: Relation = catalog[named: new.name], catalog.readsDeletedRecords(new),
            !catalog.readsDeletedRecords(old)
        else { return }
        throw SessionError(
            .statement, .objectNotInPrerequisiteState,
            "the new input of sink \"\(new.name)\" lacks records that were deleted, so the sink would remove their rows from its target",
            hint: "Let it read a materialized view that has them, or first SET accept_loss = on.")
    }

    /// Returns the result of a DROP. It names each relation once, however many of its versions are dropped.
    func result(ofDropping ids: [RelationID], _ catalog: Catalog) -> StatementResult {
        let named: [RelationID] = ids.filter { catalog[$0]?.inactive?.serving.map(ids.contains) != true }
        let seen: Catalog = catalog.limited(to: rights)
        return StatementResult(.dropped(named.map(seen.name(of:))), notice: seen.notice(of: [.drop(ids)]))
    }

    func create(
        _ first: Deployment, _ others: ArraySlice<ParsedStatement>, _ catalog: Catalog, _ version: Int64
    ) async throws(SessionError) -> [StatementResult] {
        var catalog = catalog
        var deployments: [Deployment] = []
        var results: [StatementResult] = []
        var places: [Int] = []
        func add(_ deployment: Deployment) {
            // Changing the catalog copies it, and only later statements need that.
            if !others.isEmpty { catalog.apply(deployment) }
            deployments.append(deployment)
            places.append(results.count)
            results.append(StatementResult(deployment.relation.creation, notice: catalog.notice(of: deployment)))
        }
        add(first)
        // Binding an ALTER checks the rows of its table, so the table must exist by then. An ALTER therefore ends the
        // group of statements that are created together.
        others: for statement in others.prefix(while: { $0.command == nil && !$0.isWrite && $0.words(1) != ["alter"] })
        {
            switch try await bind(statement, catalog) {
            // Relations are created in one change only if all of them wait for their rows, or none does.
            case .create(let deployment, _) where deployment.isBackground == first.isBackground: add(deployment)
            case .nothing(let notice): results.append(StatementResult(.skipped, notice: notice))
            default: break others
            }
        }
        func tell(_ notice: String?, at place: Int) {
            if let notice {
                results[place].notice = [notice, results[place].notice].compactMap { $0 }.joined(separator: "; ")
            }
        }
        for (new, place) in zip(deployments, places) {
            tell(try await backend.unusedStart(of: new.relation), at: place)
        }
        try await backend.checkPlaces(of: deployments, catalog)
        try await backend.change(deployments.map(CatalogOperation.create), after: version)
        for (new, place) in zip(deployments, places) {
            tell(await backend.notice(ofNew: new.relation, beginsEmpty: new.beginsEmpty == true), at: place)
            tell(await backend.noticeOfKeyFormat(ofNew: new.relation), at: place)
        }
        return results
    }
}
