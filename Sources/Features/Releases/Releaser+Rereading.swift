internal import Actors
internal import Coordination
internal import Dataflow
internal import SQL

// When a user changes a table's columns, the table's new version normally keeps the old one's values, and its decisions
// on which logged records are accepted. But sometimes the senders changed their format first: they already send `mail`,
// and the user now renames the column `email` to match. The point of that change is to read the records that have
// already arrived in the new way. This file detects such tables from their counts of unknown fields and malformed
// records, and has their new versions decode all records again.

extension Releaser {
    /// The versions that serve, of the tables whose next versions must judge all records again.
    func tablesToReadAgain(in plan: ReleasePlan) async -> Set<RelationID> {
        let candidates: [TableChange] = TableChange.all(of: plan).filter {
            $0.nextSchema.lineage?.succession != nil
                && (!$0.newNames.isEmpty || $0.loosens && !isPushed($0.servingSchema))
        }
        guard !candidates.isEmpty else { return [] }
        let sources: [String: PipelineStatus.Source] = await services.status(isBrief: true).sources
        let found: [TableChange] = candidates.filter { change in
            guard let source: PipelineStatus.Source = sources[change.serving.name] else { return false }
            let unknown: [String] = (source.unknownFields ?? [:]).keys.map { $0.lowercased() }
            // A push's sender was told that its record is refused. A source's external system cannot be told.
            return change.newNames.contains { unknown.contains($0.lowercased()) }
                || source.counters.malformed > 0 && !isPushed(change.servingSchema)
        }
        return Set(found.map(\.serving.id))
    }
}

extension TableChange {
    /// The names that renamed columns get.
    fileprivate var newNames: [String] { nextSchema.lineage.map { Array($0.renamed.values) } ?? [] }

    /// Whether a column is dropped, or no longer needs a value.
    fileprivate var loosens: Bool {
        let origins: [Int?] = nextSchema.lineage?.origins ?? []
        return servingSchema.columns.enumerated().contains { index, former in
            guard let own: ColumnSchema = origins.firstIndex(of: index).map({ nextSchema.columns[$0] }) else {
                return true
            }
            return !former.isNullable && (own.isNullable || former.defaultValue == nil && own.defaultValue != nil)
        }
    }
}

extension ReleaseDraft {
    /// Returns a copy of the draft in which the next versions of `tables` inherit nothing from the present ones.
    func judgingAgain(_ tables: Set<RelationID>) -> ReleaseDraft {
        var draft: ReleaseDraft = self
        draft.prepare = { [prepare] old, catalog in
            prepare?(old, &catalog)
            if let old, tables.contains(old.id) { catalog.sharing = .nothing }
        }
        return draft
    }
}
