internal import Dataflow

/// Compiles CREATE TABLE and CREATE SOURCE. It checks the options, the columns, the primary key and the *event time*
/// (the column that says when a record happened), and chooses the *topic*, the part of Dataprism's log that holds the
/// table's records. The result is a ``Deployment``: the table's catalog entry, and the operators that read its records.
///
/// The statement may also redefine an existing table (`catalog.replaced`). The result is then a new *version* of that
/// table, which usually keeps the topic, and ``TableVersion`` works out how it reads the old records.
enum TableBinder {
    static func bind(
        _ create: CreateTableSyntax, _ statement: String, catalog: Catalog, _ connectors: [ConnectorDescription]
    ) throws(Failure) -> (Deployment, Lowering) {
        let name = create.name.text
        let options = try TableOptions(
            try catalog.connected(create.options.filter { !StorageParameters.has($0) }, connectors),
            table: create.name.name, connectors)
        let types: QueryBinder = QueryBinder(catalog: catalog, mode: .maintained)
        var columns = try self.columns(create, types)
        try generate(&columns, of: create)
        if let fixed = options.source.columns?(options.options) { columns = try check(columns, fixed, create) }
        guard !columns.isEmpty else {
            throw Failure(.invalidTableDefinition, "table \"\(name)\" has no columns", at: create.name.location)
        }
        let primaryKey = try self.primaryKey(create, &columns)
        let old: Relation? = catalog.replaced.flatMap { catalog[$0] }
        // Tables were once created without a lateness, and their later versions keep its former default.
        let needsLateness: Bool = old?.schema?.eventTime?.lateness != 0 && !catalog.mayLackStoredTables
        let time = try eventTime(options, columns, needsLateness: needsLateness)
        let allowsNullTimes: Bool = time.map { columns[$0.column].isNullable } == true
        // Records without an event time are refused, so only tombstones lack it.
        if let time, primaryKey.isEmpty { columns[time.column].isNullable = false }
        let topic: String =
            create.formerTopic.flatMap { catalog.relations(with: .topic($0)).isEmpty ? $0 : nil }
            ?? TopicName.of(create.name, options, columns, after: old?.schema, catalog)
        var schema = TableSchema(
            name: name, topic: topic, columns: columns, primaryKey: primaryKey, eventTime: time,
            format: options.logForm, connector: options.connector,
            options: options.options, rules: rules(ofTopic: topic, catalog) ?? ReadingRules.newest)
        schema.id = catalog.newID(for: name)
        TopicName.keepApart(&schema, after: old?.schema, catalog)
        if create.hasNullKeys { schema.hasNullKeys = true }
        try checkNewOptions(schema, create, catalog)
        try checkGenerated(schema, options.source, at: create.name.location)
        do throws(OptionProblem) {
            try options.check(schema)
        } catch {
            throw OptionCheck.failure(error, Dictionary(create.options.map { ($0.name, $0) }) { first, _ in first })
        }
        let notice: String? = options.source.notice?(schema)
        try PlainPasswords.check(schema.options, connector: schema.connector, after: old?.schema?.options, catalog)
        schema.options = CertificateDefault.completing(
            catalog.withoutConnection(schema.options), connector: schema.connector, after: old?.schema?.options)
        FoundOptions.inherit(by: &schema, catalog)
        try checkTopic(schema, options.source, catalog, create)
        if !primaryKey.isEmpty, options.source.isPushed, options.options["partitions"] != "1" {
            schema.hasPlaces = true
        }
        schema.expectMarks(of: options.source, after: old?.schema, catalog)
        if create.name.qualifier == Temporary.schema { try schema.makeTemporary(create, catalog) }
        var version: TableVersion?
        if let old, let was: TableSchema = old.schema, was.topic == topic {
            guard was.format == schema.format else {
                throw .unsupported(
                    "changing how the log holds the records of \"\(name)\"", at: create.name.location,
                    hint: "Give the new version another topic.")
            }
            version = try TableVersion(
                schema, newestBy: try newestBy(schema, create), isCopied: options.source.copiesTables, after: old, was,
                catalog)
            schema.lineage = try version?.lineage()
            if !catalog.hasFormerNodes { schema.takeTimeRules(from: was) }
            // Earlier rows stay, even if they have no value in the column that is now the event time.
            if let time, allowsNullTimes, schema.hasRecordsOfOtherTimes, !schema.columns[time.column].isNullable {
                schema.columns[time.column].isNullable = true
                schema.lineage = nil
                version = try TableVersion(
                    schema, newestBy: try newestBy(schema, create), isCopied: options.source.copiesTables, after: old,
                    was, catalog)
                schema.lineage = try version?.lineage()
            }
        }
        schema.nameDeadLetters(after: version == nil ? nil : old?.schema, catalog)
        var (deployment, lowering): (Deployment, Lowering) = lower(
            schema, named: name, newestBy: try newestBy(schema, create), statement, catalog)
        deployment.relation.dropsDeadLetters = try dropsDeadLetters(schema, create, catalog) ? true : nil
        if !types.bindings.isEmpty {
            (deployment.relation.dependencies, deployment.relation.bindings) = (types.dependencies, types.bindings)
        }
        version?.inherit(&deployment.relation)
        if schema.timeRules != nil { deployment.relation.inheritance?.keepsTimeRules = true }
        if version == nil,
            let other: Relation = catalog.relations(with: .topic(topic)).first(where: {
                $0.cut != nil && catalog.refusal?(.see, $0.id) == nil
            })
        {
            deployment.notice =
                "\"\(name)\" begins with the records that are left of topic \"\(topic)\"; ALTER TABLE \(SQLText.typed(other)) keeps the results that were computed from the deleted ones"
        }
        if version != nil { deployment.relation.orders = old?.orders }
        if catalog.emptiesNewTables, options.source.isPushed, options.topic == nil, version == nil {
            deployment.beginsEmpty = true
        }
        // A source that copies a database's table starts empty if it has no key. Otherwise the copied rows would be
        // added to the records that a dropped table has left in the topic.
        if options.source.copiesTables, primaryKey.isEmpty, version == nil,
            OptionValues(schema, options.source).isOn("copy")
        {
            deployment.beginsEmpty = true
        }
        try ConstraintBinder.add(create, to: &deployment, statement, catalog)
        for case let notice? in [notice, TopicName.notice(ofNew: schema, catalog)] {
            deployment.notice = deployment.notice.map { "\($0); \(notice)" } ?? notice
        }
        return (deployment, lowering)
    }

