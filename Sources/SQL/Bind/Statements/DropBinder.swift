internal import Dataflow

/// DROP: finds everything that must be dropped, dependents first.
enum DropBinder {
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
        // Everything that depends on the dropped relations. The closest dependents come last.
        var (order, seen) = ([RelationID](), Set<RelationID>())
        let readers = catalog.readers()
        func visit(_ id: RelationID) {
            guard seen.insert(id).inserted else { return }
            for reader in (readers[id] ?? []).reversed() { visit(reader) }
            order.append(id)
        }
        for relation in named { visit(relation.id) }
        let ids = Set(named.map(\.id))
        if !drop.cascade, let extra = order.last(where: { !ids.contains($0) }), let dependent = catalog[extra] {
            let target = named.first { dependent.dependencies.contains($0.id) } ?? named[0]
            throw Failure(
                .dependentObjectsStillExist,
                "cannot drop \(word(target)) \(target.name) because other objects depend on it", at: nil,
                hint: "Use DROP ... CASCADE to drop the dependent objects too.", detail: details(order, ids, catalog))
        }
        return order
    }

    private static func details(_ order: [RelationID], _ named: Set<RelationID>, _ catalog: Catalog) -> String {
        order.reversed().filter { !named.contains($0) }.compactMap { id in
            guard let relation = catalog[id],
                let on = relation.dependencies.first(where: { order.contains($0) }).flatMap({ catalog[$0] })
            else { return nil }
            return "\(word(relation)) \(catalog.name(of: id)) depends on \(word(on)) \(catalog.name(of: on.id))"
        }.joined(separator: "; ")
    }

    private static func word(_ relation: Relation) -> String {
        switch relation.kind {
        case .table: "table"
        case .view: "view"
        case .materializedView: "materialized view"
        case .sink: "sink"
        }
    }

    private static func checkKind(_ relation: Relation, _ kind: DropSyntax.Kind) throws(Failure) {
        let isRight: Bool =
            switch (relation.kind, kind) {
            case (.table, .table), (.table, .source), (.view, .view), (.materializedView, .materializedView),
                (.sink, .sink):
                true
            default: false
            }
        guard !isRight else { return }
        let actual = word(relation)
        throw Failure(
            .wrongObjectType, "\"\(relation.name)\" is not a \(kind.rawValue)", at: nil,
            hint: "Use DROP \(actual.uppercased()) to remove a \(actual).")
    }
}
