internal import Actors
internal import Coordination
internal import Dataflow
internal import SQL

/// A new version of a table mostly keeps the verdicts and the values of old records. But if the senders have changed first, and
/// the table only follows them, the purpose of the change is to read their newest records in the new way.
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
            // The sender of a push was told that its record is refused. Nobody can tell the other side of a source.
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
