package import Dataflow
package import SQL

/// Rebuilds the standby side of a release. A release is a deployed change of the pipeline's SQL, and has two versions
/// of each changed relation: one serves queries, and the other is inactive, either staged before the switch or kept for
/// a rollback after it. When a user corrects or erases records that the inactive versions have read, those versions are
/// dropped.
///
/// ``ReleaseWorkflow`` then uses this type to create them again: `draft` gives the statements to compile, and
/// `restoring` turns the compiled plan into operations on the catalog.
package struct OtherVersion: Sendable {
    private let release: Release
    /// The versions to rebuild, in the order of their creation.
    private let members: [(place: Int, version: Release.Version, relation: Relation, serving: RelationID?)]

    package init(of release: Release) {
        self.release = release
        members = release.members.enumerated().compactMap { place, member in
            let (own, serving): (Release.Version?, Release.Version?) = release.sides(of: member)
            guard let own, let relation: Relation = own.outdated else { return nil }
            return (place, own, relation, serving?.id)
        }.sorted { $0.relation.sequence < $1.relation.sequence }
    }

    /// Returns the draft that leads from the serving versions to the inactive ones. Sinks are left out, because a
    /// release stores only their text.
    package func draft(_ catalog: Catalog) -> ReleaseDraft {
        var draft: ReleaseDraft = ReleaseDraft(source: release.source, tag: "")
        draft.addsAtOnce = false
        draft.number = release.number
        if release.state != .switched { draft.terms = release.terms }
        draft.schema = members.first?.relation.schemaName
        draft.role = release.state == .switched ? .previous : .staged
        for (_, version, relation, serving) in members {
            var statement: ReleaseDraft.Statement = ReleaseDraft.Statement(version.statement, replaces: serving)
            // Statements that have a position are compiled in their given order.
            statement.position = 1
            statement.starts = relation.starts ?? []
            statement.style = relation.definitionStyle(in: catalog)
            draft.statements.append(statement)
            if let serving { draft.rebuilt.insert(serving) }
        }
        let serving: [RelationID] = release.members.filter { $0.change != .renamed }.compactMap {
            release.sides(of: $0).serving.flatMap { $0.id ?? catalog[named: $0.name]?.id }
        }
        draft.dropped = Set(serving).subtracting(draft.rebuilt)
        guard release.state == .switched else { return draft }
        draft.adjust = { [members] new, serving, _ in
            guard let serving, let former: Relation = members.first(where: { $0.serving == serving.id })?.relation
            else { return }
            new.relation.readRecords(as: former, beside: serving)
        }
        return draft
    }

    /// Returns the operations that restore the inactive versions, or nil if the plan has other relations than
    /// ``members``.
    package func restoring(_ plan: ReleasePlan) -> [CatalogOperation]? {
        guard Set(plan.versions.map(\.new.relation.name)) == Set(members.map(\.version.name)) else { return nil }
        var record: Release = release
        var operations: [CatalogOperation] = plan.opening
        for version in plan.versions {
            // The name may have gone to another relation.
            guard var member = members.first(where: { $0.version.name == version.new.relation.name }),
                version.old == nil || version.old?.id == member.serving
            else { return nil }
            var new: Deployment = plan.standing(version)
            new.relation.owner = member.relation.owner
            new.relation.memory = member.relation.memory
            new.relation.freshness = member.relation.freshness
            new.relation.dropsDeadLetters = member.relation.dropsDeadLetters
            if let serving: Relation = version.old {
                // Indexes of columns that only this version has.
                for index in member.relation.indexes ?? [] where index.moved(from: member.relation, to: serving) == nil
                {
                    new.relation.indexes = (new.relation.indexes ?? []).filter { $0.name != index.name } + [index]
                }
            } else {
                _ = new.relation.inherit(from: member.relation, isSame: true)
            }
            operations.append(.create(new))
            member.version.id = new.relation.id
            member.version.outdated = nil
            member.version.statement = ""
            record.set(standing: member.version, at: member.place)
        }
        return operations + [.release(record)]
    }
}

extension Relation {
    /// Makes a table that was compiled as the successor of `serving` read the log as its `former` version did.
    fileprivate mutating func readRecords(as former: Relation, beside serving: Relation) {
        guard var table: TableSchema = schema, var lineage: Lineage = table.lineage else { return }
        let own: Lineage = former.schema?.lineage ?? Lineage(predecessor: former.id)
        lineage.fields = own.fields
        lineage.retired = own.retired
        lineage.schemaVersions = own.schemaVersions
        lineage.succession = nil
        lineage.keyTypes = own.keyTypes
        lineage.timeName = own.timeName
        lineage.firstNames = own.firstNames
        // Newer records have the names of the version that serves.
        for (name, newer) in former.columnNames(in: serving) where !columns.contains(where: { $0.name == newer }) {
            lineage.fields.aliases[newer] = name
        }
        table.lineage = lineage
        set(schema: table)
        inheritance?.rows = nil
        inheritance?.operators = [:]
    }
}
