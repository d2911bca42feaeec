internal import Actors
package import Coordination
package import Dataflow
internal import Log
internal import SQL

// Lets a session read data as it was at an earlier *epoch*, which is one numbered step of the pipeline. The user asks
// for that with the setting `as_of`, or with a REPEATABLE READ or SERIALIZABLE transaction, which *pins* the epoch of
// its first query for all later ones.
//
// This file chooses the epoch, and raises a serialization error if a relation was replaced or written since the pin. It
// also makes sure that a client which has only just got a right cannot use an old epoch to read rows from before that.

extension SQLSession {
    /// Whether queries see the newest epoch.
    package var readsNewest: Bool { settings.asOf == nil && !pinsEpoch }

    private var pinsEpoch: Bool { transaction?.isolation.pinsEpoch == true }

    /// Returns the point in time at which a query reads, or nil for the newest epoch. The first query of a transaction
    /// may pin that point.
    package func readPoint(for relations: [RelationID], needsClock: Bool, timeout: Duration) async throws(SessionError)
        -> ReadPoint?
    {
        if let asOf: AsOf = settings.asOf { return relations.isEmpty ? nil : .past(asOf) }
        guard pinsEpoch, let transaction else { return nil }
        if let pin: PinnedEpoch = transaction.pin {
            if let first: Catalog = transaction.firstCatalog { try await requireVersions(of: first, relations) }
            if let id: RelationID = relations.first(where: pin.incomplete.contains) {
                throw Self.concurrent("\"\(id.label)\" was changed")
            }
            return .pinned(pin)
        }
        do throws(CoordinationError) {
            let pin: PinnedEpoch = try await backend.runtime.pin(
                for: relations, after: settings.after.merging(seen), needsClock: needsClock, timeout: timeout)
            transaction.pin = pin
            transaction.firstPolicy = rights?.policy
            return .pinned(pin)
        } catch { throw SessionError(error) }
    }

    /// Refuses to read a relation that has taken the place of one that the transaction began with.
    private func requireVersions(of first: Catalog, _ relations: [RelationID]) async throws(SessionError) {
        for id in relations where first[id] == nil {
            guard let name: String = await backend.catalog().0[id]?.name, first[named: name] != nil else { continue }
            throw SessionError(
                .node(.conflict), .serializationFailure, "could not serialize access due to concurrent update",
                hint: "\"\(name)\" was replaced since the transaction's first query. Run the transaction again.")
        }
    }

    /// Refuses a write if the transaction has pinned an epoch, and the table has got records since, up to `frontier`.
    func requireUnchanged(table: RelationID, upTo frontier: Frontier) async throws(SessionError) {
        guard let pinned: Frontier = transaction?.pin?.frontier,
            let schema: TableSchema = await backend.catalog().0[table]?.schema,
            frontier.offsets.contains(where: { $0.key.topic == schema.topic && $0.value > pinned[$0.key] })
        else { return }
        throw SessionError(
            .node(.conflict), .serializationFailure, "could not serialize access due to concurrent update",
            hint: "\"\(schema.name)\" has changed since the transaction's first query. Run the transaction again.")
    }

    static let rightsAreNewer: String = "your rights on a relation have changed"

    /// Returns a catalog that refuses each relation whose rows at the session's earlier epoch the client may not read.
    func hidingFormerRows(in limited: Catalog) -> Catalog {
        guard let refusal = limited.refusal, let lack = lackForFormerRows(in: limited) else { return limited }
        var catalog: Catalog = limited
        catalog.refusal = { use, id in
            guard use == .read || use == .readDeadLetters, let reason: String = lack(id) else {
                return refusal(use, id)
            }
            // A client that may read nothing of the relation gets that reason first.
            return limited.restriction?(id) == nil ? refusal(use, id) ?? reason : reason
        }
        catalog.restriction = { lack($0) == nil ? limited.restriction?($0) : nil }
        return catalog
    }

    /// Returns a function that says why the client may not read a relation at the session's epoch. The result is nil if
    /// no such check is needed.
    private func lackForFormerRows(in limited: Catalog) -> (@Sendable (RelationID) -> String?)? {
        if settings.asOf != nil { return { limited.refusal?(.history, $0) } }
        guard let first: Policy = transaction?.firstPolicy, let rights, first !== rights.policy else { return nil }
        let former: Rights? = first.rights(ofClient: backend.caller.client, now: WallClock.microseconds)
        // The pinned epoch may have rows that were blanked or moved before the client got its present rights.
        @Sendable func couldRead(_ id: RelationID) -> Bool {
            guard let relation: Relation = limited[id], !rights.allows(.history(id), in: limited) else { return true }
            guard first.catalog[id] == nil else {
                let part: Restriction? = former?.restriction(on: id, in: first.catalog)
                return part.map { $0.covers(rights.restriction(on: id, in: limited.state)) } == true
            }
            // A new table had no rows then.
            return relation.schema != nil && first.catalog[named: relation.name] == nil
                || rights.allows(.own(id), in: limited) && limited.state.inputs(of: relation).allSatisfy(couldRead)
        }
        return { couldRead($0) ? nil : Self.rightsAreNewer }
    }

    func refuseInThePast(_ statement: String) throws(SessionError) {
        guard settings.asOf != nil else { return }
        throw SessionError(
            .statement, .readOnlySQLTransaction, "cannot execute \(statement) while as_of is set",
            hint: "RESET as_of first.")
    }
}

extension SessionError {
    /// An error of a read of the past, or of a subscription.
    package init(ofThePast error: CoordinationError) {
        switch error.code {
        case .refused: self.init(.execution, .snapshotTooOld, error.message)
        case .conflict: self.init(.statement, .invalidParameterValue, error.message)
        default: self.init(error)
        }
    }
}
