package import Dataflow

/// Works out what a DROP statement removes. It resolves the names, refuses the drop if other objects depend on them and
/// CASCADE is missing, and returns all relations to drop, dependents first. The list includes sequences that a table
/// owns, and *inactive versions*: the old or not yet active copies of a table or view that a release (a deployed change
/// of the pipeline's SQL) keeps beside the active one.
package enum DropBinder {
    static func bind(_ drop: DropSyntax, catalog: Catalog) throws(Failure) -> [RelationID] {
        var named: [Relation] = []
        for name in drop.names {
            guard let relation = catalog[name] else {
                if drop.ifExists { continue }
                throw Failure(
                    .undefinedTable, "\(drop.kind.rawValue) \"\(name.text)\" does not exist", at: nil,
                    hint: Suggestion.hint(for: name.text, among: catalog.names))
            }
            try catalog.check(.see, relation.id, at: name.location)
            try checkKind(relation, drop.kind)
            named.append(relation)
        }
        let order: [RelationID] = withDependents(named.map(\.id), catalog)
        let ids = Set(named.map(\.id))
        // Old versions that a release has kept need no CASCADE. They are dropped together with the relations that they
        // read.
        if !drop.cascade, let extra = order.last(where: { !ids.contains($0) && !catalog.isFormerVersion($0) }),
            let dependent = catalog[extra]
        {
            let target = named.first { dependent.dependencies.contains($0.id) } ?? named[0]
            throw Failure(
                .dependentObjectsStillExist,
                "cannot drop \(target.kind.word) \(target.name) because other objects depend on it", at: nil,
                hint: "Use DROP ... CASCADE to drop the dependent objects too.", detail: details(order, ids, catalog))
        }
        if !drop.cascade { try checkForeignKeys(to: ids, catalog) }
        let owned: Set<RelationID> = Set(named.filter { !$0.isTemporary }.flatMap(catalog.ownedSequences).map(\.id))
        return withOtherVersions(order, catalog)
            + owned.filter { catalog.tables(using: $0).allSatisfy { ids.contains($0.id) } }.sorted()
    }

    /// Adds the inactive versions of the dropped tables. If one stayed, a new table of the same name could not get its
    /// topic (its part of the log).
    static func withOtherVersions(_ ids: [RelationID], _ catalog: Catalog) -> [RelationID] {
        // A statement that still runs removes its own versions.
        let inUse: [RelationID] = catalog.releases.open.filter(\.isAutomatic).flatMap(\.ids)
        let others: [Relation] = catalog.relations(with: .inactive).filter {
            $0.schema != nil && !inUse.contains($0.id) && $0.inactive?.serving.map(ids.contains) == true
        }
        return withDependents(others.map(\.id) + ids, catalog)
    }

    /// These relations and everything that depends on them. The closest dependents come last.
    package static func withDependents(_ ids: [RelationID], _ catalog: Catalog) -> [RelationID] {
        var (order, seen) = ([RelationID](), Set<RelationID>())
        func visit(_ id: RelationID) {
            guard seen.insert(id).inserted else { return }
            for reader in catalog.state.readers(of: id).reversed() { visit(reader) }
            order.append(id)
        }
        ids.forEach(visit)
        return order
    }

    /// With CASCADE, the foreign keys go, and their tables stay.
    private static func checkForeignKeys(to ids: Set<RelationID>, _ catalog: Catalog) throws(Failure) {
        let referring: [Relation] = ids.flatMap { catalog.relations(with: .refers($0)) }
        for other in catalog.relations(among: Set(referring.map(\.id)))
        where !ids.contains(other.id) && other.inactive == nil {
            for key in other.constraints ?? [] {
                guard let id: RelationID = key.target, ids.contains(id) else { continue }
                let (target, table): (String, String) = (catalog.name(of: id), catalog.name(of: other.id))
                throw Failure(
                    .dependentObjectsStillExist, "cannot drop table \(target) because other objects depend on it",
                    hint: "Use DROP ... CASCADE to drop the dependent objects too.",
                    detail: "constraint \(key.name) on table \(table) depends on table \(target)")
            }
        }
    }

    private static func details(_ order: [RelationID], _ named: Set<RelationID>, _ catalog: Catalog) -> String {
        order.reversed().filter { !named.contains($0) }.compactMap { id in
            guard let relation = catalog[id],
                let on = relation.dependencies.first(where: { order.contains($0) }).flatMap({ catalog[$0] })
            else { return nil }
            return "\(relation.kind.word) \(catalog.name(of: id)) depends on \(on.kind.word) \(catalog.name(of: on.id))"
        }.joined(separator: "; ")
    }

    /// Returns the word for a kind of relation with its indefinite article.
    static func one(_ word: String) -> String {
        ["alert", "expectation", "index"].contains(word) ? "an \(word)" : "a \(word)"
    }

    private static func checkKind(_ relation: Relation, _ kind: DropSyntax.Kind) throws(Failure) {
        let actual = relation.kind.word
        guard DefinitionKind(relation.kind) != kind.definition else { return }
        throw Failure(
            .wrongObjectType, "\"\(relation.name)\" is not \(one(kind.rawValue))", at: nil,
            hint: "Use DROP \(actual.uppercased()) to remove \(one(actual)).")
    }
}
