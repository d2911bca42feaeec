package import Dataflow

// The statements CREATE, CREATE OR REPLACE, DROP and ALTER FUNCTION, and the look-up of a user's function by its name.
//
// A function written in SQL is checked here, and stored in the catalog like a plain view: its body is inlined wherever
// it is called. A `RECORDED` function calls a service or a plug-in and has its answers stored. Its creation is passed
// on to `RecordedStatements.swift`.

struct CreateFunction: CustomStatement {
    static let form: String =
        "CREATE FUNCTION name ([name] type [DEFAULT value], …) RETURNS {type | SETOF type | TABLE (name type, …)} "
        + "[STRICT] {LANGUAGE sql AS 'query' | RETURN value | RECORDED [WITH (option = value, …)]}"
    private static let parametersMax: Int = 100
    let syntax: FunctionSyntax

    init(_ parser: inout StatementParser) throws(Failure) { syntax = try FunctionSyntax(&parser) }

    func bind(_ binder: StatementBinder) throws(Failure) -> BoundStatement {
        if binder.isExplained {
            throw .unsupported("EXPLAIN of a function", at: 0, hint: "Explain a query that calls it.")
        }
        if let options: [OptionSyntax] = syntax.recorded { return try binder.create(recorded: syntax, options) }
        return .create(try deployment(binder.text, binder.catalog), ifNotExists: false)
    }

    fileprivate func deployment(_ statement: String, _ catalog: Catalog) throws(Failure) -> Deployment {
        let name: NameSyntax = try catalog.placed(syntax.name.relationName)
        try check(name, catalog)
        let binder: QueryBinder = QueryBinder(catalog: catalog, mode: .adHoc)
        var head: FunctionHead = syntax.head(in: name.qualifier ?? Namespace.standard)
        head.searchPath = catalog.searchPath
        let columns: [ColumnSchema] = try result(&head, binder)
        try binder.check(FunctionBody(syntax, head, columns))
        var relation: Relation = Relation(
            id: catalog.newID(for: name.text), name: name.text, kind: .function(head), columns: columns, node: nil,
            dependencies: binder.dependencies, statement: statement)
        relation.bindings = binder.bindings
        relation.plugins = binder.calledPlugins
        (relation.schemaName, relation.style) = (head.schema, TextStyle.current ?? .standard)
        try catalog.checkApart(relation, at: name.location)
        return Deployment(relation: relation, graph: Graph())
    }

    private func check(_ name: NameSyntax, _ catalog: Catalog) throws(Failure) {
        let (plain, inputs): (String, [FunctionName.Parameter]) = (syntax.name.name.name, syntax.name.inputs)
        guard catalog[named: name.text] == nil, catalog.relation(plain, in: name.qualifier)?.recorded == nil else {
            throw Failure(
                .duplicateFunction, "function \"\(plain)\" already exists with same argument types", at: name.location)
        }
        guard catalog.state.relations.count < CatalogState.relationsMax else {
            throw Failure(
                .programLimitExceeded, "a pipeline has \(CatalogState.relationsMax) relations and functions at most")
        }
        guard inputs.count <= Self.parametersMax else {
            throw Failure(.tooManyArguments, "functions cannot have more than \(Self.parametersMax) arguments")
        }
        try StatementBinder.checkName(name)
        guard !plain.contains(where: ".(@".contains) else {
            throw Failure(.invalidName, "the name of a function cannot have a point, a bracket or @", at: name.location)
        }
        if name.qualifier == Namespace.standard,
            ExpressionBinder.isSpecial(plain, catalog) || !PluginRegistry.candidates(named: plain).isEmpty
                || FunctionRegistry.function(key: name.name.replacing(", ", with: ",")) != nil
        {
            throw Failure(
                .duplicateFunction, "function \(name.name) is built in, or comes from a plug-in", at: name.location,
                hint: "Give it another name. Or create it in another schema, and name that in calls.")
        }
        for list in [inputs, syntax.outputs] {
            for (place, own) in list.enumerated() where list[..<place].contains(where: { $0.name == own.name }) {
                guard let twice: String = own.name else { continue }
                throw Failure(
                    .invalidFunctionDefinition, "parameter name \"\(twice)\" used more than once", at: own.location)
            }
        }
        if let bare: FunctionName.Parameter = inputs.drop(while: { $0.standard == nil }).first(where: {
            $0.standard == nil
        }) {
            throw Failure(
                .invalidFunctionDefinition, "input parameters after one with a default value must also have defaults",
                at: bare.location)
        }
    }

