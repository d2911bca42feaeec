internal import Dataflow

// The core of *binding* a query: resolving the names in its parsed SQL against the catalog, checking types, and
// building a logical plan. This file has the result (`BoundQuery`), the state of `QueryBinder`, and the binding of WITH
// and VALUES. It also turns a name in FROM into rows: those of a table, of a materialized view, of dead letters
// (rejected records), or of a plain view, whose stored SQL is *inlined*, that is, bound in place.

/// A bound query: a plan whose first columns are shown. Further columns are only for ordering.
struct BoundQuery {
    struct Column {
        var name: String
        var type: DataType
        var isNullable: Bool
        var location: Int
        /// Whether it is a quoted literal or NULL. A UNION may then still decide its type.
        var isOpen = false
        var label: TypeLabel = TypeLabel()
    }

    var plan: Plan
    var columns: [Column]
    var orderBy: [SortKey] = []
    /// Set for a table of WITH RECURSIVE that is named, but not bound yet.
    var isPending: Bool = false
    var limit: Int?
    var offset = 0
    /// For a table of WITH: how many relations it uses.
    var relationCount = 0
    /// For a table of WITH RECURSIVE that uses itself: the name under which its rows are scanned.
    var recursion: String?
    /// For a table of WITH: how many queries are around it. Its plan may read the columns of the innermost.
    var depth: Int = 0
    /// For a table of WITH: the columns that `*` leaves out.
    var hiddenNames: [String] = []
    /// For a SELECT: the columns of FROM.
    var scope = Scope()

    /// The plan without the columns that are only for ordering.
    var visiblePlan: Plan { Plan.selecting(plan, Array(columns.indices)) }
}

/// Turns the syntax of a query into a ``BoundQuery``: it resolves names to relations and columns, and builds a
/// ``Plan``.
///
/// The binder of a statement creates a query binder for a catalog and a ``Mode``. An ad-hoc query reads the rows that
/// views have stored, while a maintained view reads the output of their operators. Scalar expressions are left to
/// ``ExpressionBinder``. The plan then goes to ``Optimiser`` and ``Lowering``.
///
/// The extensions in this folder each bind one part of a query, such as FROM, joins or LIMIT.
final class QueryBinder {
    enum Mode {
        /// For a one-time query, which reads the rows that materialized views have stored.
        case adHoc
        /// For a materialized view or a sink, which is kept up to date from the output of other operators.
        case maintained
    }

    let catalog: Catalog
    let mode: Mode
    /// The relations that the statement itself names, by these names.
    private(set) var bindings: [String: RelationID] = [:]
    var dependencies: [RelationID] { Set(bindings.values).sorted() }
    /// The relations that are scanned, including those inside inlined views.
    var scans: Set<RelationID> = []
    /// The tables among them that the statement or a policy reads itself, and not through a view or a function.
    var directScans: Set<RelationID> = []
    /// The tables of WITH. The innermost come last.
    var commonTables: [[String: BoundQuery]] = []
    /// The tables of WITH RECURSIVE that use themselves. Each comes after those that it reads.
    var recursions: [Recursion] = []
    /// Where each of them was used, by the name of its leaf.
    var recursionUses: [String: [Int]] = [:]
    /// The rows that ``FromSyntax/given`` stands for.
    var given: Source?
    /// The FOR UPDATE of the query that is being bound. `locks` has the tables that were read under such a clause.
    var locking: (isOfAll: Bool, waits: Bool)?
    var locks: [RelationID: Bool] = [:]
    var laterals: [Lateral] = []
    /// Whether a view may use ``SystemObjects``, and whether the query does.
    var allowsSystem: Bool = false
    var readsSystem: Bool = false
    /// How many relations were used so far. See ``Limits/relationsMax``.
    private var relationCount = 0
    /// The expressions around the present sub-query, outermost first.
    var frames: [OuterFrame] = []
    /// How many inlined views are being bound. The statement does not itself name the relations inside them.
    var viewDepth: Int { views.count }
    private var views: [Relation] = []
    /// The view or the function whose query is being bound.
    var innermostView: Relation? { views.last }
    /// Whether `$1` and so on are the parameters of a function in SQL.
    var isInFunction: Bool = false
    var inlinedCalls: Int = 0
    /// A number derived from the locations of the SQL function calls that are being inlined, so that each call gets its
    /// own random numbers.
    var callPlace: Int = 0
    /// The items of plug-ins that the statement itself calls.
    var pluginKeys: Set<String> = []
    /// Is told what the names in the statement stand for. nil while the text of another definition is being bound.
    var recorder: ReferenceRecorder?
    /// Whether inlined views and functions compute in the time zone and date style of their reader.
    var passesStyleOn: Bool
    /// The data-quality rules whose violating rows are filtered from the statement's inputs. There are none if
    /// `seesAllRows` is set.
    var exclusions: Set<RelationID> = []
    var seesAllRows: Bool = false
    /// How often the table of a recorded function is read, and how often that is for a call.
    var answerReads: Int = 0
    var recordedCalls: Int = 0
    /// In a policy's sub-query: the client, and the relations whose policies are being bound.
    var reader: Restriction?
    var guarded: [RelationID] = []
    /// Where an UPDATE or DELETE names its table, and what restricts the rows there.
    var changed: (id: RelationID, location: Int, parts: [Restriction])?