    /// Refuses options that would have no effect, because a node or the table's rules do not know them.
    private static func checkNewOptions(
        _ schema: TableSchema, _ create: CreateTableSyntax, _ catalog: Catalog
    ) throws(Failure) {
        for option in create.options where option.name == DeclinedColumns.option.name {
            guard !catalog.hasFormerNodes else {
                throw .unsupported(
                    "declining a column while a node of an earlier release is a member", at: option.location,
                    hint: "Upgrade all nodes first.")
            }
            let declined = DeclinedColumns(schema)
            guard let column: ColumnSchema = schema.columns.first(where: { declined.contains($0.name) }) else {
                continue
            }
            throw Failure(
                .invalidParameterValue,
                "source \"\(schema.name)\" cannot both have the column \"\(column.name)\" and decline it",
                at: option.location, hint: "Drop the column first, or leave it out of \(option.name).")
        }
        for option in create.options
        where option.name == "idle_timeout" && schema.isExternal != (option.value == ExternalWatermarks.noTimeout) {
            throw Failure(
                .invalidParameterValue,
                schema.isExternal
                    ? "option \"idle_timeout\" is for stored tables with an event_time, unless it is 'none'"
                    : "idle_timeout = 'none' is for external tables",
                at: option.location, hint: schema.isExternal ? "Leave it out." : "Give an interval, such as '1 day'.")
        }
        for option in create.options where option.name == SourceHistory.connectionOption {
            let connector: String = try catalog.connection(option.value, at: option.location).connector
            guard connector != "s3" else { continue }
            throw Failure(
                .invalidParameterValue,
                "connection \"\(option.value)\" is of the connector \"\(connector)\", but option \"\(option.name)\" needs one of \"s3\"",
                at: option.location)
        }
    }

