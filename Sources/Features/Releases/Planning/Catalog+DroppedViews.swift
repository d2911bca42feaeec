package import Dataflow
package import SQL

// A transaction may drop a materialized view and create a new one in its place. If the new view fails after the commit,
// the old view's rows would be gone. So this file rewrites the transaction's catalog operations: the dropped views are
// kept as inactive versions until the new views run. The change is recorded as a release (a deployed change that can be
// undone), so that `ROLLBACK RELEASE` can bring the old views back.

extension Release {
    /// The ``source`` of a release that only keeps the views which a transaction has dropped.
    package static let sourceOfDroppedViews: String = "the views of a transaction"

    /// Whether a transaction has switched to its new versions before they were built, and a rollback is possible.
    package var isOfTransaction: Bool { state == .switched && switched == staged && keep > 0 }
}

extension Catalog {
    /// Rewrites the change of a transaction that drops materialized views and creates others, so that the dropped views
    /// become the previous versions of a release. Other changes are returned as they are.
    ///
    /// The tables that it drops under those views are kept with them. If it also alters tables under them, the views
    /// read the previous versions of these, so all releases of the transaction become one.
    package func keepingDroppedViews(of operations: [CatalogOperation], by act: Release.Act) -> [CatalogOperation] {
        let dropped: [Relation] = relations(among: Set(operations.dropped)).filter { $0.inactive == nil }
        guard dropped.contains(where: { $0.kind == .materializedView && $0.isOnlyDefinition }) else {
            return operations
        }
        let after: Catalog = applying(operations)
        let own: [Release] = after.releases.kept.filter { releases[$0.number] == nil }
        let inputs = Set(dropped.filter(\.isOnlyDefinition).flatMap(\.dependencies))
        let undoable: [Release] = own.filter { $0.keep > 0 }
        let hosts: [Release] = undoable.contains { !inputs.isDisjoint(with: $0.ids) } ? undoable : []
        let kept: [Relation] = after.keepable(of: dropped, besides: Set(hosts.flatMap(\.ids)), operations)
        let released = Set(own.flatMap(\.ids))
        let added: [Relation] = operations.deployments.compactMap { after.entry($0.relation.id) }.filter { new in
            !released.contains(new.id) && (new.isOnlyDefinition || new.isTable && kept.contains { $0.name == new.name })
        }
        guard added.contains(where: { $0.kind == .materializedView }),
            kept.contains(where: { $0.kind == .materializedView }), namespaces[Namespace.standard] != nil,
            !operations.contains(.dropSchema(Namespace.standard))
        else { return operations }

        var record = Release(joining: hosts) ?? Release(ofDroppedViews: after.releases.nextNumber, by: act)
        func version(_ relation: Relation) -> Release.Version {
            Release.Version(relation, kind: relation.kind.word.uppercased(), statement: "")
        }
        record.members += added.map { Release.Member(.added, old: nil, new: version($0)) }
        record.members += kept.map { Release.Member(.dropped, old: version($0), new: nil) }
        var changed: [CatalogOperation] = operations.flatMap { operation -> [CatalogOperation] in
            switch operation {
            case .drop(let ids): Self.dropping(ids, but: kept)
            case .job(.release(let release)) where release.number == record.number: [.release(record)]
            case .job(.release(let release)) where hosts.contains { $0.number == release.number }:
                [.release(release.joined(to: record.number))]
            default: [operation]
            }
        }
        // New relations have their numbers already, so the schema must take a later one.
        let schema: String = after.free(
            schema: after.schema(for: .previous), for: kept.map(\.name), release: record.number)
        changed += after.opening(schema: schema)
        changed += kept.map { .move($0.id, schema: schema, name: $0.name, statement: $0.statement) }
        return hosts.isEmpty ? changed + [.release(record)] : changed
    }