    init(catalog: Catalog, mode: Mode) {
        self.catalog = catalog
        self.mode = mode
        passesStyleOn = mode == .adHoc || catalog.newViewPassesStyleOn
    }

    // MARK: Queries

    /// Binds a whole query. At the top of an ad-hoc query, ORDER BY, LIMIT and OFFSET only affect the presentation.
    /// Elsewhere, LIMIT is a top-n.
    ///
    /// With `keepsOrder`, the columns of ORDER BY stay after the others, for readers that need the order.
    func bind(_ query: QuerySyntax, isTop: Bool, keepsOrder: Bool = false, columnsMax: Int = Limits.columnsMax)
        throws(Failure) -> BoundQuery
    {
        commonTables.append([:])
        let outerLocking: (isOfAll: Bool, waits: Bool)? = exchange(&locking, with: query.locking ?? locking)
        defer {
            commonTables.removeLast()
            locking = outerLocking
        }
        for table in query.with.dropFirst() where query.recursive != nil {
            commonTables[commonTables.count - 1][table.name] = BoundQuery(
                plan: .values([], types: []), columns: [], isPending: true)
        }
        for table in query.with {
            guard commonTables[commonTables.count - 1].removeValue(forKey: table.name)?.isPending != false else {
                throw Failure(
                    .duplicateAlias, "WITH query name \"\(table.name)\" specified more than once", at: table.location)
            }
            guard table.write == nil else {
                throw Failure(
                    .featureNotSupported, "WITH clause containing a data-modifying statement must be at the top level",
                    at: table.location)
            }
            let before = relationCount
            var recursive: BoundQuery?
            if let location = query.recursive { recursive = try self.recursive(table, at: location) }
            if recursive == nil, !table.trails.isEmpty {
                throw Failure(.syntaxError, "WITH query is not recursive", at: table.location)
            }
            var bound: BoundQuery
            if let recursive { bound = recursive } else { bound = try bind(table.query, isTop: false) }
            // The relations that a table of WITH reads count towards the limit where that table is used.
            bound.relationCount = exchange(&relationCount, with: before) - before
            bound.plan = bound.visiblePlan
            bound.depth = frames.count
            try Self.rename(&bound.columns, table.columns, of: table.name, at: table.location)
            commonTables[commonTables.count - 1][table.name] = bound
        }
        var result: BoundQuery
        switch query.body {
        case .select(let select): result = try bind(select, orderBy: query.orderBy)
        case .values(let rows):
            result = try values(rows)
            result.orderBy = try outputOrder(query.orderBy, result.columns)
            try result.orderByRank()
        case .set(let operation, let isAll, let queries):
            result = try bind(queries[0], isTop: false)
            for query in queries.dropFirst() {
                result = try set(operation, isAll: isAll, result, try bind(query, isTop: false))
            }
            result.orderBy = try outputOrder(query.orderBy, result.columns)
            try result.orderByRank()
            result.scope = Scope()
        }
        if result.columns.count > columnsMax {
            throw Failure(.tooManyColumns, "target lists can have at most \(columnsMax) entries")
        }
        return try limited(result, query, isTop: isTop, keepsOrder: keepsOrder)
    }