    private static func newestBy(_ schema: TableSchema, _ create: CreateTableSyntax) throws(Failure) -> Int? {
        guard let option: OptionSyntax = create.options.first(where: { $0.name == "newest_by" }) else { return nil }
        guard !schema.primaryKey.isEmpty else {
            throw Failure(
                .invalidParameterValue, "option \"newest_by\" needs a primary key", at: option.location,
                hint: "It chooses among the rows of one key. Add PRIMARY KEY (…).")
        }
        guard schema.connector != "file" || schema.options["mode"] != "document" else {
            throw Failure(
                .invalidParameterValue, "option \"newest_by\" does not go with mode = 'document'", at: option.location,
                hint: "The table always has the rows that its files have now. Leave the option out.")
        }
        guard let index: Int = schema.columns.firstIndex(where: { $0.name == option.value }) else {
            throw Failure(
                .undefinedColumn, "the column \"\(option.value)\" of option \"newest_by\" does not exist",
                at: option.location, hint: Suggestion.hint(for: option.value, among: schema.columns.map(\.name)))
        }
        let type: DataType = schema.columns[index].type
        guard type.isNumeric || ClockTypes.all.contains(type) || [.date, .text, .uuid].contains(type),
            !schema.primaryKey.contains(index), schema.columns[index].modifier?.isOwnType != true
        else {
            throw Failure(
                .datatypeMismatch, "the column \"\(option.value)\" cannot tell which row of a key is the newest",
                at: option.location,
                hint: "Name a timestamp, a date, a number, a text or a uuid that is not in the key.")
        }
        return index
    }

    private static func dropsDeadLetters(
        _ schema: TableSchema, _ create: CreateTableSyntax, _ catalog: Catalog
    ) throws(Failure) -> Bool {
        let isPossible: Bool = schema.retention != nil
        guard let option: OptionSyntax = create.options.first(where: { $0.name == "dead_letters" }) else {
            return isPossible
        }
        guard option.value == "retention", !isPossible else { return option.value == "retention" }
        throw Failure(
            .invalidParameterValue,
            "dead_letters = 'retention' needs option \"retention\"",
            at: option.location)
    }

    /// Tables of one topic use the same reading rules. nil for a new topic.
    private static func rules(ofTopic topic: String, _ catalog: Catalog) -> ReadingRules? {
        catalog.relations(with: .topic(topic)).first?.schema?.rules
    }

    // MARK: Columns

    private static func columns(_ create: CreateTableSyntax, _ types: QueryBinder) throws(Failure) -> [ColumnSchema] {
        guard create.columns.count <= Limits.columnsMax else {
            throw Failure(
                .tooManyColumns, "tables can have at most \(Limits.columnsMax) columns", at: create.name.location)
        }
        var columns: [ColumnSchema] = []
        for column in create.columns {
            if columns.contains(where: { $0.name == column.name }) {
                throw Failure(
                    .duplicateColumn, "column \"\(column.name)\" specified more than once", at: column.location)
            }
            if TableSchema.metadataColumns.contains(where: { $0.name == column.name }) {
                throw Failure(
                    .duplicateColumn, "column name \"\(column.name)\" conflicts with a column that every source has",
                    at: column.location)
            }
            let (type, identity): (SQLType, ColumnSchema.Identity?) = try numbering(column, of: create.name, types)
            columns.append(
                ColumnSchema(
                    name: column.name, type: type.type, modifier: type.modifier,
                    isNullable: !column.isNotNull && identity == nil,
                    defaultValue: try column.defaultValue.flatMap { (syntax) throws(Failure) in
                        if let drawn: Expression = try types.catalog.sequenceDefault(syntax, of: type.type) {
                            return drawn
                        }
                        return try defaultValue(syntax, of: column.name, type)
                    }))
            columns[columns.count - 1].identity = identity
            if let value: Expression = columns[columns.count - 1].defaultValue, value.isVolatile || value.callsSystem {
                columns[columns.count - 1].drawnDefault = columns[columns.count - 1].defaultValue.take()
            }
        }
        return columns
    }

