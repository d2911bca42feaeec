internal import Coordination
internal import Dataflow
internal import Log
internal import SQL

// A statement such as `CREATE OR REPLACE MATERIALIZED VIEW` cannot change a running view in place. It needs a
// *release*: new versions of the relations are built beside the old ones, and then take their names. The compiler turns
// such a statement into a *draft*, which describes that release.
//
// This file hands the draft to the feature that runs releases, either at once or as a part of the open transaction. It
// also keeps a REPEATABLE READ or SERIALIZABLE transaction on the old versions when a release replaces them meanwhile.

extension SQLSession {
    /// Returns the catalog for a query. A transaction that pins an epoch also stays with the versions that served at
    /// its first query, as long as those are kept.
    func sameVersions(as newest: Catalog) -> Catalog {
        guard let transaction, transaction.isolation.pinsEpoch else { return newest }
        let first: Catalog = transaction.firstCatalog ?? newest
        transaction.firstCatalog = first
        let kept: [RelationID] = newest.releases.kept.flatMap(\.ids)
        let hasSwitched: Bool = kept.contains {
            newest.standsBy($0) && first[$0] != nil && !first.standsBy($0)
        }
        return hasSwitched ? first : newest
    }

    /// Binds a statement that is carried out as a release. In a transaction, the release becomes a part of the
    /// transaction's change.
    func release(
        _ given: ReleaseDraft, of statement: ParsedStatement, _ catalog: Catalog
    ) async throws(SessionError) -> BoundStatement {
        var moved: ReleaseDraft = given
        moved.accepted = settings.acceptedEffects
        for (place, own) in given.statements.enumerated() {
            moved.statements[place].position = own.position.map { $0 + statement.position - 1 }
        }
        let draft: ReleaseDraft = moved
        try await checkRows(for: draft, catalog)
        let feature: any DraftFeature = try backend.sessions.features.first((any DraftFeature).self)
        // A separate release would wait for the locks that the transaction holds.
        if let transaction, !transaction.isImplicit || !transaction.work.isEmpty || transaction.lock != nil {
            guard let operations: [CatalogOperation] = try await feature.operations(of: draft, catalog, backend) else {
                return .nothing(notice: "nothing changes, skipping")
            }
            return .change(operations, tag: draft.tag)
        }
        var action: Action = Action(name: draft.tag, needs: [.logIn], isReadOnly: false) { context in
            let notice: String = try await feature.run(draft, context)?.joined(separator: "; ") ?? "nothing changes"
            return StatementResult(.session(draft.tag), notice: notice.isEmpty ? nil : notice)
        }
        action.auditsItself = true
        return .action(action)
    }
}
