internal import Dataflow

/// Compiles a query from its parsed SQL to a graph of operators, for CREATE VIEW, CREATE MATERIALIZED VIEW and one-time
/// (*ad-hoc*) queries. It resolves the query with ``QueryBinder``, optimises the logical plan, and turns that plan into
/// operators with ``Lowering``. For a view it returns a ``Deployment``, the catalog entry together with the operators
/// to start. For an ad-hoc query it returns a ``QueryPlan`` to run once.
enum ViewBinder {
    // MARK: views

    static func bind(_ create: CreateViewSyntax, _ statement: String, catalog: Catalog, unshared: Set<OperatorID> = [])
        throws(Failure) -> (
            Deployment, Lowering
        )
    {
        let name = create.name.text
        let id: RelationID = catalog.newID(for: name)
        let binder = QueryBinder(catalog: catalog, mode: .maintained)
        (binder.allowsSystem, binder.seesAllRows) = (!create.isMaterialized, create.seesAllRows)
        var query = try binder.bind(create.query, isTop: true)
        guard create.columns.count <= query.columns.count else {
            throw Failure(
                .syntaxError, "CREATE VIEW specifies more column names than columns", at: create.name.location)
        }
        try QueryBinder.rename(&query.columns, create.columns, of: name, at: create.name.location)
        try checkColumns(query.columns)
        try PlanCheck.check(query.visiblePlan, nil)
        let lowering = Lowering(
            mode: .maintained, owner: id, catalog: catalog, unshared: catalog.sharing == .withState ? unshared : nil)
        var options = try ViewOptions(create)
        lowering.recursionLimit = options.recursionLimit
        let planning = Planning(.maintained, create.isMaterialized ? catalog : Catalog())
        var result: Lowered
        do throws(Failure) {
            if let order: StartOrder = catalog.startOrder {
                result = try order.rows(&options, lowering)
                // Earlier versions may have NULL in any column.
                for index in query.columns.indices { query.columns[index].isNullable = true }
            } else {
                let plan: Plan = try planning.optimise(ArrivalOrder(mode: .maintained).apply(query.visiblePlan))
                result = try create.isMaterialized ? options.knownRows(of: plan, lowering) : lowering.lower(plan)
            }
            if lowering.usesClock {
                throw .unsupported("this use of now() in a view", at: nil, hint: TemporalFilters.hint)
            }
        } catch {
            // Queries can read such a plain view. A materialized view over it gets this error itself.
            guard !create.isMaterialized, error.hint == TemporalFilters.hint else { throw error }
            result = try lowering.lower(.values([query.columns.map { _ in .null }], types: query.columns.map(\.type)))
        }
        let columns = schema(query.columns, result)
        let dependencies = binder.dependencies
        guard create.isMaterialized else {
            // The query is bound only to find errors. Its operators are created where the view is used.
            lowering.finish(result.id)
            var relation: Relation = Relation(
                id: id, name: name, kind: .view, columns: columns, node: nil, dependencies: dependencies,
                statement: statement)
            if binder.bindings.contains(where: { $0.key != $0.value.rawValue }) { relation.bindings = binder.bindings }
            relation.exclusions = binder.exclusions.isEmpty ? nil : binder.exclusions.sorted()
            relation.plugins = binder.calledPlugins
            relation.onlyCalls = binder.onlyCalls
            relation.inheritFirstNames(catalog)
            return (Deployment(relation: relation, graph: Graph()), lowering)
        }
        var key = result.bestKey ?? []
        // Planning the joins in another order may yield another key. Sinks and subscribers know the old key, so it is
        // kept.
        if catalog.replans, let old: Relation = catalog.replaced.flatMap({ catalog[$0] }),
            !key.isEmpty || !lowering.hasFullJoin
        {
            key = old.key
        }
        if catalog.startOrder == nil { result = try options.shown(result, by: key, lowering) }
        let shown = key.map { columns[$0].name }.joined(separator: ", ")
        var view = OperatorKind.View(id: id, key: key)
        view.failureHold = options.failureHold
        let node = lowering.node(
            .view(view), [result.id], result.types,
            "View \(name) (\(columns.map(\.name).joined(separator: ", ")))\(key.isEmpty ? "" : ", key (\(shown))")")
        lowering.finish(node)
        try ExternalWatermarks.check(lowering.nodes, of: name, catalog)
        var relation = Relation(
            id: id, name: name, kind: .materializedView, columns: columns, node: node, key: key,
            isAppendOnly: result.isAppendOnly,
            eventTimes: result.storedEventTimes, dependencies: dependencies, statement: statement)
        if binder.bindings.contains(where: { $0.key != $0.value.label }) { relation.bindings = binder.bindings }
        (relation.memory, relation.freshness) = (options.memory, options.freshness)
        if !planning.orders.isEmpty { relation.joinOrders = planning.orders }
        relation.plugins = binder.calledPlugins
        relation.onlyCalls = binder.onlyCalls
        relation.inheritFirstNames(catalog)
        relation.exclusions = binder.exclusions.isEmpty ? nil : binder.exclusions.sorted()
        var deployment: Deployment = Deployment(relation: relation, graph: Graph(nodes: lowering.nodes))
        let notices: [String] =
            [deployment.watermarkNotice(catalog)].compactMap(\.self)
            + lowering.costs.map { "\"\(name)\" gets slower as its tables grow: \($0)" }
            + lowering.noticesOfEndlessState(in: name)
            + (options.holdsResults
                ? [
                    "\"\(name)\" hides a result while a row that could change it lacks its answer. WITH (partial = true) shows it without such rows"
                ] : [])
        deployment.notice = notices.isEmpty ? nil : notices.joined(separator: "; ")
        if options.isBackground { deployment.isBackground = true }
        guard catalog.sharing == .withState else { return (deployment, lowering) }
        var unfit: Set<OperatorID> = lowering.sharedBeforeLookups.subtracting(unshared)
        if unfit.isEmpty { unfit = inherit(&deployment, create, query, catalog) }
        guard !unfit.isEmpty else { return (deployment, lowering) }
        return try bind(create, statement, catalog: catalog, unshared: unshared.union(unfit))
    }