    /// Binds something inside an expression or LATERAL. It can use the columns around it.
    func inside<Result>(_ frame: OuterFrame, _ body: () throws(Failure) -> Result) throws(Failure) -> Result {
        frames.append(frame)
        defer { frames.removeLast() }
        return try body()
    }

    private func values(_ rows: [[ExpressionSyntax]]) throws(Failure) -> BoundQuery {
        let binder = ExpressionBinder(scope: Scope(), clause: "VALUES", queries: self)
        var bound: [[Bound]] = []
        for row in rows {
            guard row.count == rows[0].count else {
                throw Failure(.syntaxError, "VALUES lists must all be the same length", at: row.first?.location)
            }
            bound.append(try binder.bindAll(row))
        }
        var columns: [BoundQuery.Column] = []
        var items = [[Expression]](repeating: [], count: rows.count)
        for index in rows[0].indices {
            let (expressions, type) = try Coercion.unify(bound.map { $0[index] }, in: "VALUES")
            var isNullable = false
            for (row, expression) in expressions.enumerated() {
                items[row].append(expression)
                guard expression.isConstant, !expression.readsClock, !expression.callsSystem else {
                    isNullable = true
                    continue
                }
                switch ConstantFolding.value(of: expression) {
                case .success(let datum):
                    isNullable = isNullable || datum.isNull
                    items[row][index] = .literal(datum, type: type)
                case .failure(let error): throw Failure(error.code, error.message, at: rows[row][index].location)
                }
            }
            columns.append(
                BoundQuery.Column(
                    name: "column\(index + 1)", type: type, isNullable: isNullable, location: rows[0][index].location,
                    label: TypeLabel(
                        alias: binder.label(of: rows[0][index]).fitted(to: type).alias,
                        modifier: Coercion.ownType(of: bound.map { $0[index] }))))
        }
        return BoundQuery(plan: try plan(ofValues: items, columns.map(\.type), binder), columns: columns)
    }

    /// Rows of constants become one plan. A row with outer columns or a sub-query gets its own plan.
    private func plan(ofValues rows: [[Expression]], _ types: [DataType], _ binder: ExpressionBinder) throws(Failure)
        -> Plan
    {
        var parts: [Plan] = []
        var constants: [[Datum]] = []
        for row in rows {
            let data = row.compactMap(\.literalValue)
            if data.count == row.count {
                constants.append(data)
                continue
            }
            if !constants.isEmpty { parts.append(.values(constants, types: types)) }
            constants = []
            let (plan, items) = try SubqueryPlacement(uses: binder.subqueries) { (expression) throws(Failure) in
                expression
            }.place(.values([[]], types: []), row)
            parts.append(.project(plan, items))
        }
        if !constants.isEmpty { parts.append(.values(constants, types: types)) }
        return parts.count == 1 ? parts[0] : .unionAll(parts)
    }

