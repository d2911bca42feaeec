internal import Dataflow

/// The definition of a table while ALTER TABLE changes it.
struct AlteredTable {
    private struct Column {
        var name: String
        var type: String
        /// Such as `NOT NULL`, each with its first word.
        var clauses: [(word: String, text: String)] = []
        var origin: Int?
        var using: String?

        init(_ name: String, definition: String, origin: Int?) {
            let text: [UInt8] = Array(definition.utf8)
            let tokens: [Token] = Lexer.tokens(text)
            var (starts, depth): ([Int], Int) = ([], 0)
            for (place, token) in tokens.enumerated() {
                depth += token.isSymbol("(") ? 1 : token.isSymbol(")") ? -1 : 0
                guard depth == 0, Self.openers.contains(where: { token.isWord($0, in: text) }), place > 0,
                    !Self.joiners.contains(where: { tokens[place - 1].isWord($0, in: text) })
                else { continue }
                starts.append(place)
            }
            (self.name, self.origin) = (name, origin)
            type = SQLText.text(of: tokens[..<(starts.first ?? tokens.count)], in: text)
            for (start, end) in zip(starts, starts.dropFirst() + [tokens.count]) {
                let word: String = String(decoding: text[tokens[start].range], as: UTF8.self).lowercased()
                clauses.append((word == "null" ? "not" : word, SQLText.text(of: tokens[start..<end], in: text)))
            }
        }

        private static let openers: [String] = [
            "not", "null", "default", "generated", "constraint", "primary", "unique", "check", "references", "collate",
        ]
        private static let joiners: [String] = ["not", "default", "by", "set", "is", "then", "else"]

        /// The expression of a generated column, in brackets.
        var generation: String? {
            guard let text: [UInt8] = clauses.first(where: { $0.word == "generated" }).map({ Array($0.text.utf8) }),
                case let tokens:ArraySlice<Token> = Lexer.tokens(text).dropFirst(3), tokens.first?.isSymbol("(") == true
            else { return nil }
            return "(\(SQLText.text(of: tokens.bracketed, in: text)))"
        }

        mutating func generate(_ expression: String) {
            clauses.removeAll { $0.word == "generated" }
            clauses.append(("generated", "GENERATED ALWAYS AS \(expression) STORED"))
        }

        var text: String { ([SQLText.typed(name), type] + clauses.map(\.text)).joined(separator: " ") }
    }

    private let table: Relation
    private let binder: StatementBinder
    private var columns: [Column] = []
    private var options: [(String, String)]
    private var constraints: [String] = []
    private var dropped: Set<RelationID> = []
    private var changesRows: Bool = false
    /// Whether a record may give other values than before.
    private var changesValues: Bool = false
    /// Whether the statement writes a default or a generated column.
    private var addsExpression: Bool = false
    private var skipped: [String] = []
    /// Options whose values name columns.
    private static let columnOptions: [String] = ["event_time", "newest_by"]
    /// The first words of a column's clauses that have an expression.
    private static let expressionWords: [String] = ["default", "generated"]

    init(_ table: Relation, _ binder: StatementBinder) throws(Failure) {
        let definition: Definition = Definition(table, binder.catalog)
        let syntax: CreateTableSyntax = try definition.tableSyntax()
        (self.table, self.binder, options) = (table, binder, definition.options(syntax.options, topic: nil))
        for (place, (column, written)) in zip(table.columns, definition.columns(syntax)).enumerated() {
            let text: [UInt8] = Array(written.utf8)
            let rest: String = SQLText.text(of: Lexer.tokens(text).dropFirst(), in: text)
            columns.append(Column(column.name, definition: rest, origin: place))
        }
    }

    private func place(of name: String) throws(Failure) -> Int {
        if let place: Int = columns.firstIndex(where: { $0.name == name }) { return place }
        throw Failure(.undefinedColumn, "\(subject(name)) does not exist")
    }

