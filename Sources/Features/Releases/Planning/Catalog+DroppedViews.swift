package import Dataflow
package import SQL

extension Release {
    /// The ``source`` of a release that only keeps the views which a transaction has dropped.
    package static let sourceOfDroppedViews: String = "the views of a transaction"

    /// Whether a transaction has switched to its new versions before they were built, and a rollback is possible.
    package var isOfTransaction: Bool { state == .switched && switched == staged && keep > 0 }
}

extension Catalog {
    /// The change of a transaction that drops materialized views and creates others, so that the dropped views become the
    /// previous versions of a release. If a new view then fails, a rollback brings them back. Other changes stay as they are.
    ///
    /// If the transaction also alters a table under those views, they join that release, since they read its previous version.
    /// A view goes for good if the transaction drops a table under it.
    package func keepingDroppedViews(of operations: [CatalogOperation], by act: Release.Act) -> [CatalogOperation] {
        let dropped: [Relation] = relations(among: Set(operations.dropped)).filter {
            $0.standby == nil && $0.isOnlyDefinition
        }
        guard dropped.contains(where: { $0.kind == .materializedView }) else { return operations }
        let after: Catalog = applying(operations)
        let own: [Release] = after.releases.kept.filter { releases[$0.number] == nil }
        let created: [Deployment] = operations.deployments.filter { after.entry($0.relation.id) != nil }
        let inputs = Set(dropped.flatMap(\.dependencies))
        let host: Release? = own.first { $0.keep > 0 && !inputs.isDisjoint(with: $0.ids) }
        var kept: [Relation] = []
        for relation in dropped {
            let hasInputs: Bool = relation.dependencies.allSatisfy { id in
                after[id].map { $0.standby == nil || host?.ids.contains(id) == true } ?? kept.contains { $0.id == id }
            }
            if hasInputs { kept.append(relation) }
        }
        let released = Set(own.flatMap(\.ids))
        let added: [Relation] = created.compactMap { after[$0.relation.id] }.filter {
            $0.isOnlyDefinition && !released.contains($0.id)
        }
        guard created.contains(where: { $0.relation.kind == .materializedView && $0.isBackground != true }),
            added.contains(where: { $0.kind == .materializedView }),
            kept.contains(where: { $0.kind == .materializedView }), namespaces[Namespace.standard] != nil,
            !operations.contains(.dropSchema(Namespace.standard))
        else { return operations }

        var record: Release = host ?? Release(ofDroppedViews: after.releases.nextNumber, by: act)
        func version(_ relation: Relation) -> Release.Version {
            Release.Version(relation, kind: relation.kind.word.uppercased(), statement: "")
        }
        record.members += added.map { Release.Member(.added, old: nil, new: version($0)) }
        record.members += kept.map { Release.Member(.dropped, old: version($0), new: nil) }
        var changed: [CatalogOperation] = operations.flatMap { operation -> [CatalogOperation] in
            switch operation {
            case .drop(let ids): Self.dropping(ids, but: kept)
            case .job(.release(let release)) where release.number == record.number: [.release(record)]
            default: [operation]
            }
        }
        // New relations have their numbers already, so the schema must take a later one.
        let schema: String = after.free(
            schema: after.schema(for: .previous), for: kept.map(\.name), release: record.number)
        changed += after.opening(schema: schema)
        changed += kept.map { .move($0.id, schema: schema, name: $0.name, statement: $0.statement) }
        return host == nil ? changed + [.release(record)] : changed
    }

    /// Drops relations, but only frees the names of the `kept` ones.
    private static func dropping(_ ids: [RelationID], but kept: [Relation]) -> [CatalogOperation] {
        let rest: [RelationID] = ids.filter { id in !kept.contains { $0.id == id } }
        let aside: [CatalogOperation] = kept.filter { ids.contains($0.id) }.flatMap { old -> [CatalogOperation] in
            [
                .move(old.id, schema: Namespace.standard, name: "dropped.\(old.id.rawValue)", statement: old.statement),
                .standBy(old.id, Standby(.previous, serving: nil)),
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
}

extension Relation {
    /// Whether it has no records, target or numbers of its own, so that it can stand by without harm.
    fileprivate var isOnlyDefinition: Bool { schema == nil && kind != .sink && !isSequence }
}
