internal import Dataflow

/// Carries out an ALTER TABLE that changes columns, options or the primary key. A table's rows come from records in the
/// log, which are not rewritten. So altering a table means writing a new CREATE TABLE statement and deploying it as a
/// *release*: the table's next version is built beside the running one, and then replaces it.
///
/// This type is the working copy of that CREATE statement. ``ColumnAlteration`` and ``TableAlteration`` apply their
/// steps to it one by one, and it remembers where each column came from. ``statement()`` then drafts the release, with
/// the conversions of old values, the queries that check whether the existing rows fit, and the rewritten statements of
/// dependent views. Options that affect no row, and temporary tables, are changed without a release.
struct AlteredTable {
    @dynamicMemberLookup
    private struct Column {
        var definition: ColumnDefinition
        /// The column's index in the table as it is. nil if the statement adds it.
        var origin: Int?
        var using: String?
        /// Whether the statement writes its default or its generation expression.
        var hasNewExpression: Bool = false

        subscript<Value>(dynamicMember path: WritableKeyPath<ColumnDefinition, Value>) -> Value {
            get { definition[keyPath: path] }
            set { definition[keyPath: path] = newValue }
        }

        var generation: String? { definition.expression(of: .generated) }

        mutating func replace(_ kind: ColumnDefinition.Clause.Kind, by clauses: [ColumnDefinition.Clause]) {
            definition.clauses = definition.clauses.filter { $0.kind != kind } + clauses
        }
    }

    private let table: Relation
    private let binder: StatementBinder
    private var columns: [Column] = []
    private var options: [(String, String)]
    private var constraints: [String] = []
    private var dropsKey: Bool = false
    private var dropped: Set<RelationID> = []
    private var changesRows: Bool = false
    /// Whether a record may give other values than before.
    private var changesValues: Bool = false
    private var skipped: [String] = []
    /// Options whose values name columns.
    private static let columnOptions: [String] = ["event_time", "newest_by"]

    init(_ table: Relation, _ binder: StatementBinder) throws(Failure) {
        let printer = DefinitionPrinter(table, binder.catalog)
        let syntax: CreateTableSyntax = try printer.tableSyntax()
        self.table = table
        self.binder = binder
        options = printer.options(syntax.options)
        for (index, written) in printer.columns(syntax).enumerated() {
            columns.append(Column(definition: try ColumnDefinition(parsing: written), origin: index))
        }
    }

    private func place(of name: String) throws(Failure) -> Int {
        if let place: Int = columns.firstIndex(where: { $0.name == name }) { return place }
        throw Failure(.undefinedColumn, "\(subject(name)) does not exist")
    }