    /// For a text that begins with a type. The new version is compiled with another search path.
    private func qualified(_ text: String) -> String {
        String(binder.catalog.withQualifiedTypes("::" + text).unicodeScalars.dropFirst(2))
    }

    private func subject(_ name: String) -> String { "column \"\(name)\" of relation \"\(table.localName)\"" }

    private func namesColumn(_ option: String) -> Bool {
        Self.columnOptions.contains(option) || option.hasSuffix("_column")
    }

    mutating func apply(_ step: ColumnAlteration.Step) throws(Failure) {
        switch step {
        case .add(let name, let definition, let ifNotExists):
            guard !columns.contains(where: { $0.name == name }) else {
                guard ifNotExists else { throw Failure(.duplicateColumn, "\(subject(name)) already exists") }
                return skipped.append("\(subject(name)) already exists, skipping")
            }
            columns.append(Column(name, definition: qualified(definition), origin: nil))
            if columns[columns.count - 1].clauses.contains(where: { Self.expressionWords.contains($0.word) }) {
                addsExpression = true
            }
            if columns[columns.count - 1].clauses.contains(where: { $0.word == "primary" }) {
                throw .unsupported(
                    "adding a column as a primary key", at: nil, hint: "Add the column, and then the key.")
            }
        case .drop(let name, let ifExists, let cascades):
            if ifExists, !columns.contains(where: { $0.name == name }) {
                return skipped.append("\(subject(name)) does not exist, skipping")
            }
            let gone: Column = columns.remove(at: try place(of: name))
            for user in columns where user.generation.map(ReadingView.identifiers)?.contains(name) == true {
                guard cascades else { throw dependedOn(name, by: ["column \(user.name)"]) }
                skipped.append("drop cascades to column \(user.name) of table \(table.localName)")
                try apply(.drop(user.name, ifExists: false, cascades: true))
            }
            if let origin: Int = gone.origin { try drop(origin, cascades) }
        case .rename(let old, let new):
            let place: Int = try place(of: old)
            guard !columns.contains(where: { $0.name == new }) else {
                throw Failure(.duplicateColumn, "\(subject(new)) already exists")
            }
            columns[place].name = new
            for (place, column) in columns.enumerated() {
                if let text: String = column.generation {
                    columns[place].generate(ReadingView.renaming(text, [old: new]))
                }
            }
            options = options.map { ($0.0, $0.1 == old && namesColumn($0.0) ? new : $0.1) }
        case .type(let name, let type, let using):
            let place: Int = try place(of: name)
            let isSerial: Bool = columns[place].origin.map { table.columns[$0].identity?.kind == .serial } == true
            let serials: [String: String] = [
                "bigint": "bigserial", "int8": "bigserial", "integer": "serial", "int": "serial",
            ]
            (columns[place].type, columns[place].using) = (
                isSerial ? serials[type.lowercased()] ?? type : qualified(type), using
            )
        case .clause(let name, let word, let text):
            let place: Int = try place(of: name)
            if word == "not", text == nil, columns[place].origin.map(table.key.contains) == true {
                throw Failure(.invalidTableDefinition, "column \"\(name)\" is in a primary key")
            }
            columns[place].clauses.removeAll { $0.word == word }
            if let text { columns[place].clauses.append((word, binder.catalog.withQualifiedTypes(text))) }
            if text != nil, Self.expressionWords.contains(word) { addsExpression = true }
        case .constraint(let text): constraints.append(text)
        case .set(let given):
            if copiesKafka, given.contains(where: { $0.name == "start" }) { seeks = true }
            try reset(given.map(\.name))
            return options += given.filter { !StorageParameters.has($0) }.map { ($0.name, $0.value) }
        case .reset(let names): return try reset(names)
        }
        changesRows = true
        switch step {
        case .type, .drop, .clause(_, "default", _), .clause(_, "generated", _): changesValues = true
        default: break
        }
    }

    /// Whether the source goes on at its option `start`.
    private var seeks: Bool = false

