package import Dataflow

/// Compiles `CREATE FUNCTION … RECORDED`. A recorded function is not pure, so its answers are stored, and views read
/// them instead of calling it again. The statement creates the table of these answers, which stands for the function in
/// the catalog.
extension StatementBinder {
    func create(recorded syntax: FunctionSyntax, _ options: [OptionSyntax]) throws(Failure) -> BoundStatement {
        let (name, inputs): (NameSyntax, [FunctionName.Parameter]) = (
            try catalog.placed(syntax.name.name), syntax.name.inputs
        )
        guard let returned: TypeSyntax = syntax.returned, !syntax.returnsSet, syntax.outputs.isEmpty else {
            throw Failure(
                .invalidFunctionDefinition, "a recorded function returns one value", at: name.location,
                hint: "For several, return jsonb or an array.")
        }
        let names: Set<String> = Set(inputs.compactMap(\.name)).subtracting(RecordedFunction.ownColumns)
        guard !inputs.isEmpty, names.count == inputs.count, inputs.allSatisfy({ $0.standard == nil }) else {
            throw Failure(
                .invalidFunctionDefinition,
                "a recorded function needs parameters, each with its own name and no default",
                at: name.location,
                hint:
                    "They are the columns of its answers, beside \(RecordedFunction.ownColumns.joined(separator: ", "))."
            )
        }
        guard !ExpressionBinder.isSpecial(name.name, catalog), !FunctionRegistry.functionNames.contains(name.name),
            catalog.functions(name).isEmpty, !name.name.contains("."),
            PluginRegistry.candidates(named: name.name).allSatisfy({ $0.signature.kind == .recorded })
        else {
            throw Failure(
                .duplicateFunction, "there is another function \(name.name)", at: name.location,
                hint: "A recorded function needs a name of its own.")
        }
        for input in inputs { try Resolution.checkEquality(of: input.type, at: input.location) }
        let result: DataType = try FunctionName.resolve(returned)
        let modifier: TypeModifier? = try TypeNames.vector(returned)?.modifier
        let declared: String = ColumnSchema(name: "", type: result, modifier: modifier).declaredType
        let function = try RecordedFunction(options, of: syntax.name, result: result, catalog)
        let columns: [String] = inputs.map { SQLText.typed($0.name ?? "") }
        // The former version's answers are of no use if the parameters, the result type or the plug-in function differ.
        // The new version then gets a new, empty topic.
        let old: Relation? = catalog.replaced.flatMap { catalog[$0] }
        let isOther: Bool =
            old.map {
                $0.columns.dropLast(3).map(\.type) != inputs.map(\.type) + [result]
                    || $0.parameters.map(\.name) != inputs.map(\.name)
                    || Set([$0.columns[$0.parameters.count].modifier, modifier].compactMap { $0?.vectorName })
                        .subtracting(["vector"]).count > 1
                    || $0.recorded?.code.flatMap(PluginSignature.init)?.name
                        != function.code.flatMap(PluginSignature.init)?.name
            } == true
        let definition: String = """
            CREATE TABLE t (\(zip(columns, inputs).map { "\($0) \($1.type.name), " }.joined()) result \(declared),
            error text, asked_at timestamptz, version integer DEFAULT \(function.version),
            PRIMARY KEY (\(columns.joined(separator: ", ")), version))
            WITH (partitions = 1\(isOther ? ", topic = '\(TopicName.valid(name.text))-\(catalog.nextOperator)'" : ""))
            """
        guard case .createTable(var table) = try StatementParser.stored(definition) else {
            preconditionFailure("a table is a table")
        }
        table.name = name
        return try create(name, ifNotExists: false) { () throws(Failure) in
            var catalog: Catalog = catalog
            catalog.emptiesNewTables = true
            var made: (Deployment, Lowering) = try TableBinder.bind(table, text, catalog: catalog, connectors)
            if let answers: TableSchema = made.0.relation.schema {
                made.0.relation.kind = .recordedFunction(function, answers: answers)
            }
            made.0.relation.constraints = nil
            if let old { try check(made.0.relation, after: old, at: name.location) }
            made.0.relation.plugins = function.code.map { [$0] }
            return made
        }
    }

    /// Refuses a change of the request, such as another prompt, under a `version` number that was used before. Old and
    /// new answers would otherwise be mixed.
    private func check(_ new: Relation, after old: Relation, at location: Int) throws(Failure) {
        guard let (key, digest) = new.questionDigests?.first else { return }
        let earlier: [[String: String]?] = catalog.releases.all.flatMap(\.members).flatMap {
            [$0.old?.questions, $0.new?.questions]
        }
        guard (earlier + [old.questionDigests]).compactMap({ $0?[key] }).last ?? digest != digest else { return }
        let number: Int = new.recorded?.version ?? 0
        throw Failure(
            .invalidFunctionDefinition,
            "version \(number) of \(new.name) has had another url, body, prompt, model, schema or path, and its answers must not be mixed",
            at: location, hint: "Set version = \(max(number, old.recorded?.version ?? 0) + 1) to ask everything anew.")
    }
}

/// Properties of the table that stores the answers of a recorded function.
extension Relation {
    package var parameters: [ColumnSchema] { columns.dropLast(RecordedFunction.ownColumns.count) }

    package var resultType: DataType { columns[parameters.count].type }

    /// A digest of the requests that the function sends to its service, by the topic and the version of the answers.
    /// Batches need other requests for the same question, so they count apart. The digest is a stored format.
    package var questionDigests: [String: String]? {
        guard let own: RecordedFunction = recorded, own.code == nil else { return nil }
        let parts: [String] =
            own.options["model"] == nil
            ? ["url", "body", "records", "result"] : ["model", "prompt"] + ["schema"].filter { own.options[$0] != nil }
        let bytes: [UInt8] = parts.flatMap { (own.options[$0] ?? "").utf8 + [0] }
        let hash: UInt64 = FNV1a.hash64(bytes)
        let isBatch: Bool = own.options["batch"] ?? "1" != "1" && own.options["model"] == nil
        return ["\(schema?.topic ?? "") \(own.version)\(isBatch ? " batch" : "")": String(hash, radix: 16)]
    }

    /// The text before the arguments in the error of a row that waits. It is a stored format.
    package var questionPrefix: String {
        "\(schema?.topic ?? name) version \(recorded?.version ?? 0)\(RecordedFunction.unanswered)"
    }
}
