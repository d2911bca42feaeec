internal import Actors
package import Dataflow
package import Log

// The fast path for reading one row of a view by its key. It needs no query plan, and asks only one worker.

/// The answer to a ``LookUp``: one row or none.
package struct FoundRow: Sendable {
    package var view: RelationID
    package var result: QueryResult
    package var epoch: Epoch
    package var frontier: Frontier
}

extension NodeRuntime {
    /// Looks up one row by asking only the worker that owns the key, so this works while other nodes are down.
    ///
    /// Returns nil if the read would have to wait or to explain an error. The caller then runs an ordinary query.
    /// `rights` is nil on a node that asks for no log-in.
    package func find(_ lookUp: LookUp, after: Frontier, rights: Rights?) async -> FoundRow? {
        await reads.find(lookUp, after: after, rights)
    }
}

extension Reads {
    fileprivate func find(_ lookUp: LookUp, after: Frontier, _ rights: Rights?) async -> FoundRow? {
        guard let relation = served.catalog[named: lookUp.view], rights?.allows(.read(relation.id)) != false else {
            return nil
        }
        let name: RelationID = relation.id
        guard served.phase != .stopped, let serving = served.serving, serving.isActive(name),
            serving.stale[name] == nil, serving.holds.oldest(over: [name]) == nil,
            !control.state.catalog.awaitsCommit(name),
            serving.covers(served.relevant(after)), connectors.staleTables(under: name).isEmpty,
            let output = relation.node,
            let (key, shown) = lookUp.resolve(relation)
        else { return nil }
        if !places.knows(output) { places = ViewPartitioning(control.state.nodes) }
        guard places.knows(output) else { return nil }
        let values = zip(key, relation.key).map { Column.repeating($0, type: relation.columns[$1].type, count: 1) }
        guard let hash = places.hash(of: output, key: relation.key, values) else { return nil }
        let worker: Int = serving.owners.worker(ofHash: hash)
        let member = serving.group.members[serving.group.placement.member(ofWorker: worker)]
        served.pin(serving.epoch)
        defer { served.release(serving.epoch) }
        let found: [Delta]
        do throws(CoordinationError) {
            found = try await member.rows(
                of: name, asOf: serving.epoch,
                key: RowsRequest.Key(worker: worker, types: values.map(\.type), values: key))
        } catch {
            return nil
        }
        // As for queries, the node's lease (its proof of a recent read of the control log) is checked after the read.
        guard membership.holdsLease, !served.isOutlived,
            found.allSatisfy({ $0.columns.starts(with: relation.columns) { $0.type == $1.type } })
        else { return nil }
        let rows = LookUp.rows(found, where: relation.key, are: values)
        guard rows.count <= 1, rows.allSatisfy({ $0.count == 1 && $0.weight(at: 0) == 1 }) else { return nil }
        let batches = rows.map { row in Delta(columns: shown.map { row.columns[$0] }, count: 1) }
        return FoundRow(
            view: name, result: QueryResult(columns: shown.map { relation.columns[$0] }, batches: batches),
            epoch: serving.epoch,
            frontier: serving.frontier)
    }
}