    private var copiesKafka: Bool {
        table.schema?.connector == "kafka" && table.schema?.options["storage"] != "virtual"
    }

    private mutating func reset(_ names: [String]) throws(Failure) {
        if let fixed: String = names.first(where: ["topic", "connector", "storage", "partitions"].contains) {
            throw Failure(
                .invalidParameterValue, "option \"\(fixed)\" cannot be changed", hint: "Create another table.")
        }
        if table.schema?.connector == "kafka", !copiesKafka,
            let fixed: String = names.first(where: ["start", "group_id", "brokers"].contains)
        {
            throw Failure(
                .invalidParameterValue, "option \"\(fixed)\" of an external table cannot be changed",
                hint: "Create the source anew.")
        }
        options.removeAll { names.contains($0.0) }
        let harmless: [String] = ["retention", "idle_timeout"] + (copiesKafka ? ["start", "on_gap", "group_id"] : [])
        if names.contains(where: { !harmless.contains($0) && !$0.hasPrefix("archive") }) {
            changesRows = true
        }
    }

    private mutating func drop(_ origin: Int, _ cascades: Bool) throws(Failure) {
        let name: String = table.columns[origin].name
        guard !table.key.contains(origin) else {
            throw .unsupported("dropping a column of the primary key", at: nil, hint: "Create another table.")
        }
        let users: [RelationID] = readers.filter { $0.uses(name) }.map(\.view.id)
        guard users.isEmpty || cascades else { throw dependedOn(name, by: binder.catalog.names(of: users)) }
        dropped.formUnion(DropBinder.withDependents(users, binder.catalog))
    }

    private func dependedOn(_ column: String, by users: [String]) -> Failure {
        Failure(
            .dependentObjectsStillExist,
            "cannot drop column \(column) of table \(table.localName) because other objects depend on it",
            hint: "Use DROP ... CASCADE to drop the dependent objects too.",
            detail: "These depend on it: \(users.joined(separator: ", ")).")
    }

    private var readers: [ReadingView] {
        binder.catalog.entries.filter { reader in
            reader.kind != .sink && reader.dependencies.contains(table.id)
                || reader.alert.map(binder.catalog.inputs)?.contains(table.id) == true
        }.filter { $0.function == nil && !$0.isTemporary }.map { ReadingView($0, of: table, binder.catalog) }
    }

    /// The present names of the old columns that are left.
    private var names: [String: String] {
        Dictionary(columns.compactMap { column in column.origin.map { (table.columns[$0].name, column.name) } }) { $1 }
    }

    private var create: String {
        var renamed: Relation = table
        let names: [String: String] = names
        for (place, column) in table.columns.enumerated() { renamed.columns[place].name = names[column.name] ?? "" }
        var lines: [String] = columns.map(\.text)
        for var constraint in table.allConstraints {
            let named: [String] = constraint.check.map(ReadingView.identifiers) ?? []
            let read: [String] =
                table.columns.map(\.name).filter(named.contains) + constraint.columns.map { table.columns[$0].name }
            guard read.allSatisfy({ names[$0] != nil }) else { continue }
            constraint.check = constraint.check.map { ReadingView.renaming($0, names) }
            lines.append(
                "CONSTRAINT \(constraint.typedName) " + constraint.definition(of: renamed, in: binder.catalog)
            )
        }
        return "CREATE TABLE \(SQLText.typed(table)) (\n    \((lines + constraints).joined(separator: ",\n    "))\n)"
            + Definition.with(options)
    }