    private static let serialTypes: [String: DataType] = [
        "smallserial": .smallint, "serial2": .smallint, "serial": .integer, "serial4": .integer, "bigserial": .bigint,
        "serial8": .bigint,
    ]

    /// A column's type, and how it is numbered.
    private static func numbering(
        _ column: ColumnSyntax, of table: NameSyntax, _ types: QueryBinder
    ) throws(Failure) -> (SQLType, ColumnSchema.Identity?) {
        let serial: DataType? = column.type.isArray ? nil : serialTypes[column.type.name]
        let type: SQLType =
            if let serial { SQLType(type: serial) } else { try TypeNames.resolve(column.type, enums: types.enumType) }
        guard serial != nil || column.identity != nil else { return (type, nil) }
        guard [.smallint, .integer, .bigint].contains(type.type) else {
            throw Failure(.invalidParameterValue, "identity column type must be smallint, integer, or bigint")
        }
        guard column.defaultValue == nil, serial == nil || column.identity == nil else {
            let what: String = column.identity == nil ? "multiple default values" : "both default and identity"
            throw Failure(
                .syntaxError, "\(what) specified for column \"\(column.name)\" of table \"\(table.name)\"",
                at: column.location)
        }
        return (type, column.identity ?? ColumnSchema.Identity(.serial))
    }

    /// The value of `DEFAULT`. It may read the clock. nil for NULL.
    private static func defaultValue(_ syntax: ExpressionSyntax, of column: String, _ type: SQLType) throws(Failure)
        -> Expression?
    {
        let binder: ExpressionBinder = ExpressionBinder(scope: Scope(), clause: "DEFAULT expressions")
        binder.assignedType = type.modifier
        let bound = try binder.bind(syntax, for: type.type)
        guard let assigned = try Coercion.coerce(bound, to: type.type, .assignment, modifier: type.modifier) else {
            throw Failure(
                .datatypeMismatch,
                "column \"\(column)\" is of type \(type.type.name) but default expression is of type \(bound.typeName)",
                at: syntax.location, hint: "You will need to rewrite or cast the expression.")
        }
        let fitted = Coercion.applying(type.modifier, to: assigned, isExplicit: false)
        if fitted.sleeps { throw .unsupported("pg_sleep() in a default", at: syntax.location) }
        if fitted.isVolatile { return fitted }
        switch ConstantFolding.value(of: fitted.at(clock: .timestamptz(0))) {
        case .success(let datum) where fitted.readsClock: return datum.isNull ? nil : fitted
        case .success(let datum):
            if datum.hasWideNumeric {
                throw .unsupported("a default of more than 38 digits", at: syntax.location)
            }
            return datum.isNull ? nil : .literal(datum, type: type.type)
        case .failure(let error): throw Failure(error.code, error.message, at: syntax.location)
        }
    }

    /// Checks the declared columns against those that the connector gives.
    private static func check(
        _ columns: [ColumnSchema], _ fixed: ConnectorDescription.FixedColumns, _ create: CreateTableSyntax
    ) throws(Failure) -> [ColumnSchema] {
        let made = fixed.columns
        guard !columns.isEmpty else { return made }
        let given: [ColumnSchema] = columns.filter { $0.generated == nil }
        let isSame =
            given.count == made.count && zip(given, made).allSatisfy { $0.name == $1.name && $0.type == $1.type }
        guard isSame else {
            let list = made.map { "\($0.name) \($0.type.name)" }.joined(separator: ", ")
            throw Failure(
                .invalidTableDefinition, "the columns of table \"\(create.name.text)\" are not those of \(fixed.owner)",
                at: create.columns.first?.location, hint: "Leave them out, or declare: \(list).")
        }
        return columns
    }