    /// The limit among the options of a materialized view, in bytes. nil if there is none.
    static func memory(_ options: [OptionSyntax]) throws(Failure) -> Int? {
        if let other = options.first(where: { $0.name != "memory" }) {
            throw Failure(
                .invalidParameterValue, "unknown option \"\(other.name)\" of a materialized view", at: other.location,
                hint: "The options that can be changed are memory = '512MB' and freshness = '5 seconds'.")
        }
        guard let option = options.last else { return nil }
        guard let bytes = ByteSize.bytes(option.value) else {
            throw Failure(
                .invalidParameterValue, "invalid value for option \"memory\": \"\(option.value)\"", at: option.location,
                hint: "It is a size, such as '512MB' or '4GB'.")
        }
        return bytes
    }

    private static func checkColumns(_ columns: [BoundQuery.Column]) throws(Failure) {
        if columns.isEmpty { throw Failure(.invalidTableDefinition, "view must have at least one column") }
        var names: Set<String> = []
        for column in columns where !names.insert(column.name).inserted {
            throw Failure(
                .duplicateColumn, "column \"\(column.name)\" specified more than once", at: column.location,
                hint: "Give it another name with AS.")
        }
    }

    private static func schema(_ columns: [BoundQuery.Column], _ result: Lowered) -> [ColumnSchema] {
        columns.enumerated().map { index, column in
            ColumnSchema(
                name: column.name, type: column.type,
                modifier: column.label.modifier,
                isNullable: column.isNullable && result.isNullable[index])
        }
    }

    // MARK: ad-hoc queries

    static func bind(_ syntax: QuerySyntax, catalog: Catalog) throws(Failure) -> (
        plan: QueryPlan, relations: [RelationID], Lowering
    ) {
        let binder = QueryBinder(catalog: catalog, mode: .adHoc)
        let call: BoundQuery? = try binder.wholeCall(syntax)
        let query: BoundQuery = if let call { call } else { try binder.bind(syntax, isTop: true) }
        return try plan(try binder.printed(query), of: binder)
    }

    /// Plans a query that this binder has bound.
    static func plan(_ query: BoundQuery, of binder: QueryBinder) throws(Failure) -> (
        plan: QueryPlan, relations: [RelationID], Lowering
    ) {
        let catalog: Catalog = binder.catalog
        var (plan, lowering) = try self.plan(query, catalog)
        for (index, column) in query.columns.enumerated() {
            (plan.columns[index].alias, plan.columns[index].modifier) = (column.label.alias?.oid, column.label.modifier)
            plan.columns[index].origin = column.label.origin
        }
        if !binder.recursions.isEmpty {
            var recursions: [QueryPlan.Recursion] = []
            for part in binder.recursions {
                recursions.append(
                    QueryPlan.Recursion(
                        name: RelationID(part.name), base: try self.plan(part.base, catalog).0,
                        step: try self.plan(part.step, catalog).0, isDistinct: part.isDistinct))
            }
            plan.recursions = recursions
        }
        if binder.readsSystem { plan.readsSystem = true }
        if !binder.locks.isEmpty { plan.locks = binder.locks }
        let views: [RelationID] = binder.dependencies.filter {
            catalog[$0].map { $0.isInlined && !$0.dependencies.isEmpty } == true
        }
        if !views.isEmpty {
            let tables: [RelationID] = binder.scans.subtracting(binder.directScans).filter {
                catalog[$0]?.schema != nil
            }
            .sorted()
            plan.inlined = QueryPlan.Inlined(views: views, tables: tables)
        }
        return (plan, binder.scans.sorted(), lowering)
    }

    private static func plan(_ query: BoundQuery, _ catalog: Catalog) throws(Failure) -> (QueryPlan, Lowering) {
        try PlanCheck.check(query.plan, nil)
        let lowering = Lowering(mode: .adHoc, owner: "", catalog: catalog)
        let answer = ArrivalOrder(mode: .adHoc).presented(query)
        let optimised: Plan = try Planning(.adHoc, catalog).optimise(answer.plan)
        lowering.estimate = PlanEstimate(optimised, of: query)
        let result = try lowering.lower(optimised)
        let plan = QueryPlan(
            graph: Graph(nodes: lowering.nodes), output: result.id, columns: schema(query.columns, result),
            orderBy: answer.orderBy,
            limit: query.limit, offset: query.offset)
        return (plan, lowering)
    }
}