    func statement() throws(Failure) -> BoundStatement {
        let text: String = create
        if !changesRows, !skipped.isEmpty { return .nothing(notice: skipped.joined(separator: "; ")) }
        if table.isTemporary { return try binder.replace(temporary: table, by: text, values: columns.map(source)) }
        let readsDayFirst: Bool = try newVersionReadsDayFirst()
        let (version, new): (Relation, TableSchema) = try compile(text, readsDayFirst: readsDayFirst)
        guard changesRows else {
            let keeps: [CatalogOperation] =
                (new.retention == nil) == (table.schema?.retention == nil)
                ? [] : [.setDeadLetters(table.id, areDropped: new.retention != nil)]
            var orders: SinkOrders = table.orders ?? SinkOrders()
            orders.resetAt = SinkOrders.withThisChange
            let seek: [CatalogOperation] = seeks ? [.order(table.id, orders)] : []
            return .change([.setOptions(table.id, new.options, statement: text)] + keeps + seek, tag: "ALTER TABLE")
        }
        if seeks {
            throw .unsupported(
                "option \"start\" among these changes", at: nil, hint: "Set it afterwards, in a statement of its own.")
        }
        var draft: ReleaseDraft = ReleaseDraft(source: "ALTER TABLE \(table.name)", tag: "ALTER TABLE")
        var changes: ColumnChanges = ColumnChanges(origins: columns.map(\.origin))
        for (place, column) in new.columns.enumerated() {
            changes.values[place] = try convert(place, to: column, checks: &draft.checks)
        }
        draft.checks += try checks(ofConstraintsIn: version)
        let (id, fixed, names): (RelationID, ColumnChanges, [String: String]) = (table.id, changes, names)
        draft.prepare = { old, catalog in if old?.id == id { catalog.columnChanges = fixed } }
        draft.statements = [ReleaseDraft.Statement(text, replaces: id)]
        draft.statements[0].style = TextStyle(zone: table.style.zone, readsDayFirst: readsDayFirst)
        for reader in readers where !dropped.contains(reader.view.id) {
            guard let own: String = reader.statement(names, adding: columns.filter { $0.origin == nil }.map(\.name))
            else { continue }
            var statement = ReleaseDraft.Statement(own, replaces: reader.view.id)
            statement.follows = true
            draft.statements.append(statement)
        }
        if columns.contains(where: { $0.using != nil }) { draft.rebuilt = [id] }
        draft.dropped = dropped
        draft.notes += skipped + [binder.catalog.notice(ofCascadeTo: dropped)].compactMap(\.self)
        if changesValues { draft.rereads = [id] }
        if !draft.checks.isEmpty { draft.notes += noticesOfOldVersions }
        return .action(draft)
    }

    /// The checks see only today's rows.
    private var noticesOfOldVersions: [String] {
        guard binder.catalog.state.nodes.contains(where: { $0.kind == .records(table: table.id) }) else { return [] }
        return [
            "a view joins old versions of \"\(table.name)\". If one does not fit the new columns, it goes to \"\(table.name).dead\", and the view no longer finds it"
        ]
    }

    /// SQL for a column's value in an old row. nil for a new column.
    private func source(of column: Column) -> String? {
        if let text: String = column.generation {
            return ReadingView.renaming(text, Dictionary(names.map { ($1, $0) }) { first, _ in first })
        }
        return column.origin.map { origin in column.using.map { "(\($0))" } ?? SQLText.typed(table.columns[origin].name)
        }
    }

