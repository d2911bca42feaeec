package import Dataflow

// The entry point of binding, the compiler's step after parsing. `StatementBinder` resolves a statement's names against
// the catalog, checks the client's rights, and describes what the statement would do.

extension Catalog {
    /// Fails if the client may not use the relation in this way. Call it as soon as the name is known, before any other
    /// error can reveal the relation's columns.
    func check(_ use: Use, _ id: RelationID, at location: Int?) throws(Failure) {
        guard let reason: String = refusal?(use, id) else { return }
        throw Failure(.insufficientPrivilege, "permission denied: \(reason)", at: location)
    }

    /// A plan shows the conditions of inlined views, so the client must also be allowed to read what these read.
    fileprivate var forPlans: Catalog {
        guard let refusal else { return self }
        var catalog: Catalog = self
        catalog.restriction = nil
        catalog.refusal = { use, id in
            if let reason: String = refusal(use, id) { return reason }
            var (open, seen): ([RelationID], Set<RelationID>) = (use == .read ? [id] : [], [])
            while let next: RelationID = open.popLast() {
                guard seen.insert(next).inserted else { continue }
                guard refusal(.read, next) == nil else { return "the plan would show what \(name(of: id)) hides" }
                if self[next]?.isInlined == true { open += self[next]?.dependencies ?? [] }
            }
            return nil
        }
        return catalog
    }
}

