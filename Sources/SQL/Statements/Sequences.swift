package import Dataflow

// Sequences, which give out increasing numbers as in PostgreSQL: the statements that create and drop them, `DEFAULT
// nextval(…)` in a table, and selecting from a sequence. The catalog keeps a sequence as a relation with one identity
// column.

extension Relation {
    package var sequenceStatement: String {
        "CREATE SEQUENCE \(SQLText.typed(self)) AS \(columns[0].typeName) START WITH \(columns[0].identity?.start ?? 1) INCREMENT BY \(columns[0].identity?.step ?? 1)"
    }
}

extension ColumnSchema {
    /// The sequence in `DEFAULT nextval(…)`.
    package var sequence: RelationID? {
        guard let drawnDefault, drawnDefault.callsSystem,
            case .text(let id)? = drawnDefault.children.first?.literalValue
        else { return nil }
        return RelationID(id)
    }

    var isNumbered: Bool { identity != nil || sequence != nil }
}

extension Catalog {
    /// Returns the sequences that a table's columns own, and that are dropped with the table.
    package func ownedSequences(of table: Relation) -> [Relation] {
        table.columns.compactMap(\.sequence).compactMap { self[$0] }.filter(\.isOwnedSequence)
    }

    package func tables(using sequence: RelationID) -> [Relation] {
        entries.filter { $0.columns.contains { $0.sequence == sequence } }
    }

    /// Returns the expression that a column stores for `DEFAULT nextval('name')`. nil for other defaults.
    func sequenceDefault(_ syntax: ExpressionSyntax, of type: DataType) throws(Failure) -> Expression? {
        guard case .call(let call) = syntax.kind, call.name == "nextval", call.arguments.count == 1,
            [.smallint, .integer, .bigint].contains(type)
        else { return nil }
        var operand: ExpressionSyntax = call.arguments[0]
        while case .cast(let inner, _) = operand.kind { operand = inner }
        guard case .string(let text) = operand.kind, let parts: [String] = SQLText.parts(of: text) else { return nil }
        let name: NameSyntax = try NameSyntax(parts: parts, location: operand.location)
        // A table's next version has another search path, and the sequence may have another name.
        let known: [RelationID] = replaced.flatMap { self[$0] }?.columns.compactMap(\.sequence) ?? []
        var found: RelationID? = known.first {
            $0.label == name.text || name.qualifier == nil && self[$0]?.localName == name.name
        }
        if found == nil, let sequence: Relation = self[name], sequence.isSequence {
            try check(.write, sequence.id, at: name.location)
            found = sequence.id
        }
        guard let found else {
            throw Failure(.undefinedTable, "sequence \"\(name.text)\" does not exist", at: name.location)
        }
        return .system("nextval", [.literal(.text(found.rawValue), type: .text)], type: type)
    }

    /// A sequence, or the column whose sequence has this name.
    package func numberedColumn(_ name: NameSyntax) -> (relation: Relation, column: Int)? {
        if let own: Relation = self[name] { return own.isSequence ? (own, 0) : nil }
        for end in name.name.indices where name.name[end] == "_" && name.name.hasSuffix("_seq") {
            guard let table: Relation = relation(String(name.name[..<end]), in: name.qualifier),
                let place: Int = table.columns.firstIndex(where: {
                    $0.identity != nil && "_\($0.name)_seq" == name.name[end...]
                })
            else { continue }
            return (table, place)
        }
        // A name that was shortened may lack a part of its table's name.
        guard DerivedName.mayBeCut(name.name) else { return nil }
        for schema in name.qualifier.map({ [$0] }) ?? searchPath {
            for table in ordered where table.schemaName == schema {
                let place: Int? = table.columns.firstIndex {
                    $0.identity != nil && DerivedName.sequence(of: table.localName, $0.name) == name.name
                }
                if let place { return relation(table.localName, in: schema).map { ($0, place) } }
            }
        }
        return nil
    }
}

extension QueryBinder {
    /// Returns the single row that a query of a sequence gives. nil if no sequence has this name.
    func sequenceRow(_ name: NameSyntax) throws(Failure) -> (plan: Plan, columns: [Scope.Column])? {
        guard viewDepth == 0, let (relation, column) = catalog.numberedColumn(name),
            let identity: ColumnSchema.Identity = relation.columns[column].identity
        else { return nil }
        try catalog.check(.read, relation.id, at: name.location)
        guard mode == .adHoc else { throw .unsupported("a view over a sequence", at: name.location) }
        readsSystem = true
        let text: String = "\(SQLText.typed(relation.schemaName)).\(SQLText.typed(name.name))"
        let next: Expression = .system(SystemSignature.nextNumber, [.literal(.text(text), type: .text)], type: .bigint)
        let isCalled: String = "a - \(identity.step) >= \(identity.start)"
        let values: [Expression] = [
            try .formula("CASE WHEN \(isCalled) THEN a - \(identity.step) ELSE a END", next),
            .literal(.bigint(0), type: .bigint), try .formula(isCalled, next),
        ]
        return (
            .project(.values([[]], types: []), values),
            zip(["last_value", "log_cnt", "is_called"], values).map {
                Scope.Column(name: $0, type: $1.type, isNullable: false)
            }
        )
    }
}