    /// The rows must fit new constraints, and those whose columns get other values.
    private func checks(ofConstraintsIn version: Relation) throws(Failure) -> [ReleaseDraft.Check] {
        var (version, changed, list): (Relation, Set<Int>, [String]) = (version, [], [])
        for (place, (column, new)) in zip(columns, version.columns).enumerated() {
            let standard: Substring? = column.clauses.first { $0.word == "default" }?.text.dropFirst("DEFAULT".count)
            var value: String = source(of: column) ?? standard.map { String($0) } ?? "NULL"
            if column.using != nil || column.generation != nil
                || column.origin.map({ table.columns[$0].declaredType }) != new.declaredType
            {
                changed.insert(place)
                value = "CAST(\(value) AS \(new.declaredType))"
            }
            list.append("\(value) AS \(SQLText.typed(new.name))")
        }
        version.indexes = table.indexes?.compactMap { $0.moved(from: table, to: version) }
        let known: [String] = table.allConstraints.map(\.name)
        let constraints: [Constraint] = version.allConstraints.filter {
            !known.contains($0.name) || !changed.isDisjoint(with: $0.columns)
        }
        let keys: [TableKey] = version.uniqueKeys.filter { !changed.isDisjoint(with: $0.columns) }
        // The check runs with the session's settings, because the conversions of the values need these.
        let rules: [(name: String, texts: [String])] =
            constraints.map { ($0.name, [$0.check].compactMap(\.self)) } + keys.map { ($0.name, $0.expressionTexts) }
        for rule in rules where try version.dependsOnSession(rule.texts) {
            throw Failure(
                .featureNotSupported,
                "the new values cannot be checked against \"\(rule.name)\", which would mean something else with this session's time zone or date style",
                hint: "First run SET TimeZone = 'UTC' and SET DateStyle = 'ISO, MDY'.")
        }
        let rows: String = "(SELECT \(list.joined(separator: ", ")) FROM \(SQLText.qualified(table)))"
        return Set(constraints.map(\.name) + keys.map(\.name)).sorted().compactMap {
            version.check(of: $0, binder.catalog, rows: rows)
        }
    }

    /// The order of day and month for the new definition, which is read as one text. What the table has must keep its
    /// meaning, and what the statement adds must have that of the session.
    private func newVersionReadsDayFirst() throws(Failure) -> Bool {
        let stored: Bool = table.style.readsDayFirst
        let session: Bool = TextStyle.current?.readsDayFirst == true
        guard stored != session, addsExpression else { return stored }
        let old = try AlteredTable(table, binder)
        let kept: [ColumnSchema] = try old.compile(old.create, readsDayFirst: stored).1.columns
        // A literal such as '25/04/2026' is a date in only one order.
        let other = Result { () throws(Failure) in try old.compile(old.create, readsDayFirst: session).1.columns }
        if case .success(kept) = other { return session }
        let order: String = stored ? "DMY" : "MDY"
        throw Failure(
            .objectNotInPrerequisiteState,
            "table \"\(table.localName)\" reads dates in the order \(order), and this session in the other order",
            hint: "Run SET DateStyle = 'ISO, \(order)' first. Use to_date for a text in the other order.")
    }

    private func compile(_ text: String, readsDayFirst: Bool) throws(Failure) -> (Relation, TableSchema) {
        let style = TextStyle(zone: TextStyle.current?.zone, readsDayFirst: readsDayFirst)
        return try style.apply { () throws(Failure) in try compile(text) }
    }

    private func compile(_ text: String) throws(Failure) -> (Relation, TableSchema) {
        var catalog: Catalog = binder.catalog
        catalog.replaced = table.id
        do throws(Failure) {
            guard case .createTable(var syntax) = try StatementParser.stored(text) else {
                throw Failure(.syntaxError, "that is no definition of a column")
            }
            syntax.name = NameSyntax(table)
            catalog.searchPath = [Namespace.standard] + catalog.searchPath
            let made: Relation = try TableBinder.bind(syntax, text, catalog: catalog, binder.connectors).0.relation
            guard let schema: TableSchema = made.schema, schema.columns.count == columns.count else {
                throw Failure(.syntaxError, "that is no definition of a column")
            }
            return (made, schema)
        } catch {
            // Nobody has typed this text.
            var failure: Failure = error
            failure.location = nil
            throw failure
        }
    }

