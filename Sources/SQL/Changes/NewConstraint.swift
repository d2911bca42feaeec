package import Dataflow

/// A deployed change of the pipeline's SQL (a *release*) may add a constraint or a unique index to a table that has
/// rows already. Those rows must be checked before the change takes effect. This type finds the constraints that are
/// new, by comparing each table's old and new version, and pairs each with a query that looks for a violating row. If
/// the new version may read other rows from the stored records than the old one did, all its constraints count as new.
package struct NewConstraint: Sendable {
    /// The active versions of the tables that the check reads.
    package let tables: [Relation]
    package let check: ReleaseDraft.Check

    /// Returns the new constraints that a release's operations bring. Their queries are for the catalog before the
    /// operations.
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
        func serving(_ id: RelationID?) -> Relation? { id.flatMap { before[before[$0]?.inactive?.serving ?? $0] } }
        return tables.flatMap { staged -> [NewConstraint] in
            guard let old: Relation = serving(staged.id), old.inactive == nil, let new: Relation = after[staged.id]
            else {
                return []
            }
            // If the version may have other rows, all its constraints are new to them.
            let hasSameRows: Bool = !new.mayHaveOtherRows(than: old)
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

extension Relation {
    /// Whether this version of a table has not served yet, and accepts exactly the records that the `old` one accepts.
    package func keepsRecords(of old: Relation) -> Bool {
        inheritance?.from == old.id && inheritance?.sameColumns != nil && schema?.borders.isEmpty == true
    }

    /// Whether this version of a table may accept records that the `old` one has refused, or read other values from
    /// them.
    package func mayHaveOtherRows(than old: Relation) -> Bool {
        // The constraints that earlier software versions stored for sources are not enforced.
        guard let own: TableSchema = schema, let former: TableSchema = old.schema, own.connector == "http" else {
            return false
        }
        if keepsRecords(of: old), let origins = own.lineage?.origins, let same = inheritance?.sameColumns,
            zip(origins, same).allSatisfy({ $0 == nil || $1 != nil })
        {
            return false
        }
        guard own.topic == former.topic, own.options == former.options,
            own.primaryKey.isEmpty == former.primaryKey.isEmpty
        else { return true }
        let names: [String: String] = old.columnNames(in: self)
        // A version with rules for event times judges the earlier records as the former one did.
        if own.timeRules == nil, let time: TableSchema.EventTime = former.eventTime {
            guard let new: TableSchema.EventTime = own.eventTime, new.lateness <= time.lateness,
                new.skew ?? .max <= time.skew ?? .max,
                names[former.columns[time.column].name] == own.columns[new.column].name
            else { return true }
        }
        return former.columns.contains { column in
            guard let new: ColumnSchema = own.columns.first(where: { $0.name == names[column.name] }) else {
                return true
            }
            return new.type != column.type || new.modifier != column.modifier || new.isNullable && !column.isNullable
                || new.defaultValue != column.defaultValue || new.generated != column.generated
        }
    }
}

extension Constraint {
    fileprivate func demandsTheSame(as other: Constraint) -> Bool {
        if let check, let otherCheck: String = other.check {
            return check == otherCheck || RowExpression(check).hasSameTree(as: RowExpression(otherCheck))
        }
        return kind == other.kind && columns == other.columns && targetColumns == other.targetColumns
            && isEnforced == other.isEnforced
    }
}