    private static func primaryKey(_ create: CreateTableSyntax, _ columns: inout [ColumnSchema]) throws(Failure)
        -> [Int]
    {
        var key: [Int] = []
        for (name, location) in create.primaryKey {
            guard let index = columns.firstIndex(where: { $0.name == name }) else {
                throw Failure(.undefinedColumn, "column \"\(name)\" named in key does not exist", at: location)
            }
            if key.contains(index) {
                throw Failure(
                    .duplicateColumn, "column \"\(name)\" appears twice in primary key constraint", at: location)
            }
            key.append(index)
            if !create.hasNullKeys { columns[index].isNullable = false }
        }
        return key
    }

    private static func eventTime(
        _ options: TableOptions, _ columns: [ColumnSchema], needsLateness: Bool
    ) throws(Failure) -> TableSchema.EventTime? {
        guard let (name, location) = options.eventTime else { return nil }
        guard let index = columns.firstIndex(where: { $0.name == name }) else {
            throw Failure(
                .undefinedColumn, "the event-time column \"\(name)\" does not exist", at: location,
                hint: Suggestion.hint(for: name, among: columns.filter { ClockTypes.all.contains($0.type) }.map(\.name))
            )
        }
        guard ClockTypes.all.contains(columns[index].type) else {
            throw Failure(
                .datatypeMismatch,
                "the event-time column \"\(name)\" must be type \(DataType.timestamp.name) or \(DataType.timestamptz.name), not type \(columns[index].type.name)",
                at: location)
        }
        guard options.lateness != nil || !needsLateness else {
            throw Failure(
                .invalidParameterValue, "option \"event_time\" needs option \"lateness\"", at: location,
                hint:
                    "Add lateness = '1 minute' to accept records that arrive up to a minute out of order. Windows close that much later. Choose '0 seconds' only if all records arrive in order."
            )
        }
        return TableSchema.EventTime(column: index, lateness: options.lateness ?? 0, skew: options.skew)
    }

    /// Checks that tables of one topic agree about the topic.
    private static func checkTopic(
        _ schema: TableSchema, _ source: ConnectorDescription.Source, _ catalog: Catalog, _ create: CreateTableSyntax
    ) throws(Failure) {
        let location = create.options.first { $0.name == "topic" }?.location ?? create.name.location
        for relation in catalog.relations(with: .topic(schema.topic)) {
            guard let other: TableSchema = relation.schema else { continue }
            guard catalog.refusal?(.see, catalog.state.serving(for: relation.id)) == nil else {
                throw Failure(
                    .insufficientPrivilege,
                    "permission denied: topic \"\(schema.topic)\" exists, and its records belong to somebody else",
                    at: location, hint: "Give the table another one with topic = '…'.")
            }
            try catalog.check(.read, relation.id, at: location)
            if relation.id == catalog.replaced || relation.inactive != nil, other.connector == schema.connector {
                continue
            }
            if let owner: String = relation.owner, !create.options.contains(where: { $0.name == "topic" }) {
                throw Failure(
                    .invalidTableDefinition,
                    "table \"\(relation.name)\" of \"\(owner)\" reads topic \"\(schema.topic)\", and would show these records",
                    at: location, hint: "Drop that table, or name this one's topic with topic = '…'.")
            }
            // A renamed table still uses the topic of its former name. The new table would share its records, although
            // the user has not asked for that.
            let firstName: String = other.lineage?.first?.label ?? other.name
            if relation.name != other.topic, [other.name, firstName].contains(other.topic),
                !create.options.contains(where: { $0.name == "topic" })
            {
                throw Failure(
                    .invalidTableDefinition,
                    "table \"\(relation.name)\" has kept the topic \"\(schema.topic)\" of its former name",
                    at: location,
                    hint:
                        "Give the new table another one with topic = '…', or read the same records with topic = '\(schema.topic)'."
                )
            }
            guard other.connector == schema.connector else {
                throw Failure(
                    .invalidTableDefinition,
                    "topic \"\(schema.topic)\" belongs to connector \"\(other.connector)\" of table \"\(relation.name)\"",
                    at: location)
            }
            var (mine, theirs) = (schema.options, other.options)
            for key in source.options.filter(\.isOfTable).compactMap(\.key) {
                mine[key] = nil
                theirs[key] = nil
            }
            for name in Set(mine.keys).union(theirs.keys).sorted() where mine[name] != theirs[name] {
                throw Failure(
                    .invalidTableDefinition,
                    "option \"\(name)\" of table \"\(schema.name)\" differs from that of table \"\(relation.name)\", which reads the same topic",
                    at: create.options.first { $0.name == name }?.location ?? location,
                    hint:
                        "Here it is \(mine[name].map { "'\($0)'" } ?? "left out"), there \(theirs[name].map { "'\($0)'" } ?? "left out"). "
                        + "Tables over one topic share its source. Give both the same, or create a view of the first."
                )
            }
            try catalog.refuseSharing(topicOf: relation, at: location)
        }
    }