    /// ORDER BY in a place where only the output's columns can be used.
    private func outputOrder(_ items: [SortSyntax], _ columns: [BoundQuery.Column]) throws(Failure) -> [SortKey] {
        var keys: [SortKey] = []
        for item in items {
            let column: Int
            if case .column(nil, let name) = item.expression.kind,
                let index = columns.firstIndex(where: { $0.name == name })
            {
                column = index
            } else if let index = try Self.ordinal(item.expression, columns.count, "ORDER BY") {
                column = index
            } else if case .column(nil, let name) = item.expression.kind {
                throw Failure(
                    .undefinedColumn, "column \"\(name)\" does not exist", at: item.expression.location,
                    hint: "Only result column names can be used, not expressions or functions.")
            } else if case .column(let table?, _) = item.expression.kind {
                throw Failure(
                    .undefinedTable, "missing FROM-clause entry for table \"\(table)\"", at: item.expression.location,
                    hint: "Only result column names can be used, not those of tables.")
            } else {
                throw .unsupported(
                    "an expression in ORDER BY of UNION or VALUES", at: Self.start(of: item.expression),
                    hint: "Only result column names can be used, not expressions or functions.")
            }
            keys.append(
                SortKey(column: column, descending: item.descending, nullsFirst: item.nullsFirst ?? item.descending))
        }
        return keys
    }

    /// Where an expression begins. The tree gives an operator's own place.
    private static func start(of syntax: ExpressionSyntax) -> Int {
        guard case .binary(_, let left, _) = syntax.kind else { return syntax.location }
        return start(of: left)
    }

    /// The column that a number in ORDER BY or GROUP BY stands for. nil if it is not a number.
    static func ordinal(_ syntax: ExpressionSyntax, _ count: Int, _ clause: String) throws(Failure) -> Int? {
        guard case .integer(let number) = syntax.kind else {
            switch syntax.kind {
            case .string, .number, .null:
                throw Failure(.syntaxError, "non-integer constant in \(clause)", at: syntax.location)
            default: return nil
            }
        }
        guard number >= 1, number <= count else {
            throw Failure(
                .invalidColumnReference, "\(clause) position \(number) is not in select list", at: syntax.location)
        }
        return Int(number) - 1
    }

    /// Renames the first columns by an alias list.
    static func rename(_ columns: inout [BoundQuery.Column], _ names: [String], of table: String, at location: Int?)
        throws(Failure)
    {
        guard names.count <= columns.count else {
            throw Failure(
                .invalidColumnReference,
                "table \"\(table)\" has \(columns.count) columns available but \(names.count) columns specified",
                at: location)
        }
        for (index, name) in names.enumerated() { columns[index].name = name }
    }

    // MARK: Relations

    /// The tables of WITH by this name, innermost first.
    func commonTable(_ name: String) -> BoundQuery? {
        commonTables.reversed().lazy.compactMap { $0[name] }.first
    }

    /// Every name that can be used in FROM here.
    private var knownNames: [String] { commonTables.flatMap(\.keys) + catalog.names }

    /// An inlined view reads with its owner's rights, which the check of the view itself has covered. A function reads
    /// with those of its caller.
    var readsAsClient: Bool { views.allSatisfy { $0.function != nil } }