    /// Returns the dropped relations that can be kept as inactive versions: views whose inputs stay, and the tables
    /// under them. This catalog is the one after the change.
    ///
    /// - Parameter former: the versions that stay inactive for as long as the dropped views do.
    private func keepable(of dropped: [Relation], besides former: Set<RelationID>, _ operations: [CatalogOperation])
        -> [Relation]
    {
        var candidates: [Relation] = dropped.filter { $0.isOnlyDefinition || canKeep(table: $0, operations) }
        while true {
            let ids = Set(candidates.map(\.id))
            let read = Set(candidates.flatMap(\.needs))
            let rest: [Relation] = candidates.filter { relation in
                (relation.isOnlyDefinition || read.contains(relation.id))
                    && relation.needs.allSatisfy { id in
                        self[id].map { $0.inactive == nil || former.contains(id) } ?? ids.contains(id)
                    }
            }
            if rest.count == candidates.count { return rest }
            candidates = rest
        }
    }

    /// Whether a dropped table can be kept. It goes on reading its topic, so a table that the change creates on that
    /// topic must write records that both can read.
    private func canKeep(table: Relation, _ operations: [CatalogOperation]) -> Bool {
        guard table.isTable, let old: TableSchema = table.schema else { return false }
        for case .deleteTopics in operations { return false }
        func key(_ schema: TableSchema) -> [String] { schema.primaryKey.map { schema.columns[$0].name } }
        return operations.deployments.map(\.relation).allSatisfy { new in
            guard let schema: TableSchema = new.schema, schema.topic == old.topic else { return true }
            return !table.traits.contains(.connector) && schema.connector == old.connector
                && schema.format == old.format
                && key(schema) == key(old)
        }
    }

    /// Drops relations, but only frees the names of the `kept` ones.
    private static func dropping(_ ids: [RelationID], but kept: [Relation]) -> [CatalogOperation] {
        let rest: [RelationID] = ids.filter { id in !kept.contains { $0.id == id } }
        let aside: [CatalogOperation] = kept.filter { ids.contains($0.id) }.flatMap { old -> [CatalogOperation] in
            [
                .move(old.id, schema: Namespace.standard, name: "dropped.\(old.id.rawValue)", statement: old.statement),
                .setInactive(old.id, InactiveVersion(.previous, serving: nil)),
            ]
        }
        return (rest.isEmpty ? [] : [.drop(rest)]) + aside
    }
}

extension Release {
    fileprivate init(ofDroppedViews number: Int, by act: Act) {
        self.init(number: number, source: Self.sourceOfDroppedViews, staged: act)
        state = .switched
        switched = act
        keep = ReleaseDraft(source: source, tag: "").keep
    }

    /// Joins the releases of one transaction into the last of them. Each member then leads from the version before the
    /// transaction to the version after it.
    fileprivate init?(joining releases: [Release]) {
        guard let last: Release = releases.last else { return nil }
        self = last
        members = []
        for var member in releases.flatMap(\.members) {
            if let old: Version = member.old,
                let place: Int = members.firstIndex(where: { $0.new?.id == old.id && $0.new?.name == old.name })
            {
                let earlier: Member = members.remove(at: place)
                member.old = earlier.old
                // The rollback of a new version also takes back the options that were changed in place after it.
                if member.change == .renamed, earlier.change != .renamed { member.options = nil }
                if member.change == .follows || member.change == .renamed { member.change = earlier.change }
            }
            members.append(member)
        }
        keep = releases.map(\.keep).max() ?? keep
    }

    /// Returns the record that remains of this release when release `number` keeps its versions.
    fileprivate func joined(to number: Int) -> Release {
        var record: Release = self
        record.isKept = false
        record.terms = nil
        record.note = "it is part of release \(number)"
        return record
    }
}

extension Relation {
    /// Whether the relation has no records, target or numbers of its own, so that it can be inactive without harm.
    fileprivate var isOnlyDefinition: Bool { schema == nil && kind != .sink && !isSequence }

    /// Whether the relation is a table or a source, and not an alert or a recorded function.
    fileprivate var isTable: Bool { schema != nil && alert == nil && recorded == nil }

    /// The relations that this one reads, and the other tables that its foreign keys refer to.
    fileprivate var needs: [RelationID] { dependencies + (constraints ?? []).compactMap(\.target).filter { $0 != id } }
}