    // MARK: graph

    private static func lower(
        _ schema: TableSchema, named name: String, newestBy: Int?, _ statement: String, _ catalog: Catalog
    ) -> (Deployment, Lowering) {
        let all = schema.sourceColumns
        let lowering = Lowering(mode: .maintained, owner: schema.id, catalog: catalog)
        let source = Lowered(
            id: lowering.node(
                .source(table: schema.id), [], all.map(\.type),
                "Source \(name): \(schema.connector), topic \(schema.topic)"),
            types: all.map(\.type), names: all.map(\.name), isNullable: all.map(\.isNullable),
            isAppendOnly: schema.primaryKey.isEmpty,
            eventTimes: [], keys: [])
        var node = source.id
        var times: [EventTimeColumn] = []
        if schema.primaryKey.isEmpty {
            if let time = schema.plannedTime {
                times = [
                    EventTimeColumn(
                        column: time.column, offset: EventTimeProof.offset(lateness: time.lateness),
                        sources: [schema.id])
                ]
            }
        } else {
            let keyed = lowering.exchange(source, schema.primaryKey)
            let key = schema.primaryKey.map { schema.columns[$0].name }.joined(separator: ", ")
            let newest: String = newestBy.map { ", newest by \(schema.columns[$0].name)" } ?? ""
            node = lowering.node(
                .upsert(key: schema.primaryKey, newestBy: newestBy), [keyed.id], keyed.types,
                "Upsert by (\(key))\(newest); state kept")
        }
        let relation = Relation(
            id: schema.id, name: name, kind: .table(schema), columns: schema.columns, node: node,
            key: schema.primaryKey,
            isAppendOnly: schema.primaryKey.isEmpty, eventTimes: times, dependencies: [], statement: statement)
        return (Deployment(relation: relation, graph: Graph(nodes: lowering.nodes)), lowering)
    }
}

extension TableSchema {
    /// Chooses the name that the table's dead letters show in their column `source`. It tells the tables of a topic
    /// apart, whatever these are renamed to.
    fileprivate mutating func nameDeadLetters(after former: TableSchema?, _ catalog: Catalog) {
        let own: RelationID = id
        let isTaken: Bool = catalog.relations(with: .topic(topic)).contains {
            $0.inactive == nil && $0.schema?.name == name
        }
        name = former?.name ?? (isTaken ? own.rawValue : name)
        id = own
    }
}

extension TableSchema {
    /// Notes whether the source will write into the log where its first load ends, and the order of its commits. A new
    /// version of a table reads the former version's records, so it keeps that version's settings.
    fileprivate mutating func expectMarks(
        of source: ConnectorDescription.Source, after old: TableSchema?, _ catalog: Catalog
    ) {
        let former: TableSchema? = old?.topic == topic ? old : nil
        if source.hasLoadPhase, options["storage"] != "virtual" {
            hasLoadPhase = former.map(\.hasLoadPhase) ?? (catalog.hasFormerNodes ? nil : true)
        }
        if source.copiesTables, options["cursor"] == nil {
            hasPlaces = former.map(\.hasPlaces) ?? (catalog.hasFormerNodes ? nil : true)
        }
    }
}
