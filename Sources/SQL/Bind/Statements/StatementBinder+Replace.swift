internal import Dataflow

// Compiles CREATE OR REPLACE VIEW for a plain view, one that is not materialized. Other relations may be built on the
// view, and must then read the new definition. If only plain views read it, one change of the catalog drops them all
// and creates them again. If materialized views or sinks read it, their stored results change too. The statement then
// becomes a *release*: a deployment that builds new versions of them beside the old ones, and then switches over.

extension StatementBinder {
    func createOrReplace(_ view: CreateViewSyntax) throws(Failure) -> BoundStatement {
        // The view is kept as a plain CREATE VIEW.
        let plain: String = CreateHeader(text)?.plain ?? text
        let name: NameSyntax = try catalog.placed(view.name)
        guard let old: Relation = catalog[named: name.text] else {
            return try StatementBinder(catalog: catalog, connectors: connectors, text: plain).create(view)
        }
        guard case .view = old.kind else {
            throw Failure(.wrongObjectType, "\"\(name.name)\" is not a view", at: name.location)
        }
        try catalog.check(.see, old.id, at: name.location)
        let all: [Relation] = withReaders(old).filter { $0.id == old.id || !$0.isTemporary }
        var after: Catalog = catalog.numbering(name)
        after.apply(.drop(all.map(\.id)))
        let created: BoundStatement = try StatementBinder(catalog: after, connectors: connectors, text: plain)
            .create(view)
        guard case .create(var new, _) = created else { return created }
        // A view over a temporary table is temporary, and replaces no other.
        guard new.relation.isTemporary == old.isTemporary else { return created }
        try Self.check(new.relation.columns, follow: old.columns)
        if all.contains(where: { $0.kind != .view || $0.inactive != nil }) {
            return release(of: old, tag: "CREATE VIEW")
        }
        // Readers are bound anew at each use, so more columns could change what `*` and their names mean.
        if new.relation.columns.count > old.columns.count {
            try refuse(old, "it would get more columns while other views read it", Array(all.dropFirst()))
        }
        var operations: [CatalogOperation] = [.drop(all.map(\.id))]
        var successors: [RelationID: RelationID] = [:]
        for former in all {
            if former.id != old.id { new = Self.copy(former, as: after.newID(for: former.name), reading: successors) }
            (new.relation.comment, new.relation.columnComments) = (former.comment, former.columnComments)
            (new.relation.owner, new.succeeds, successors[former.id]) = (former.owner, former.id, new.relation.id)
            after.apply(new)
            operations.append(.create(new))
        }
        return .change(operations, tag: "CREATE VIEW")
    }

    /// The view and all that is built on it. Each comes after those that it reads.
    private func withReaders(_ view: Relation) -> [Relation] {
        var (open, seen): ([(id: RelationID, isDone: Bool)], Set<RelationID>) = ([(view.id, false)], [])
        var done: [RelationID] = []
        while let (id, isDone) = open.popLast() {
            if isDone {
                done.append(id)
            } else if seen.insert(id).inserted {
                open += [(id, true)] + catalog.state.readers(of: id).map { ($0, false) }
            }
        }
        return done.reversed().compactMap { catalog[$0] }
    }

    private func refuse(_ view: Relation, _ reason: String, _ readers: [Relation]) throws(Failure) {
        guard !readers.isEmpty else { return }
        throw Failure(
            .dependentObjectsStillExist, "cannot replace view \"\(view.name)\" because \(reason)",
            hint: "Drop them first, and create them again afterwards. One transaction can do all of it.",
            detail: "These depend on it: \(catalog.names(of: readers.map(\.id)).joined(separator: ", ")).")
    }

    /// The same plain view, over the `successors` of its inputs.
    private static func copy(_ view: Relation, as id: RelationID, reading successors: [RelationID: RelationID])
        -> Deployment
    {
        var copy: Relation = Relation(
            id: id, name: view.name, kind: .view, columns: view.columns, node: nil,
            dependencies: view.dependencies.map { successors[$0] ?? $0 }.sorted(), statement: view.statement)
        let bindings: [String: RelationID] =
            view.bindings ?? Dictionary(uniqueKeysWithValues: view.dependencies.map { ($0.rawValue, $0) })
        copy.bindings = bindings.mapValues { successors[$0] ?? $0 }
        copy.schemaName = view.schemaName
        (copy.zone, copy.readsDayFirst, copy.exclusions) = (view.zone, view.readsDayFirst, view.exclusions)
        copy.plugins = view.plugins
        return Deployment(relation: copy, graph: Graph())
    }

    /// Columns can only be added at the end.
    private static func check(_ new: [ColumnSchema], follow old: [ColumnSchema]) throws(Failure) {
        guard new.count >= old.count else { throw Failure(.invalidTableDefinition, "cannot drop columns from view") }
        for (was, now) in zip(old, new)
        where was.name != now.name || was.type != now.type
            || was.modifier?.postgresType?.oid != now.modifier?.postgresType?.oid
        {
            throw Failure(
                .invalidTableDefinition,
                was.name != now.name
                    ? "cannot change name of view column \"\(was.name)\" to \"\(now.name)\""
                    : "cannot change data type of view column \"\(was.name)\" from \(was.declaredType) to \(now.declaredType)",
                hint: "Drop the view first.")
        }
    }
}
