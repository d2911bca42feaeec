package import Dataflow

/// A constraint or a unique index that a release gives to a table that has rows already.
package struct NewConstraint: Sendable {
    /// The versions that serve, of the tables that the check reads.
    package let tables: [Relation]
    package let check: ReleaseDraft.Check

    /// Those that come with the operations of a release. Their queries are for the catalog before these.
    package static func all(of release: Release, _ operations: [CatalogOperation], _ before: Catalog) -> [NewConstraint]
    {
        guard !operations.isEmpty else { return [] }
        // A rollback brings back the constraints of the old versions.
        let changed: [Release.Member] = release.members.filter { $0.change == .changed }
        var ids: Set<RelationID> = Set(changed.compactMap(\.new?.id) + changed.compactMap(\.old?.id))
        for case .index(let id, _, _) in operations { ids.insert(id) }
        let tables: [Relation] = before.relations(among: ids).filter { $0.schema != nil }
        guard !tables.isEmpty else { return [] }
        let after: Catalog = operations.reduce(into: before) { $0.apply($1) }
        func serving(_ id: RelationID?) -> Relation? { id.flatMap { before[before[$0]?.standby?.serving ?? $0] } }
        return tables.flatMap { staged -> [NewConstraint] in
            guard let old: Relation = serving(staged.id), old.standby == nil, let new: Relation = after[staged.id]
            else {
                return []
            }
            // On another topic, the version has other rows, so all its constraints are new to them.
            let hasSameRows: Bool = old.schema?.topic == new.schema?.topic
            let known: [Constraint] = (hasSameRows ? old.allConstraints : []).compactMap {
                $0.moved(from: old, to: new)
            }
            let constraints: [Constraint] = new.allConstraints.filter { own in
                !known.contains { $0.demandsTheSame(as: own) && serving($0.target)?.id == serving(own.target)?.id }
            }
            let kept: [RelationIndex] = (hasSameRows ? old.indexes ?? [] : []).compactMap {
                $0.moved(from: old, to: new)
            }
            let indexes: [RelationIndex] = (new.indexes ?? []).filter { !kept.contains(where: $0.isLike) }
            let added: [(String, RelationID?)] =
                constraints.map { ($0.name, $0.target) } + indexes.map { ($0.name, nil) }
            return added.compactMap { name, target in
                new.check(of: name, before, rows: SQLText.qualified(staged)).map {
                    NewConstraint(tables: [serving(target), old].compactMap { $0 }, check: $0)
                }
            }
        }
    }
}

extension Constraint {
    private var words: [String]? {
        check.map { Array($0.utf8) }.map { CreateText.words(Lexer.tokens($0)[...], in: $0) }
    }

    fileprivate func demandsTheSame(as other: Constraint) -> Bool {
        kind == other.kind && words == other.words && (kind == .check || columns == other.columns)
            && targetColumns == other.targetColumns && isEnforced == other.isEnforced
    }
}
