internal import Actors
package import Coordination
package import Dataflow
internal import Log
internal import SQL

/// Reads of earlier epochs: `as_of`, and the epoch that a transaction has pinned.
extension SQLSession {
    /// Whether queries see the newest epoch.
    package var readsNewest: Bool { settings.asOf == nil && !pinsEpoch }

    private var pinsEpoch: Bool { transaction?.isolation.pinsEpoch == true }

    /// Where a query reads. nil for the newest epoch. The first query of a transaction may pin it.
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
            let pin: PinnedEpoch = try await platform.coordinator.pin(
                for: relations, after: settings.after.merging(seen), needsClock: needsClock, timeout: timeout)
            transaction.pin = pin
            return .pinned(pin)
        } catch { throw SessionError(error) }
    }

    /// Refuses to read a relation that has taken the place of one that the transaction began with.
    private func requireVersions(of first: Catalog, _ relations: [RelationID]) async throws(SessionError) {
        for id in relations where first[id] == nil {
            guard let name: String = await platform.catalog().0[id]?.name, first[named: name] != nil else { continue }
            throw SessionError(
                .node(.conflict), .serializationFailure, "could not serialize access due to concurrent update",
                hint: "\"\(name)\" was replaced since the transaction's first query. Run the transaction again.")
        }
    }

    /// Refuses a write if the transaction has pinned an epoch, and the table has got records since, up to `frontier`.
    func requireUnchanged(table: RelationID, upTo frontier: Frontier) async throws(SessionError) {
        guard let pinned: Frontier = transaction?.pin?.frontier,
            let schema: TableSchema = await platform.catalog().0[table]?.schema,
            frontier.offsets.contains(where: { $0.key.topic == schema.topic && $0.value > pinned[$0.key] })
        else { return }
        throw SessionError(
            .node(.conflict), .serializationFailure, "could not serialize access due to concurrent update",
            hint: "\"\(schema.name)\" has changed since the transaction's first query. Run the transaction again.")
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
