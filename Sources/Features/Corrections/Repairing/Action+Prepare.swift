internal import Actors
internal import Coordination
internal import Dataflow
internal import Log
internal import Reading
internal import SQL
internal import Session

// The first phase of an *amendment*, a correction that cancels records which are already in the log, and may replace
// them with new rows, as an `UPDATE` does. This phase checks that the amendment is allowed, and appends the replacement
// rows to the log. These rows count only after the second phase, `amend`, has rebuilt the table and its views.

extension Action.Context {
    /// Runs all checks that can refuse the amendments, and then appends their new rows. No reader sees these rows yet.
    func prepare(_ all: [PendingAmendment], acceptsLoss: Bool) async throws(SessionError) -> [AmendedTable] {
        let catalog: Catalog = await services.catalog().0
        let emptied: [RelationID] = all.filter { $0.kind == .truncate }.map(\.table.id)
        for own in all {
            // The table's version may have been replaced meanwhile. Say so, because the check of ownership below would
            // only find no owner.
            guard catalog[own.table.id] != nil else {
                throw SessionError.changedMeanwhile("\"\(own.table.name)\"")
            }
            try await caller.require([.own(own.table.id)], rights, in: catalog, for: "amend \(own.table.name)")
            try checkLosses(below: [own.table.id], catalog, accepted: acceptsLoss, emptied: emptied)
            _ = try await numbered(Amendment(own.kind, void: own.void), of: own.table)
        }
        var tables: [AmendedTable] = []
        for own in all {
            guard let schema: TableSchema = own.table.schema else { continue }
            let admitted: OffsetSet
            do {
                admitted = try await services.append(replacements: try await own.records(services), to: schema)
            } catch { throw SessionError(any: error) }
            let amendment: Amendment = Amendment(own.kind, void: own.void, admitted: admitted, earliest: own.earliest)
            tables.append(try await numbered(amendment, of: own.table))
        }
        return tables
    }
}

extension PendingAmendment {
    /// Returns the new rows as records, by partition. After an UPDATE, each keeps the JSON fields of its former record
    /// that no column reads.
    fileprivate func records(_ services: CorrectionServices) async throws -> [Int: [[UInt8]]] {
        var records: [Int: [[UInt8]]] = replacements.mapValues { $0.map(\.record) }
        guard kind == .update, let schema: TableSchema = version ?? table.schema, schema.format == .json else {
            return records
        }
        let places: [Int: [Int64: Int]] = replacements.mapValues { Dictionary(zip($0.map(\.former), 0...)) { $1 } }
        try await services.forEachBatch(of: schema.topic, at: void) { batch, partition in
            var unread = UnreadFields(of: schema)
            for (offset, (key, value)) in zip(batch.firstOffset..., batch.records.records) {
                guard let place: Int = places[partition]?[offset], let new: [UInt8] = records[partition]?[place] else {
                    continue
                }
                let former: [UInt8]? = value ?? key?.withUnsafeBytes { Replacement.row(in: $0).map { Array($0) } }
                records[partition]?[place] = unread.adding(from: former, to: new)
            }
        }
        return records
    }
}