    /// A relation's rows, and the columns that can be used.
    func relation(_ name: NameSyntax) throws(Failure) -> (plan: Plan, columns: [Scope.Column]) {
        if name.qualifier == nil, let table = commonTable(name.name) {
            guard !table.isPending else {
                throw .unsupported(
                    "reading a later table of WITH RECURSIVE", at: name.location, hint: "Write \"\(name.name)\" first.")
            }
            try count(max(1, table.relationCount), at: name.location)
            if let recursion = table.recursion { recursionUses[recursion, default: []].append(name.location) }
            return (
                .shared(frames.dropFirst(table.depth).reduce(table.plan) { $1.movedIn($0) }),
                table.columns.map {
                    Scope.Column(
                        name: $0.name, type: $0.type, isNullable: $0.isNullable,
                        isHidden: table.hiddenNames.contains($0.name), label: $0.label)
                }
            )
        }
        try count(1, at: name.location)
        if let sequence = try sequenceRow(name) { return sequence }
        if let relation = relation(named: name), relation.kind != .type {
            let parts: [Restriction] = readsAsClient ? try restrictions(on: relation, at: name.location) : []
            note(relation.id, as: bindingKey(name, relation))
            // The conditions of expectations and policies are no part of the statement's text.
            let listener: ReferenceRecorder? = recorder.take()
            defer { recorder = listener }
            var (plan, columns): (Plan, [Scope.Column]) = try rows(of: relation, at: name.location)
            let oid: UInt32? = relation.numberedOID
            for place in relation.columns.indices where place < columns.count {
                columns[place].label.origin = oid.map { ColumnSchema.Origin(relation: $0, number: Int16(place + 1)) }
            }
            plan = try excluding(from: plan, columns, of: relation, in: views.last)
            for part in parts { plan = try part.apply(to: plan, &columns, of: relation, self) }
            return listener?.note(relation, named: name, plan, columns) ?? (plan, columns)
        }
        if let system = try systemRelation(name) { return system }
        let waiter: NameSyntax? = name.owner(of: "waiting").flatMap {
            catalog[$0]?.schema == nil && catalog[$0] != nil ? $0 : nil
        }
        if let dead = (name.ownerOfDeadLetters ?? waiter).flatMap(deadLetters) {
            try catalog.check(.readDeadLetters, dead.owner, at: name.location)
            guard mode == .adHoc else {
                throw .unsupported("a view over dead letters", at: name.location, hint: "Query \(name.text) directly.")
            }
            scans.insert(dead.id)
            recorder?.note(.deadLetters(of: dead.owner), at: name.location)
            let all: Plan = leaf(dead.id, dead.columns)
            return (
                catalog[dead.owner]?.schema == nil ? all.rowErrors(waiting: waiter != nil) : all,
                dead.columns.map(Self.scopeColumn)
            )
        }
        throw Failure(
            .undefinedTable, "relation \"\(name.text)\" does not exist", at: name.location,
            hint: Suggestion.hint(for: name.text, among: knownNames))
    }

    /// Notes what the statement itself names.
    func note(_ id: RelationID, as name: String) { if views.isEmpty { bindings[name] = id } }

    private func count(_ relations: Int, at location: Int) throws(Failure) {
        relationCount += relations
        guard relationCount <= Limits.relationsMax else {
            throw Failure(
                .statementTooComplex, "the query reads more than \(Limits.relationsMax) relations", at: location,
                hint: "Relations under views and WITH count each time that they are named; make a view materialized.")
        }
    }

    /// In an inlined view, a name stands for what it did when the view was created.
    private func relation(named name: NameSyntax) -> Relation? {
        guard let view: Relation = views.last else { return inputOfFollower(named: name) ?? catalog[name] }
        return view.input(named: name, in: catalog)
    }

    /// Returns the enum with this name, and notes that the statement depends on it.
    func enumType(named name: NameSyntax) -> EnumType? {
        guard let found: Relation = relation(named: name), let type: EnumType = found.enumType else { return nil }
        note(found.id, as: bindingKey(name, found))
        recorder?.note(.type(found.id), at: name.location)
        return type
    }

    /// `public.t` is kept as `t`, unless that stands for another relation.
    private func bindingKey(_ name: NameSyntax, _ relation: Relation) -> String {
        guard let schema: String = name.qualifier, catalog.relation(name.name, in: nil)?.id != relation.id else {
            return name.text
        }
        return "\(schema).\(name.name)"
    }

    /// From now on, names stand for what they did when this view was created.
    func resolveNames(asIn view: Relation) { views = [view] }

    static func scopeColumn(_ column: ColumnSchema) -> Scope.Column {
        Scope.Column(name: column.name, type: column.type, isNullable: column.isNullable, label: TypeLabel(column))
    }