    /// The value of `USING`. Adds the queries that find rows which do not fit.
    private func convert(_ place: Int, to new: ColumnSchema, checks: inout [ReleaseDraft.Check]) throws(Failure)
        -> Expression?
    {
        let (from, nulls): (String, String) = (
            "FROM \(SQLText.qualified(table))", "\(subject(new.name)) contains null values"
        )
        if let value: Expression = new.generated, let text: String = source(of: columns[place]) {
            guard columns[place].using == nil else {
                throw Failure(.invalidTableDefinition, "cannot specify USING when altering type of generated column")
            }
            // A column that this statement adds has no old values.
            guard value.columns.allSatisfy({ columns[$0].origin != nil }) else { return nil }
            let cast: String = "CAST(\(text) AS \(new.declaredType))"
            checks.append(
                .init(
                    "SELECT 1 \(from) HAVING count(\(cast)) \(new.isNullable ? "< 0" : "< count(*)")",
                    .notNullViolation, nulls))
            return nil
        }
        guard let origin: Int = columns[place].origin else {
            if new.identity != nil || new.drawnDefault != nil {
                let reason: String =
                    "the rows that are there cannot get a number or a random value for \(subject(new.name))"
                checks.append(.init("SELECT 1 \(from) LIMIT 1", .featureNotSupported, reason))
            } else if !new.isNullable, new.defaultValue == nil {
                checks.append(.init("SELECT 1 \(from) LIMIT 1", .notNullViolation, nulls))
            }
            return nil
        }
        let old: ColumnSchema = table.columns[origin]
        let source: String = columns[place].using.map { "(\($0)\n)" } ?? SQLText.typed(old.name)
        if old.isNullable || columns[place].using != nil, !new.isNullable {
            checks.append(.init("SELECT 1 \(from) WHERE \(source) IS NULL LIMIT 1", .notNullViolation, nulls))
        }
        guard columns[place].using != nil || old.type != new.type || old.modifier != new.modifier else { return nil }
        guard case .query(let query) = try StatementParser.stored("SELECT \(source)"),
            case .select(let select) = query.body,
            let item = select.items.first
        else { throw Failure(.syntaxError, "USING needs an expression") }
        let scope: Scope = Scope(columns: table.scopeColumns(as: table.localName))
        let transform: ExpressionBinder = ExpressionBinder(scope: scope, clause: "transform expressions")
        transform.assignedType = new.modifier
        let bound = try transform.bind(item.expression, for: new.type)
        guard let assigned: Expression = try Coercion.coerce(bound, to: new.type, .assignment, modifier: new.modifier)
        else {
            throw Failure(
                .datatypeMismatch, "column \"\(new.name)\" cannot be cast automatically to type \(new.declaredType)",
                hint: "You might need to specify \"USING \(SQLText.typed(old.name))::\(new.declaredType)\".")
        }
        let value: Expression = Coercion.applying(new.modifier, to: assigned, isExplicit: false)
        let integers: [DataType] = [.smallint, .integer, .bigint]
        let plain: Expression? = try Coercion.coerce(
            Bound(expression: .column(origin, type: old.type), location: 0), to: new.type, .explicit, modifier: nil)
        let keepsKey: Bool =
            old.type == new.type
            && (columns[place].using == nil
                || new.modifier?.enumType != nil
                    && assigned == plain.map { Coercion.applying(new.modifier, to: $0, isExplicit: false) })
            || value == plain && integers.contains(old.type) && (integers + [.text]).contains(new.type)
        guard keepsKey || !table.key.contains(origin), !value.isVolatile else {
            throw .unsupported(
                "this conversion of column \"\(new.name)\"", at: nil, hint: "Copy the rows to another table.")
        }
        // The query fails as the conversion would.
        let cast: String = "CAST(\(source) AS \(new.declaredType))"
        checks.append(.init("SELECT 1 \(from) HAVING count(\(cast)) < 0", .internalError, ""))
        if case .length(let most)? = new.modifier, new.type.element == nil {
            let test: String = "length(rtrim(CAST(\(source) AS text))) > \(most)"
            checks.append(
                .init(
                    "SELECT 1 \(from) WHERE \(test) LIMIT 1", .stringDataRightTruncation,
                    "value too long for type \(new.declaredType)"))
        }
        return columns[place].using == nil ? nil : value
    }
}
