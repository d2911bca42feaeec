internal import Coordination
internal import Dataflow
internal import Log
internal import SQL

extension Action.Context {
    var releaser: Releaser { Releaser(Platform(sessions, for: caller.client, on: connection)) }

    /// Stages a release without a gate, tells the client how far it is, and switches. Once it is staged, it goes on
    /// even if this node ends. Returns nil if it changes nothing.
    @discardableResult
    func release(_ draft: ReleaseDraft) async throws(SessionError) -> Release? { try await releaser.run(draft) }
}

extension SQLSession {
    /// A transaction that pins an epoch also stays with the versions that served at first, as long as they are kept.
    func sameVersions(as newest: Catalog) -> Catalog {
        guard let transaction, transaction.isolation.pinsEpoch else { return newest }
        let first: Catalog = transaction.firstCatalog ?? newest
        transaction.firstCatalog = first
        let kept: [Release.Member] = newest.releases.all.filter(\.isKept).flatMap(\.members)
        let hasSwitched: Bool = kept.flatMap { [$0.old?.id, $0.new?.id] }.contains { id in
            id.map { newest[$0]?.standby != nil && first[$0] != nil && first[$0]?.standby == nil } == true
        }
        return hasSwitched ? first : newest
    }

    /// What a statement means that is a release. In a transaction, it is part of that one's change.
    func release(
        _ given: ReleaseDraft, of statement: ParsedStatement, _ catalog: Catalog
    ) async throws(SessionError) -> BoundStatement {
        var moved: ReleaseDraft = given
        for (place, own) in given.statements.enumerated() {
            moved.statements[place].position = own.position.map { $0 + statement.position - 1 }
        }
        let draft: ReleaseDraft = moved
        try await checkRows(for: draft, catalog)
        if let transaction, !transaction.isImplicit || !transaction.work.isEmpty {
            let releaser: Releaser = Releaser(platform)
            // The change drops the former versions of other releases, so the new ones must not share their operators.
            var (rest, ending): (Catalog, [CatalogOperation]) = (catalog, [])
            for other in catalog.releases.all where other.isKept && !other.isOpen && !catalog.isUncommitted(other) {
                let operations: [CatalogOperation] = rest.ending(other)
                for operation in operations { rest.apply(operation) }
                ending += operations
            }
            let plan: ReleasePlan = try await releaser.compile(draft, rest)
            guard !plan.isEmpty else { return .nothing(notice: "nothing changes, skipping") }
            if let open: Release = catalog.releases.open { throw Releaser.busy(with: open) }
            try Releaser.checkLosses(of: plan.release, plan.after, accepted: draft.acceptsLoss)
            do throws(SQLError) { return .change(try ending + plan.atOnce(), tag: draft.tag) } catch {
                throw SessionError(error)
            }
        }
        var action: Action = Action(name: draft.tag, needs: [.logIn], isReadOnly: false) { context in
            let (release, notes): (Release?, [String]) = try await context.releaser.runWithNotes(draft)
            let notice: String = release == nil ? "nothing changes" : notes.joined(separator: "; ")
            return StatementResult(.session(draft.tag), notice: notice.isEmpty ? nil : notice)
        }
        action.auditsItself = true
        return .action(action)
    }
}