    private func leaf(_ id: RelationID, _ columns: [ColumnSchema], _ relation: Relation? = nil) -> Plan {
        var leaf = Plan.Leaf(
            id: id, name: catalog.name(of: id), node: mode == .maintained ? relation?.node : nil,
            names: columns.map(\.name),
            types: columns.map(\.type),
            isNullable: columns.map(\.isNullable), isAppendOnly: relation?.isAppendOnly ?? false,
            key: relation?.key ?? [],
            eventTimes: relation?.eventTimes ?? [])
        if let schema: TableSchema = relation?.schema {
            leaf.isPlacedByKey = !schema.primaryKey.isEmpty
            leaf.arrival = schema.arrivalColumns
            leaf.isAnswers = relation?.recorded != nil
            if leaf.isAnswers { answerReads += 1 }
        }
        leaf.mayWait = mode == .maintained && (leaf.isAnswers || catalog.waitingRelations.contains(id))
        leaf.mayFail = mode == .maintained && relation.map(catalog.state.mayFailRows) == true
        return .leaf(leaf)
    }

    func rows(of relation: Relation, at location: Int) throws(Failure) -> (plan: Plan, columns: [Scope.Column]) {
        switch relation.kind {
        case .sink, .type:
            throw Failure(
                .wrongObjectType, "\"\(relation.name)\" is a \(relation.kind.word): it has no rows to read",
                at: location)
        case .view, .function, .sequence: return try inlined(relation, at: location)
        case .materializedView, .expectation:
            scans.insert(relation.id)
            return (leaf(relation.id, relation.columns, relation), relation.columns.map(Self.scopeColumn))
        case .table(let schema), .alert(_, let schema), .recordedFunction(_, let schema):
            // A query replays the table's records up to its epoch.
            let former: Relation? =
                mode == .adHoc && relation.isUncommittedVersion && relation.inheritance?.values != nil
                ? relation.inheritance.flatMap { catalog[$0.from] } : nil
            if mode == .adHoc { scans.formUnion([relation.id, (former ?? relation).id]) }
            if views.isEmpty { directScans.formUnion([relation.id, (former ?? relation).id]) }
            try lock(relation, at: location)
            let columns = relation.columns + TableSchema.metadataColumns
            var scope = columns.map(Self.scopeColumn)
            for index in relation.columns.count..<columns.count { scope[index].isHidden = true }
            for index in relation.key {
                scope[index].isKey = true
                // The database's table has no such column.
                scope[index].isHidden = scope[index].name == "_row" && ["postgres", "mysql"].contains(schema.connector)
            }
            scope[relation.columns.count + 1].anchor = .record(oid: relation.numberedOID ?? 0)
            let rows: Plan = .selecting(leaf(relation.id, schema.sourceColumns, relation), Array(scope.indices))
            // A version that the transaction has made holds only the transaction's own rows, so the committed rows of
            // the former version are added.
            guard let former, let was: TableSchema = former.schema, let values = relation.inheritance?.values else {
                return (rows, scope)
            }
            let committed: Plan = .project(leaf(former.id, was.sourceColumns, former), Array(values[..<scope.count]))
            return (.unionAll([committed, rows]), scope)
        }
    }

    /// Binds a view's query in the place where the view is used.
    func inlined(_ relation: Relation, at location: Int) throws(Failure) -> (
        plan: Plan, columns: [Scope.Column]
    ) {
        let query: BoundQuery = try inlining(relation, at: location) { () throws(Failure) in
            guard let view: CreateViewSyntax = try StatementParser.stored(relation.statement).view else {
                throw Failure(.internalError, "the stored statement of view \"\(relation.name)\" is not valid")
            }
            var query: BoundQuery = try bind(view.query, isTop: true)
            // Earlier software versions put the columns of USING first in `t.*`, and their views keep that order.
            let places: [Int] = relation.columns.compactMap { column in
                query.columns.firstIndex { $0.name == column.name }
            }
            if view.columns.isEmpty, places.count == query.columns.count, places != Array(places.indices) {
                query = BoundQuery(plan: .selecting(query.plan, places), columns: places.map { query.columns[$0] })
            }
            return query
        }
        // An error would show a value of a row that the view hides from this client.
        let hides: Bool = catalog.state.inputs(of: relation).contains { catalog.refusal?(.read, $0) != nil }
        return (
            .shared(query.visiblePlan, isFence: hides),
            zip(relation.columns, query.columns).map {
                Scope.Column(name: $0.name, type: $1.type, isNullable: $1.isNullable, label: $1.label)
            }
        )
    }