/// Binds one parsed statement against a catalog, and returns its meaning as a ``BoundStatement``.
///
/// This is the entry point of binding. It passes each kind of statement to its own binder, such as ``TableBinder``,
/// ``ViewBinder`` or ``WriteBinder``. Binding executes nothing: the result only describes the query, the write or the
/// change of the catalog, and the caller carries it out.
package struct StatementBinder {
    package private(set) var catalog: Catalog
    package let connectors: [ConnectorDescription]
    /// The statement as typed.
    package let text: String
    /// Whether the plan is wanted instead of the effect.
    var isExplained = false
    /// Whether the plan of a query has an estimate.
    var showsCosts: Bool = false

    func bind(_ syntax: StatementSyntax) throws(Failure) -> BoundStatement {
        switch syntax {
        case .own(let statement): return try statement.bind(self)
        case .query(let query): return try self.query(query)
        case .createTable(let table) where !table.likes.isEmpty: return try create(withLikes: table)
        case .createView(let view) where view.replaces && !isExplained: return try createOrReplace(view)
        case .createTable(let table): return try create(table)
        case .createView(let view): return try create(view)
        case .drop(let drop): return try self.drop(drop)
        case .write(let write): return try WriteBinder(statement: self).bind(write)
        case .show(let name, let location): return .show(try ShowBinder.bind(name, location, catalog: catalog))
        case .explain(let inner, let options) where !options.isAnalyze: return try explain(inner, options)
        case .explain(.query(let query), let options):
            let (plan, relations, lowering) = try ViewBinder.bind(query, catalog: catalog.forPlans)
            var lines: [PlanLine] = Self.lines(plan, lowering, showsCosts: options.showsCosts == true)
            for index in lines.indices {
                guard let part: Plan = lines[index].id.flatMap({ lowering.plans[$0] }),
                    let statistics = catalog.statistics
                else { continue }
                try DeepStack.checkWanted()
                lines[index].rows = Estimate(part, statistics).map { Int($0.rows.rounded()) }
            }
            return .analyze(plan, relations: relations, ExplainedPlan(lines: lines, options: options))
        case .explain:
            throw .unsupported(
                "EXPLAIN ANALYZE of this statement", at: 0,
                hint: "EXPLAIN ANALYZE SELECT * FROM view also shows what the view's operators have done.")
        case .session: throw .unsupported("this statement", at: 0, hint: "Only a session executes it.")
        }
    }

    /// The relation with this name. `kind` names what is wanted, such as "sink", and `fits` recognises it.
    package func relation(
        _ name: NameSyntax, _ kind: String = "relation", where fits: (Relation) -> Bool = { _ in true }
    ) throws(Failure) -> Relation {
        guard let relation = catalog[name] else {
            throw Failure(
                .undefinedTable, "\(kind) \"\(name.text)\" does not exist", at: name.location,
                hint: Suggestion.hint(for: name.text, among: catalog.shown.filter(fits).map(\.name)))
        }
        guard fits(relation) else {
            throw Failure(.wrongObjectType, "\"\(name.text)\" is not \(DropBinder.one(kind))", at: name.location)
        }
        return relation
    }

    /// The relation with this name, if the client may read it.
    package func readable(_ name: NameSyntax) throws(Failure) -> Relation {
        let relation: Relation = try relation(name)
        try catalog.check(.read, relation.id, at: name.location)
        return relation
    }

    /// What `SHOW name` answers for a relation.
    package func show(_ name: String) throws(Failure) -> BoundStatement {
        .show(try ShowBinder.bind(name, 0, catalog: catalog))
    }

    /// Answers with the rows of a query.
    package func query(_ query: QuerySyntax) throws(Failure) -> BoundStatement {
        let (plan, relations, lowering) = try ViewBinder.bind(query, catalog: catalog)
        guard isExplained else { return .query(plan, relations: relations) }
        return .explain(Self.lines(plan, lowering, showsCosts: showsCosts).map(\.text))
    }

    package func create(_ table: CreateTableSyntax) throws(Failure) -> BoundStatement {
        if let like: LikeSyntax = table.likes.first { throw .unsupported("LIKE in a source", at: like.name.location) }
        var table: CreateTableSyntax = table
        table.name = try catalog.placed(table.name)
        return try create(table.name, ifNotExists: table.ifNotExists) { () throws(Failure) in
            var (deployment, lowering) = try TableBinder.bind(
                table, text, catalog: catalog.numbering(table.name), connectors)
            // Each new version reads the statement again. Most tables mean the same under all settings, and store none.
            if let style: TextStyle = TextStyle.current,
                !TableExpressions(table, catalog).keepMeaning(under: .standard, ownStyle: { _ in style })
            {
                deployment.relation.style = style
            }
            return (deployment, lowering)
        }
    }

    /// Creates a materialized view.
    package func create(view name: NameSyntax, as query: QuerySyntax) throws(Failure) -> BoundStatement {
        try create(CreateViewSyntax(name: name, ifNotExists: false, columns: [], query: query, isMaterialized: true))
    }

    func create(_ view: CreateViewSyntax) throws(Failure) -> BoundStatement {
        var view: CreateViewSyntax = view
        let mayBeTemporary: Bool = view.name.qualifier == nil && !view.isMaterialized
        view.name = try catalog.placed(view.name)
        let created: BoundStatement = try create(view.name, ifNotExists: view.ifNotExists) { () throws(Failure) in
            try ViewBinder.bind(view, text, catalog: catalog.numbering(view.name))
        }
        guard mayBeTemporary, case .create(let new, _) = created,
            new.relation.dependencies.contains(where: { catalog[$0]?.isTemporary == true })
        else { return created }
        view.name.qualifier = Temporary.schema
        guard case .create(var own, _) = try create(view) else { return created }
        own.notice = "view \"\(view.name.name)\" will be a temporary view"
        return .create(own, ifNotExists: false)
    }

    /// Creates what `compile` returns, if a new relation can have this name. It comes from `catalog.placed`.
    func create(
        _ name: NameSyntax, ifNotExists: Bool, _ compile: () throws(Failure) -> (Deployment, Lowering)
    ) throws(Failure) -> BoundStatement {
        if !isExplained, catalog[named: name.text] != nil || catalog.index(name.name, in: name.qualifier) != nil {
            if ifNotExists { return .nothing(notice: "relation \"\(name.name)\" already exists, skipping") }
            throw Failure(.duplicateTable, "relation \"\(name.name)\" already exists", at: name.location)
        }
        guard isExplained || catalog.state.relations.count < CatalogState.relationsMax else {
            throw Failure(
                .programLimitExceeded,
                "a pipeline has \(CatalogState.relationsMax) relations at most: \"\(name.text)\" would be one more",
                at: name.location, hint: "Drop some, or run another node with its own log.")
        }
        try Self.checkName(name)
        var (deployment, lowering) = try compile()
        if let topic: String = deployment.relation.schema?.topic {
            let former: TableSchema? = catalog.replaced.flatMap { catalog[$0]?.schema }
            deployment.set(amendments: former?.topic == topic ? former?.amendments : catalog.leftAmendments[topic])
        }
        deployment.relation.schemaName = name.qualifier ?? Namespace.standard
        if !isExplained { try catalog.checkApart(deployment.relation, at: name.location) }
        if deployment.relation.schema == nil || deployment.relation.alert != nil {
            deployment.relation.style = TextStyle.current ?? .standard
        }
        if deployment.relation.isQueryable, catalog.newViewPassesStyleOn { deployment.relation.passesStyleOn = true }
        if deployment.graph.nodes.contains(where: { $0.kind.expressions.contains(where: \.isVolatile) }) {
            throw .volatile("a volatile function", at: nil)
        }
        guard isExplained else { return .create(deployment, ifNotExists: ifNotExists) }
        let head = "View \(deployment.relation.name), inlined where it is named"
        guard let root = deployment.graph.nodes.last?.id ?? lowering.root else { return .explain([head]) }
        let lines = Explanation.lines(from: root, lowering)
        return .explain(deployment.graph.nodes.isEmpty ? [head] + lines.map { $0.indented(1).text } : lines.map(\.text))
    }

    /// Refuses names that new relations cannot have.
    package static func checkName(_ name: NameSyntax) throws(Failure) {
        if name.name.hasPrefix("_dataprism") || name.text.hasSuffix(".dead") {
            throw Failure(.reservedName, "relation name \"\(name.name)\" is reserved", at: name.location)
        }
    }

    func drop(_ drop: DropSyntax) throws(Failure) -> BoundStatement {
        let ids = try DropBinder.bind(drop, catalog: catalog)
        return ids.isEmpty
            ? .nothing(notice: "there is nothing with that name to drop, skipping") : .drop(ids)
    }

    private func explain(_ syntax: StatementSyntax, _ options: ExplainOptions) throws(Failure) -> BoundStatement {
        var explaining = self
        (explaining.isExplained, explaining.catalog) = (true, catalog.forPlans)
        switch syntax {
        case .query, .createTable, .createView, .own:
            explaining.showsCosts = options.showsCosts == true
            if !options.allowsSharing { explaining.catalog.sharing = .nothing }
            if case .explain(let lines) = try explaining.bind(syntax) { return .explain(options.rows(lines)) }
        case .write(let write):
            if let lines: [String] = try WriteBinder(statement: explaining).explain(write) {
                return .explain(options.rows(lines))
            }
        case .drop, .explain, .show, .session: break
        }
        throw .unsupported("EXPLAIN of this statement", at: 0)
    }

    private static func lines(_ plan: QueryPlan, _ lowering: Lowering, showsCosts: Bool) -> [PlanLine] {
        let costs: String = showsCosts ? lowering.estimate?.text ?? "" : ""
        let notes: [OperatorID: String] = AccessText.notes(plan, lowering.catalog)
        return Explanation.presentation(of: plan).map { PlanLine(text: $0 + costs) }
            + Explanation.lines(from: plan.output, lowering).map { line in
                PlanLine(text: line.text + (line.id.flatMap { notes[$0] } ?? ""), id: line.id).indented(1)
            }
    }
}