package struct CreateSequence: CustomStatement {
    package static let form: String =
        "CREATE SEQUENCE [IF NOT EXISTS] name [AS type] [START WITH n] [INCREMENT BY n] [OWNED BY column]"

    private let ifNotExists: Bool
    private let name: NameSyntax
    private var column: ColumnSchema = ColumnSchema(name: "last_value", type: .bigint)
    private var isOwned: Bool = false

    package init(_ parser: inout StatementParser) throws(Failure) {
        ifNotExists = parser.take("IF NOT EXISTS")
        name = try parser.name(isNew: true)
        var identity: ColumnSchema.Identity = ColumnSchema.Identity(.serial)
        var start: Int64?
        while !parser.isAtEnd {
            let location: Int = parser.location
            if parser.take("AS") {
                column.type = try TypeNames.resolve(
                    TypeSyntax(name: try parser.identifier(allowsKeywords: true), modifiers: [], location: location)
                ).type
            } else if parser.take("START WITH") || parser.take("START") {
                start = try parser.integer(in: 0...Int64.max)
            } else if parser.take("INCREMENT BY") || parser.take("INCREMENT") {
                identity.step = try parser.integer(in: 1...Int64.max)
            } else if parser.take("MINVALUE") {
                identity.start = try parser.integer(in: 0...Int64.max)
            } else if parser.take("CACHE") {
                _ = try parser.integer(in: 1...Int64.max)
            } else if parser.take("OWNED BY") {
                isOwned = try parser.sequenceOwner()
            } else if !["NO MINVALUE", "NO MAXVALUE", "NO CYCLE", "MAXVALUE \(Int64.max)"].contains(where: {
                parser.take($0)
            }) {
                throw .unsupported("this option of a sequence", at: location, hint: Self.form)
            }
        }
        guard [.smallint, .integer, .bigint].contains(column.type) else {
            throw Failure(.invalidParameterValue, "sequence type must be smallint, integer, or bigint")
        }
        identity.start = start ?? identity.start
        column.identity = identity
    }

    package func bind(_ binder: StatementBinder) throws(Failure) -> BoundStatement {
        let name: NameSyntax = try binder.catalog.placed(name)
        return try binder.create(name, ifNotExists: ifNotExists) { () throws(Failure) in
            var sequence: Relation = Relation(
                id: binder.catalog.newID(for: name.text), name: name.text, kind: .sequence(isOwned: isOwned),
                columns: [column],
                node: nil,
                dependencies: [], statement: "")
            sequence.schemaName = name.qualifier ?? Namespace.standard
            sequence.statement = sequence.sequenceStatement + (isOwned ? Relation.Kind.ownedMark : "")
            return (
                Deployment(relation: sequence, graph: Graph()),
                Lowering(mode: .maintained, owner: sequence.id, catalog: binder.catalog)
            )
        }
    }
}

package struct DropSequence: CustomStatement {
    package static let form: String = "DROP SEQUENCE [IF EXISTS] name, …"

    private var drop: DropSyntax

    package init(_ parser: inout StatementParser) throws(Failure) {
        drop = DropSyntax(kind: .sequence, names: [], ifExists: parser.take("IF EXISTS"), cascade: false)
        repeat { drop.names.append(try parser.name()) } while parser.take(",")
        _ = parser.take("RESTRICT") || parser.take("CASCADE")
    }

    package func bind(_ binder: StatementBinder) throws(Failure) -> BoundStatement {
        for name in drop.names {
            guard let user: Relation = binder.catalog[name].flatMap({ binder.catalog.tables(using: $0.id).first })
            else { continue }
            throw Failure(
                .dependentObjectsStillExist, "cannot drop sequence \(name.text) because other objects depend on it",
                hint: "Drop the default in table \(binder.catalog.name(of: user.id)) first.")
        }
        return try binder.drop(drop)
    }
}

extension StatementParser {
    /// Reads what follows OWNED BY. Returns false for NONE.
    package mutating func sequenceOwner() throws(Failure) -> Bool {
        if take("NONE") { return false }
        repeat { _ = try identifier(allowsKeywords: true) } while take(".")
        return true
    }
}
