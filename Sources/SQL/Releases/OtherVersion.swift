package import Dataflow

/// The views of a release that do not serve: staged ones, or those for a rollback. They have read what an amendment
/// replaces. So they are dropped, and built again from their statements.
package struct OtherVersion: Sendable {
    /// As it was before.
    package let release: Release
    /// Why they cannot be built again. nil if they can.
    package private(set) var obstacle: String?
    /// Each with the name of the version that serves in its place.
    private var views: [(relation: Relation, text: String, serving: String?)] = []

    private var isOld: Bool { release.state == .switched }
    private var role: Standby.Role { isOld ? .previous : .staged }

    private func sides(_ member: Release.Member) -> (own: Release.Version?, serving: Release.Version?) {
        isOld ? (member.old, member.new) : (member.new, member.old)
    }

    /// - Parameter loses: whether a view would lose what came of deleted records.
    package init(of release: Release, _ catalog: Catalog, loses: (Relation) -> Bool) {
        self.release = release
        let members: [Release.Member] = release.members.filter { $0.change != .renamed }
        var named: Catalog = catalog
        for case let id? in members.map({ sides($0).serving?.id }) {
            named.apply(.move(id, schema: "previous", name: id.rawValue, statement: ""))
        }
        for case let own? in members.map({ sides($0).own }) {
            guard let relation: Relation = own.id.flatMap({ catalog[$0] }) else { continue }
            named.apply(.move(relation.id, schema: own.schema, name: own.localName, statement: relation.statement))
        }
        for member in members {
            let (own, serving): (Release.Version?, Release.Version?) = sides(member)
            if own?.kind == "TABLE" { obstacle = "it has another version of table \"\(member.name)\"" }
            guard let id: RelationID = own?.id, let relation: Relation = named[id] else { continue }
            if loses(relation) { obstacle = "its version of \"\(member.name)\" was made of records that were deleted" }
            views.append((relation, relation.statementForRelease(in: named), serving?.name))
        }
        views.sort { $0.relation.sequence < $1.relation.sequence }
    }

    /// What leads from the versions that serve to these. Sinks are only text in a release, so it leaves them out.
    package func draft(_ catalog: Catalog) -> ReleaseDraft {
        var draft: ReleaseDraft = ReleaseDraft(source: release.source, tag: "")
        draft.addsAtOnce = false
        for (relation, text, serving) in views {
            var statement: ReleaseDraft.Statement = ReleaseDraft.Statement(
                text, replaces: serving.flatMap { catalog[named: $0]?.id })
            // With a position, they are compiled in this order.
            (statement.style, statement.position) = (relation.style, 1)
            draft.statements.append(statement)
            if let id: RelationID = statement.replaces { draft.rebuilt.insert(id) }
        }
        let serving: [Relation] = release.members.filter { $0.change != .renamed }.compactMap {
            sides($0).serving.flatMap { catalog[named: $0.name] }
        }
        draft.dropped = Set(serving.map(\.id)).subtracting(draft.rebuilt)
        return draft
    }

    /// The change that brings them back. nil if the plan of the draft has other relations than these.
    package func restoring(_ plan: ReleasePlan, _ catalog: Catalog) -> [CatalogOperation]? {
        guard plan.versions.map(\.new.relation.name) == views.map(\.relation.name) else { return nil }
        var (record, operations): (Release, [CatalogOperation]) = (release, catalog.openingSchema(for: role))
        for (version, view) in zip(plan.versions, views) {
            var new: Deployment = version.new
            (new.relation.owner, new.relation.memory, new.isBackground) = (
                view.relation.owner, view.relation.memory, true
            )
            new.relation.standBy(Standby(role, serving: version.old?.id), in: catalog.schema(for: role))
            operations.append(.create(new))
        }
        for (place, member) in release.members.enumerated() where (member.old ?? member.new)?.id != nil {
            let serving: RelationID? = sides(member).serving.flatMap { catalog[named: $0.name]?.id }
            let own: RelationID? =
                member.change == .renamed
                ? serving : plan.versions.first { $0.new.relation.name == sides(member).own?.name }?.new.relation.id
            if sides(member).serving != nil, serving == nil { return nil }
            record.members[place].old?.id = isOld ? own : serving
            record.members[place].new?.id = isOld ? serving : own
        }
        return (views.isEmpty ? [] : operations) + [.release(record)]
    }
}