    /// Binds the statement of a view or a function with its own names and its own time zone. A plain view or a function
    /// reads only its constants in that zone, and computes in its reader's if the reader ``passesStyleOn``.
    func inlining<Result>(_ relation: Relation, at location: Int, _ body: () throws(Failure) -> Result) throws(Failure)
        -> Result
    {
        let (hidden, outer) = (commonTables, frames)
        commonTables = []
        frames = []
        views.append(relation)
        let listener: ReferenceRecorder? = recorder.take()
        let readerPassesStyleOn: Bool = passesStyleOn
        if relation.node != nil { passesStyleOn = relation.passesStyleOn == true }
        defer {
            recorder = listener
            passesStyleOn = readerPassesStyleOn
            commonTables = hidden
            frames = outer
            views.removeLast()
        }
        guard viewDepth <= Limits.nestingMax / 5 else { throw Limits.tooDeep(at: nil) }
        do throws(Failure) {
            if let zone: String = relation.zone, relation.style.zone == nil {
                throw Failure(
                    .invalidParameterValue, "time zone \"\(zone)\" not recognized", hint: "Install this node's tzdata.")
            }
            let followsReader: Bool = readerPassesStyleOn && relation.node == nil
            let style: TextStyle = followsReader ? TextStyle.current ?? .standard : relation.style
            return try Coercion.$literalStyle.withValue(relation.style) {
                Swift.Result { () throws(Failure) in try style.apply(body) }
            }.get()
        } catch {
            var failure = error
            failure.location = location
            failure.detail = "in \(relation.kind.word) \"\(relation.name)\""
            throw failure
        }
    }

    /// The dead letters of a topic, table, view or sink.
    private func deadLetters(of name: NameSyntax) -> (id: RelationID, columns: [ColumnSchema], owner: RelationID)? {
        if let relation = catalog[name] {
            switch relation.kind {
            case .materializedView, .expectation, .sink:
                return (relation.id.deadLetters, TableSchema.rowErrorColumns, relation.id)
            case .table(let schema), .alert(_, let schema), .recordedFunction(_, let schema):
                return (.deadLetters(ofTopic: schema.topic), TableSchema.deadLetterColumns, relation.id)
            case .view, .function, .type, .sequence: return nil
            }
        }
        for relation in catalog.entries + catalog.ordered {
            if let schema: TableSchema = relation.schema, schema.topic == name.text {
                return (.deadLetters(ofTopic: name.text), TableSchema.deadLetterColumns, relation.id)
            }
        }
        return nil
    }
}

extension Catalog {
    /// The ``Relation/passesStyleOn`` of the view that is being compiled. A version that only follows a change of its
    /// inputs must compute what the old version did.
    var newViewPassesStyleOn: Bool {
        guard keepsPlugins, let old: Relation = replaced.flatMap({ self[$0] }), old.isQueryable else { return true }
        return old.passesStyleOn == true
    }
}

extension BoundQuery {
    /// The columns of a SELECT that are quoted literals without a type.
    var openColumns: Set<Int> {
        Set(columns.indices.filter { columns[$0].isOpen })
    }
}

extension Relation {
    /// What a name in its statement stood for.
    func input(named name: NameSyntax, in catalog: Catalog) -> Relation? {
        let whole: RelationID? = name.qualifier.flatMap { bindings?["\($0).\(name.name)"] }
        let id: RelationID = whole ?? bindings?[name.text] ?? RelationID(name.text)
        if dependencies.contains(id) { return catalog[id] }
        // A materialized view has no bindings if its inputs had their first names.
        return dependencies.first { !isInlined && $0.label == name.text }.flatMap { catalog[$0] }
    }
}