    /// Parses a column of the statement. Its enums get their full names, because the new version has another search path.
    private func parse(column name: String, _ rest: String) throws(Failure) -> ColumnDefinition {
        do throws(Failure) {
            return try ColumnDefinition(
                parsing: "\(SQLText.typed(name)) \(rest)", renamingTypes: binder.catalog.qualifiedName(ofType:))
        } catch {
            throw error.withoutLocation
        }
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
            columns.append(Column(definition: try parse(column: name, definition), hasNewExpression: true))
            if columns[columns.count - 1].clauses.contains(where: { $0.kind == .primaryKey }) {
                throw .unsupported(
                    "adding a column as a primary key", at: nil, hint: "Add the column, and then the key.")
            }
        case .drop(let name, let ifExists, let cascades):
            if ifExists, !columns.contains(where: { $0.name == name }) {
                return skipped.append("\(subject(name)) does not exist, skipping")
            }
            let gone: Column = columns.remove(at: try place(of: name))
            for user in columns where user.generation.map({ RowExpression($0).columns.contains(name) }) == true {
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
                guard let text: String = column.generation else { continue }
                columns[place].replace(.generated, by: [.generating(RowExpression(text).renamingColumns([old: new]))])
            }
            options = options.map { ($0.0, $0.1 == old && namesColumn($0.0) ? new : $0.1) }
        case .type(let name, let type, let using):
            let place: Int = try place(of: name)
            let isSerial: Bool = columns[place].origin.map { table.columns[$0].identity?.kind == .serial } == true
            let serials: [String: String] = [
                "bigint": "bigserial", "int8": "bigserial", "integer": "serial", "int": "serial",
            ]
            let parsed: ColumnDefinition = try parse(column: name, isSerial ? serials[type.lowercased()] ?? type : type)
            columns[place].type = ([parsed.type] + parsed.clauses.map(\.text)).joined(separator: " ")
            columns[place].using = using
        case .clause(let name, let kind, let text):
            let place: Int = try place(of: name)
            if kind == .nullability, text == nil, columns[place].origin.map(table.key.contains) == true {
                throw Failure(.invalidTableDefinition, "column \"\(name)\" is in a primary key")
            }
            columns[place].replace(kind, by: try parse(column: name, "text \(text ?? "")").clauses)
            if text != nil, kind != .nullability { columns[place].hasNewExpression = true }
        case .constraint(let text): constraints.append(text)
        case .set(let given):
            if copiesKafka, given.contains(where: { $0.name == "start" }) { seeks = true }
            try reset(given.map(\.name))
            for option in given where !StorageParameters.has(option) { optionValues[option.name] = option.value }
            return options += given.filter { !StorageParameters.has($0) }.map { ($0.name, $0.value) }
        case .reset(let names): return try reset(names)
        }
        changesRows = true
        switch step {
        case .type, .clause(_, .defaultValue, _), .clause(_, .generated, _): changesValues = true
        default: break
        }
    }

    /// Takes the primary key away, gives the table one, or does both. `clause` is the new key as in CREATE TABLE.
    mutating func changeKey(dropping: Bool, adding clause: String?) throws(Failure) {
        dropsKey = dropping
        // As in PostgreSQL, the columns of the former key stay NOT NULL.
        for index in table.key where dropping && !table.columns[index].isNullable {
            let notNull: ColumnDefinition = try parse(column: columns[index].name, "text NOT NULL")
            columns[index].replace(.nullability, by: notNull.clauses)
        }
        if let clause { constraints.append(clause) }
        changesRows = true
        changesValues = true
    }

    /// The options that the statement sets, and with nil those that it resets.
    private var optionValues: [String: String?] = [:]

    /// Whether the statement sets the option `start` of a Kafka source, which makes the source continue from that
    /// position.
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
        for name in names { optionValues[name] = .some(nil) }
        if !InPlaceOptions(of: table, in: binder.catalog, binder.connectors).names.isSuperset(of: names) {
            changesRows = true
        }
    }

    /// Returns the statement for the case that it only changes options which touch no row.
    private func changeInPlace() throws(Failure) -> BoundStatement {
        let inPlace = InPlaceOptions(of: table, in: binder.catalog, binder.connectors)
        let values: [OptionValue] = optionValues.sorted { $0.key < $1.key }.map { ($0.key, $0.value) }
        var operations: [CatalogOperation]
        do throws(SQLError) { operations = try inPlace.operations(setting: values) } catch {
            throw Failure(error.code, error.message, hint: error.hint)
        }
        if !InPlaceOptions.timeOptions.isDisjoint(with: optionValues.keys) {
            guard !seeks else { throw Self.startAmongChanges }
            // A release makes the table's writers wait, so that each of their records is judged by one rule.
            var draft: ReleaseDraft = ReleaseDraft(source: "ALTER TABLE \(table.name)", tag: "ALTER TABLE")
            draft.statements = [inPlace.statement(setting: values)]
            return .action(draft)
        }
        if seeks {
            var orders: SinkOrders = table.orders ?? SinkOrders()
            orders.resetAt = SinkOrders.withThisChange
            operations.append(.order(table.id, orders))
        }
        return .change(operations, tag: "ALTER TABLE")
    }

    private static var startAmongChanges: Failure {
        .unsupported(
            "option \"start\" among these changes", at: nil, hint: "Set it afterwards, in a statement of its own.")
    }

    private mutating func drop(_ origin: Int, _ cascades: Bool) throws(Failure) {
        let name: String = table.columns[origin].name
        guard !table.key.contains(origin) else {
            throw .unsupported("dropping a column of the primary key", at: nil, hint: "Drop the key first.")
        }
        let users: [RelationID] = binder.catalog.definitions(reading: table).filter {
            $0.uses(column: origin, of: table, in: binder.catalog)
        }.map(\.id)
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

    /// The present names of the old columns that are left.
    private var names: [String: String] {
        Dictionary(columns.compactMap { column in column.origin.map { (table.columns[$0].name, column.name) } }) { $1 }
    }

    private var create: String {
        var renamed: Relation = table
        let names: [String: String] = names
        for (place, column) in table.columns.enumerated() { renamed.columns[place].name = names[column.name] ?? "" }
        let droppedNames: [String] = table.columns.map(\.name).filter { names[$0] == nil }
        var lines: [String] = columns.map(\.definition.text)
        for var constraint in table.allConstraints where !dropsKey || constraint.kind != .primaryKey {
            let check: RowExpression? = constraint.check.map { RowExpression($0) }
            let read = Set(constraint.columns.map { table.columns[$0].name }).union(check?.columns ?? [])
            guard read.isDisjoint(with: droppedNames) else { continue }
            constraint.check = check?.renamingColumns(names)
            lines.append(
                "CONSTRAINT \(constraint.typedName) " + constraint.definition(of: renamed, in: binder.catalog)
            )
        }
        return "CREATE TABLE \(SQLText.typed(table)) (\n    \((lines + constraints).joined(separator: ",\n    "))\n)"
            + DefinitionPrinter.with(options)
    }

    func statement() throws(Failure) -> BoundStatement {
        if !changesRows, !skipped.isEmpty { return .nothing(notice: skipped.joined(separator: "; ")) }
        guard changesRows || table.isTemporary else { return try changeInPlace() }
        let (text, style): (String, TextStyle) = try createWithSettings()
        if table.isTemporary {
            let values: [String?] = columns.map { $0.generation == nil ? source(of: $0) : nil }
            return try binder.replace(temporary: table, by: text, under: style, values: values)
        }
        let (version, new): (Relation, TableSchema) = try style.apply { () throws(Failure) in try compile(text) }
        if seeks { throw Self.startAmongChanges }
        var draft: ReleaseDraft = ReleaseDraft(source: "ALTER TABLE \(table.name)", tag: "ALTER TABLE")
        var changes: ColumnChanges = ColumnChanges(origins: columns.map(\.origin))
        for (place, column) in new.columns.enumerated() {
            changes.values[place] = try convert(place, to: column, under: style, checks: &draft.checks)
        }
        draft.checks += try checks(ofConstraintsIn: version)
        let id: RelationID = table.id
        draft.prepare = { [changes] old, catalog in if old?.id == id { catalog.columnChanges = changes } }
        draft.statements = [ReleaseDraft.Statement(text, replaces: id)]
        draft.statements[0].style = style
        let change = RelationChange(old: table, columns: columns.map { .init(name: $0.name, oldIndex: $0.origin) })
        draft.statements += try binder.catalog.statements(following: change, besides: dropped)
        if columns.contains(where: { $0.using != nil }) { draft.rebuilt = [id] }
        draft.dropped = dropped
        draft.notes += skipped + [binder.catalog.notice(ofCascadeTo: dropped)].compactMap(\.self)
        if changesValues { draft.rereads = [id] }
        if !draft.checks.isEmpty { draft.notes += noticesOfOldVersions }
        return .action(draft)
    }

    /// The notice for a table whose old rows a view joins, because the checks see only the present rows.
    private var noticesOfOldVersions: [String] {
        guard binder.catalog.state.nodes.contains(where: { $0.kind == .records(table: table.id) }) else { return [] }
        return [
            "a view joins old versions of \"\(table.name)\". If one does not fit the new columns, it goes to \"\(table.name).dead\", and the view no longer finds it"
        ]
    }

    /// SQL for a column's value in an old row. nil for a new column.
    private func source(of column: Column) -> String? {
        if let text: String = column.generation {
            let oldNames = Dictionary(names.map { ($1, $0) }) { first, _ in first }
            return "(\(RowExpression(text).renamingColumns(oldNames)))"
        }
        return column.origin.map { origin in column.using.map { "(\($0))" } ?? SQLText.typed(table.columns[origin].name)
        }
    }

    /// Returns the queries that check the existing rows against new constraints, and against constraints whose columns
    /// get other values.
    private func checks(ofConstraintsIn version: Relation) throws(Failure) -> [ReleaseDraft.Check] {
        var (version, changed, list): (Relation, Set<Int>, [String]) = (version, [], [])
        for (place, (column, new)) in zip(columns, version.columns).enumerated() {
            var value: String = source(of: column) ?? column.definition.expression(of: .defaultValue) ?? "NULL"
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

    /// Returns the new CREATE statement, and the time zone and date style under which it is read. The table's existing
    /// expressions must keep their meaning, and those that ALTER TABLE adds must mean what they mean in the session.
    private func createWithSettings() throws(Failure) -> (text: String, style: TextStyle) {
        let stored: TextStyle = table.definitionStyle(in: binder.catalog)
        let session: TextStyle = TextStyle.current ?? .standard
        let text: String = create
        guard stored != session, let written = DefinitionSyntax(text), let syntax: CreateTableSyntax = written.table,
            syntax.columns.count == columns.count
        else { return (text, stored) }
        let expressions = TableExpressions(syntax, binder.catalog)
        let knownConstraints = Set(table.allConstraints.map { DerivedName.fitting($0.name) })
        func ownStyle(_ owner: TableExpressions.Owner) -> TextStyle? {
            switch owner {
            // The text of a stored check means the same under all settings, or else it is always read in UTC.
            case .check(let name): return knownConstraints.contains(name) ? nil : session
            case .column(let index):
                guard let origin: Int = columns[index].origin, !columns[index].hasNewExpression else { return session }
                // A default is converted to a new type as the column's values are.
                let keepsType: Bool = table.columns[origin].type == expressions.columns[index].type
                return keepsType || columns[index].generation != nil ? stored : session
            }
        }
        if let found = try expressions.reconciling(written, [stored, session], binder.catalog, ownStyle: ownStyle) {
            return found
        }
        let zone: String = stored.zone?.name ?? "UTC"
        let order: String = stored.readsDayFirst ? "DMY" : "MDY"
        throw Failure(
            .objectNotInPrerequisiteState,
            "the defaults and generated columns of table \"\(table.localName)\" compute in time zone \(zone) and read dates in the order \(order), and the new expression would depend on this session's other settings",
            hint:
                "Run SET TimeZone = \(SQLText.literal(zone)) and SET DateStyle = 'ISO, \(order)' first. Use AT TIME ZONE for another zone, and to_date for another order."
        )
    }

    private func compile(_ text: String) throws(Failure) -> (Relation, TableSchema) {
        var catalog: Catalog = binder.catalog
        catalog.replaced = table.id
        do throws(Failure) {
            guard case .createTable(var syntax) = try StatementParser.stored(text) else {
                throw Failure(.syntaxError, "the text is not a column definition")
            }
            syntax.name = NameSyntax(table)
            catalog.searchPath = [Namespace.standard] + catalog.searchPath
            let made: Relation = try TableBinder.bind(syntax, text, catalog: catalog, binder.connectors).0.relation
            guard let schema: TableSchema = made.schema, schema.columns.count == columns.count else {
                throw Failure(.syntaxError, "the text is not a column definition")
            }
            return (made, schema)
        } catch {
            throw error.withoutLocation
        }
    }

    /// Returns the expression that converts a column's value in an existing row. Returns nil if no conversion is needed
    /// beyond the plain cast that the new version applies itself under `style`. Adds to `checks` the queries that find
    /// rows which do not fit.
    private func convert(
        _ place: Int, to new: ColumnSchema, under style: TextStyle, checks: inout [ReleaseDraft.Check]
    ) throws(Failure) -> Expression? {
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
        guard columns[place].using != nil || old.type != new.type || old.valueModifier != new.valueModifier else {
            return nil
        }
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
        func plainCast() throws(Failure) -> Expression? {
            try Coercion.coerce(
                Bound(expression: .column(origin, type: old.type), location: 0), to: new.type, .explicit, modifier: nil)
        }
        let plain: Expression? = try plainCast()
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
        // As in PostgreSQL, the values are converted in the session's time zone.
        let castOfVersion: Expression? = try style.apply { () throws(Failure) in try plainCast() }
        return columns[place].using == nil && castOfVersion == plain ? nil : value
    }
}

extension Failure {
    /// The same error without a position, for errors in generated SQL that the user has never seen.
    var withoutLocation: Failure {
        var failure: Failure = self
        failure.location = nil
        return failure
    }
}
