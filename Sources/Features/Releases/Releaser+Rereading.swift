internal import Actors
internal import Coordination
internal import Dataflow
internal import SQL

// A table's rows are decoded from raw records in the log, and a record that does not fit the columns is refused. When a
// user deploys changed columns (a release), a new version of the table is built from the same records. Normally the
// past stays as it was: old records are still decoded by the old columns, so refused records stay refused.
//
// But sometimes the user changes the columns precisely because the records no longer fit. There are two such cases:
// - A column is renamed to a field that records already have. Senders switched from `email` to `mail`, for example.
// - A column is dropped or made optional, and the table has refused records from an external system as malformed.
//
// This file detects both cases from the table's counts of unknown fields and malformed records. `Releaser` then
// compiles the release a second time, so that the table's new version decodes all old records by the new columns.

extension Releaser {
    /// Returns the tables whose new versions must decode all old records by the new columns. Each table is named by the
    /// id of its present version.
    func tablesToReadAgain(in plan: ReleasePlan) async -> Set<RelationID> {
        // A `succession` is set if the new version would go on decoding old records by the old columns.
        let candidates: [TableChange] = TableChange.all(of: plan).filter {
            $0.nextSchema.lineage?.succession != nil
                && (!$0.newNames.isEmpty || $0.loosens && !isPushed($0.servingSchema))
        }
        guard !candidates.isEmpty else { return [] }
        let sources: [String: PipelineStatus.Source] = await services.status(isBrief: true).sources
        let found: [TableChange] = candidates.filter { change in
            guard let source: PipelineStatus.Source = sources[change.serving.name] else { return false }
            let unknown: [String] = (source.unknownFields ?? [:]).keys.map { $0.lowercased() }
            // Malformed records do not count if they were pushed over HTTP: the sender got an error, and can send them
            // again. An external system that Dataprism reads gets no error, so only decoding again recovers its
            // records.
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
    /// Returns a copy of the draft (the release's statements) in which the new versions of `tables` inherit nothing
    /// from the present versions, and so decode all old records by the new columns.
    func judgingAgain(_ tables: Set<RelationID>) -> ReleaseDraft {
        var draft: ReleaseDraft = self
        draft.prepare = { [prepare] old, catalog in
            prepare?(old, &catalog)
            if let old, tables.contains(old.id) { catalog.sharing = .nothing }
        }
        return draft
    }
}