    private func result(_ head: inout FunctionHead, _ binder: QueryBinder) throws(Failure) -> [ColumnSchema] {
        guard syntax.outputs.isEmpty else {
            head.returnsRow = syntax.outputs.count > 1 || syntax.outputs[0].name != nil
            if let type: TypeSyntax = syntax.returned,
                syntax.outputs.count > 1
                    ? type.name != "record" : try FunctionName.resolve(type) != syntax.outputs[0].type
            {
                let wanted: String = syntax.outputs.count > 1 ? "record" : syntax.outputs[0].type.name
                throw Failure(
                    .invalidFunctionDefinition, "function result type must be \(wanted) because of OUT parameters")
            }
            return syntax.outputs.enumerated().map {
                ColumnSchema(name: $1.name ?? (head.returnsRow ? "column\($0 + 1)" : head.name), type: $1.type)
            }
        }
        guard let type: TypeSyntax = syntax.returned else {
            throw Failure(.invalidFunctionDefinition, "function result type must be specified")
        }
        do throws(Failure) {
            return [ColumnSchema(name: head.name, type: try FunctionName.resolve(type))]
        } catch {
            // The name of a relation stands for its rows.
            let name: NameSyntax = try NameSyntax(
                parts: type.name.split(separator: ".").map(String.init), location: type.location)
            guard error.code == .undefinedObject, !type.isArray,
                let rows: Relation = binder.inputOfFollower(named: name) ?? binder.catalog[name], rows.kind != .type
            else {
                throw error
            }
            _ = try binder.relation(name)
            head.returnsRow = true
            return rows.columns.map { ColumnSchema(name: $0.name, type: $0.type, modifier: TypeLabel($0).ownType) }
        }
    }
}

/// The statement CREATE OR REPLACE FUNCTION. If anything calls the function, the callers must be rebuilt, so the
/// statement becomes a release: the new versions are built beside the old ones, and then switched to.
struct ReplaceFunction: CustomStatement {
    static let form: String = "CREATE OR REPLACE FUNCTION name (…) …"
    private let create: CreateFunction

    init(_ parser: inout StatementParser) throws(Failure) { create = try CreateFunction(&parser) }

    func bind(_ binder: StatementBinder) throws(Failure) -> BoundStatement {
        if binder.isExplained { return try create.bind(binder) }
        let plain: String = CreateHeader(binder.text)?.plain ?? binder.text
        var catalog: Catalog = binder.catalog
        if create.syntax.recorded != nil {
            if let old: Relation = catalog[named: try catalog.placed(create.syntax.name.name).text], old.recorded != nil
            {
                return binder.release(of: old, tag: "CREATE FUNCTION")
            }
            return try create.bind(StatementBinder(catalog: catalog, connectors: binder.connectors, text: plain))
        }
        guard let old: Relation = catalog[named: try catalog.placed(create.syntax.name.relationName).text],
            let was: FunctionHead = old.function
        else { return .create(try create.deployment(plain, catalog), ifNotExists: false) }
        guard old.inactive == nil else { throw Failure(.wrongObjectType, InactiveVersion.refusal(of: old.name)) }
        let all: [RelationID] = DropBinder.withDependents([old.id], catalog)
        catalog.apply(.drop(all))
        var new: Deployment = try create.deployment(plain, catalog)
        guard new.relation.columns == old.columns, new.relation.function?.returnsSet == was.returnsSet else {
            throw Failure(
                .invalidFunctionDefinition, "cannot change return type of existing function",
                hint:
                    "Use DROP FUNCTION \(old.name) first, or release a pipeline file that has both it and its callers.")
        }
        let isReleased: Bool = binder.catalog.ordered.contains { $0.inactive?.serving == old.id }
        guard all.count == 1, !isReleased else {
            return binder.release(of: old, tag: "CREATE FUNCTION")
        }
        (new.relation.comment, new.relation.owner, new.succeeds) = (old.comment, old.owner, old.id)
        return .change([.drop(all), .create(new)], tag: "CREATE FUNCTION")
    }
}

struct DropFunction: CustomStatement {
    static let form: String = "DROP FUNCTION [IF EXISTS] name [(type, …)], … [CASCADE]"
    private let ifExists: Bool
    private var names: [FunctionName] = []
    private let cascades: Bool

    init(_ parser: inout StatementParser) throws(Failure) {
        ifExists = parser.take("IF EXISTS")
        repeat { names.append(try FunctionName(&parser)) } while parser.take(",")
        cascades = !parser.take("RESTRICT") && parser.take("CASCADE")
    }

    func bind(_ binder: StatementBinder) throws(Failure) -> BoundStatement {
        let catalog: Catalog = binder.catalog
        var named: [RelationID] = []
        for name in names {
            do { named.append(try catalog.function(name).id) } catch {
                guard ifExists, error.code == .undefinedFunction else { throw error }
            }
        }
        guard !named.isEmpty else { return .nothing(notice: "function \(names[0].name.text) does not exist, skipping") }
        let all: [RelationID] = DropBinder.withDependents(named, catalog)
        let others: [RelationID] = all.filter { !named.contains($0) && !catalog.isFormerVersion($0) }
        guard cascades || others.isEmpty else {
            throw Failure(
                .dependentObjectsStillExist,
                "cannot drop function \(catalog.name(of: named[0])) because other objects depend on it",
                hint: "Use DROP ... CASCADE to drop the dependent objects too.",
                detail: "These depend on it: \(catalog.names(of: others).joined(separator: ", ")).")
        }
        return .change([.drop(all)], tag: "DROP FUNCTION")
    }
}

struct AlterFunction: CustomStatement {
    static let form: String = "ALTER FUNCTION name [(type, …)] OWNER TO role"
    private let name: FunctionName
    private let owner: String

    init(_ parser: inout StatementParser) throws(Failure) {
        name = try FunctionName(&parser)
        guard parser.take("OWNER TO") else {
            throw .unsupported(
                "this change of a function", at: parser.location,
                hint: "ALTER FUNCTION changes the owner. For the rest, use CREATE OR REPLACE FUNCTION.")
        }
        owner = try parser.identifier()
    }

    func bind(_ binder: StatementBinder) throws(Failure) -> BoundStatement {
        .change([.own(try binder.catalog.function(name).id, owner: owner)], tag: "ALTER FUNCTION")
    }
}

extension Catalog {
    /// The functions in SQL that this name may mean, in the order of the search path.
    func functions(_ name: NameSyntax) -> [Relation] {
        (name.qualifier.map { [$0] } ?? searchPath).flatMap { state.functions(named: name.name, in: $0) }
    }

    /// The function in SQL, or the recorded one, that a statement names.
    package func function(_ written: FunctionName) throws(Failure) -> Relation {
        if let own: Relation = self[written.name], own.recorded != nil, own.inactive == nil,
            written.parameters == nil || written.inputs.map(\.type) == own.parameters.map(\.type)
        {
            return own
        }
        let found: [Relation] = functions(written.name).filter {
            written.parameters == nil || $0.localName == written.relationName.name
        }
        guard let first: Relation = found.first else {
            let isPlugin: Bool = !PluginRegistry.candidates(named: written.name.name).isEmpty
            throw Failure(
                .undefinedFunction,
                written.parameters == nil
                    ? "could not find a function named \"\(written.name.text)\""
                    : "function \(written.relationName.text) does not exist", at: written.name.location,
                hint: isPlugin ? "It comes from a plug-in, which only the operator can change." : nil)
        }
        guard found.allSatisfy({ $0.localName == first.localName }) else {
            throw Failure(
                .ambiguousFunction, "function name \"\(written.name.text)\" is not unique", at: written.name.location,
                hint: "Specify the argument list to select the function unambiguously.")
        }
        guard first.inactive == nil else { throw Failure(.wrongObjectType, InactiveVersion.refusal(of: first.name)) }
        return first
    }
}
