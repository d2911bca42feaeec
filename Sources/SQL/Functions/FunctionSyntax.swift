internal import Dataflow

// Parses CREATE FUNCTION into a syntax tree: the name, the parameters, the result, the options and the body. Dataprism
// parses this statement itself, and has the word `RECORDED` besides PostgreSQL's clauses.

/// A function's name and parameters, as they stand behind `FUNCTION`.
package struct FunctionName: Sendable {
    struct Parameter: Sendable {
        var name: String?
        var type: DataType
        var isInput: Bool = true
        var isOutput: Bool = false
        var standard: (value: ExpressionSyntax, text: String)?
        var location: Int
    }

    package let name: NameSyntax
    /// The parameters, or nil if the name is written without brackets.
    private(set) var parameters: [Parameter]?

    var inputs: [Parameter] { (parameters ?? []).filter(\.isInput) }

    /// The name of the function's relation in the catalog, which includes the types of its parameters.
    var relationName: NameSyntax {
        NameSyntax(
            qualifier: name.qualifier, name: FunctionHead.signature(name.name, inputs.map(\.type)),
            location: name.location)
    }

    package init(_ parser: inout StatementParser) throws(Failure) {
        name = try parser.name(allowsKeywords: true, isNew: true)
        guard parser.take("(") else { return }
        parameters = []
        if parser.take(")") { return }
        repeat { parameters?.append(try Self.parameter(&parser)) } while parser.take(",")
        try parser.expect(")")
    }

    static func parameter(_ parser: inout StatementParser) throws(Failure) -> Parameter {
        var parameter: Parameter = Parameter(type: .text, location: parser.location)
        func mode(_ parser: inout StatementParser) throws(Failure) {
            if parser.sees("VARIADIC") {
                throw .unsupported("VARIADIC in a function of your own", at: parser.location, hint: "Take an array.")
            }
            if parser.take("INOUT") || parser.take("IN OUT") {
                parameter.isOutput = true
            } else if !parser.take("IN"), parser.take("OUT") {
                (parameter.isInput, parameter.isOutput) = (false, true)
            }
        }
        try mode(&parser)
        // `double precision` is a type, and `price numeric` is not.
        var ahead: StatementParser = parser
        if case .failure(let error) = Result(catching: { () throws(Failure) in
            try ahead.type(before: [",", "DEFAULT", "="])
        }),
            error.code == .syntaxError
        {
            parameter.name = try parser.identifier(allowsKeywords: true)
            try mode(&parser)
        }
        parameter.type = try resolve(try parser.type(before: [",", "DEFAULT", "="]))
        guard parser.take("DEFAULT") || parser.take("=") else { return parameter }
        let text: String = SQLText.text(of: parser.rest.prefix(parser.count(before: [","])), in: parser.text)
        parameter.standard = (try parser.expression(before: ","), text)
        return parameter
    }

    /// As in PostgreSQL, a modifier such as that of `numeric(10, 2)` has no effect here.
    static func resolve(_ type: TypeSyntax) throws(Failure) -> DataType {
        guard !type.name.hasPrefix("any"), !["void", "trigger", "record"].contains(type.name) else {
            throw .unsupported(
                "a function with the type \(type.name)", at: type.location,
                hint: "Name the types. Several functions may have one name, if their parameters differ.")
        }
        return try TypeNames.resolve(type).type
    }
}

extension StatementParser {
    fileprivate mutating func type(before stops: [String]) throws(Failure) -> TypeSyntax {
        let first: StatementParser = self
        let query: QuerySyntax = try postgres(count(before: stops), after: "SELECT WHERE NULL::") {
            reader, node throws(Failure) in try reader.query(node)
        }
        guard case .select(let select) = query.body, case .cast(let operand, let type) = select.condition?.kind,
            case .null = operand.kind
        else { throw first.unexpected() }
        return type
    }
}

/// The syntax of a `CREATE FUNCTION` statement, from the function's name to the end.
struct FunctionSyntax: Sendable {
    let name: FunctionName
    private(set) var returned: TypeSyntax?
    /// The columns of `RETURNS TABLE`, or the OUT parameters.
    private(set) var outputs: [FunctionName.Parameter] = []
    private(set) var returnsSet: Bool = false
    private(set) var isStrict: Bool = false
    private(set) var volatility: String = "volatile"
    private(set) var source: String = ""
    private(set) var body: QuerySyntax = QuerySyntax(with: [], body: .values([]), orderBy: [])

    /// If the body is a string: its range with the quotes, and the location that the body's first byte has in the tree.
    private(set) var quotedBody: (range: Range<Int>, start: Int)?

    /// The options of a recorded function, which has no body.
    private(set) var recorded: [OptionSyntax]?

    private static let clauses: [String] = [
        "AS", "LANGUAGE", "IMMUTABLE", "STABLE", "VOLATILE", "STRICT", "RETURNS", "CALLED", "RETURN", "BEGIN",
        "PARALLEL",
        "COST", "ROWS", "SECURITY", "EXTERNAL", "LEAKPROOF", "NOT", "SET", "WINDOW", "SUPPORT", "TRANSFORM", "RECORDED",
    ]

    /// Parses the statement of a function that was accepted before.
    init(stored statement: String) throws(Failure) {
        guard case .own(let create as CreateFunction) = try StatementParser.stored(statement) else {
            throw Failure(.internalError, "the stored statement of a function is not valid")
        }
        self = create.syntax
    }

    init(_ parser: inout StatementParser) throws(Failure) {
        try Self.checkLanguage(parser)
        name = try FunctionName(&parser)
        guard let parameters: [FunctionName.Parameter] = name.parameters else { throw parser.unexpected() }
        outputs = parameters.filter(\.isOutput)
        if !parser.sees("RETURNS NULL"), parser.take("RETURNS") { try result(&parser) }
        if parser.take("RECORDED") {
            recorded = parser.take("WITH") ? try parser.options() : []
            return
        }
        var (text, hasLanguage): ((value: String, start: Int)?, Bool) = (nil, false)
        while !parser.isAtEnd, !parser.sees("RETURN"), !parser.sees("BEGIN") {
            if text == nil, parser.take("AS") {
                let opening: Int = parser.text.dropFirst(parser.location).first == UInt8(ascii: "$") ? 2 : 1
                let (start, length): (Int, Int) = (parser.location, parser.rest.first?.range.count ?? 0)
                let value: String = try parser.string()
                let first: Int = start + (opening == 1 ? 1 : (length - value.utf8.count) / 2)
                text = (value, first)
                quotedBody = (start..<start + length, first)
            } else if parser.take("LANGUAGE") {
                (hasLanguage, parser.rest) = (true, parser.rest.dropFirst())
            } else {
                try option(&parser)
            }
        }
        if let text {
            guard parser.isAtEnd else { throw Failure(.invalidFunctionDefinition, "duplicate function body specified") }
            guard hasLanguage else { throw Failure(.invalidFunctionDefinition, "no language specified") }
            // Leading blanks give each token of the body the location that it has in the whole statement.
            let inner = try StatementParser(String(repeating: " ", count: text.start) + text.value)
            source = text.value
            body = try Self.query(inner.rest, in: inner.text)
            return
        }
        source = SQLText.text(of: parser.rest, in: parser.text)
        if parser.take("RETURN") {
            parser.arguments = nil
            let select: SelectSyntax = SelectSyntax(
                isDistinct: false, items: [(try parser.expression(), nil)], from: [], groupBy: [])
            body = QuerySyntax(with: [], body: .select(select), orderBy: [])
            return
        }
        guard !parser.isAtEnd else { throw Failure(.invalidFunctionDefinition, "no function body specified") }
        try parser.expect("BEGIN ATOMIC")
        guard parser.rest.last?.isWord("end", in: parser.text) == true else {
            throw Failure(.syntaxError, "syntax error at end of input", at: parser.text.count)
        }
        (body, parser.rest) = (try Self.query(parser.rest.dropLast(), in: parser.text), [])
    }

    /// What callers must know of the function. Whether it returns rows is not set yet.
    func head(in schema: String) -> FunctionHead {
        var head = FunctionHead(
            name: name.name.name, schema: schema,
            parameters: name.inputs.map { .init(name: $0.name, type: $0.type, standard: $0.standard?.text) },
            returnsSet: returnsSet)
        head.isStrict = isStrict
        head.volatility = volatility
        head.source = source
        return head
    }

    /// Refuses other languages than SQL. This check comes first, because the types and the body of another language
    /// cannot be read.
    private static func checkLanguage(_ parser: StatementParser) throws(Failure) {
        var ahead: StatementParser = parser
        ahead.rest = ahead.rest.dropFirst(ahead.count(before: ["LANGUAGE", "RETURN", "BEGIN ATOMIC"]))
        guard ahead.take("LANGUAGE") else { return }
        let location: Int = ahead.location
        let language: String = ahead.rest.first?.isString == true ? try ahead.string() : try ahead.identifier()
        guard language.lowercased() != "sql" else { return }
        throw .unsupported(
            "a function in the language \(language)", at: location,
            hint:
                "Use LANGUAGE sql. Other code comes in a plug-in, which the operator gives to the nodes with --plugins."
        )
    }

    private mutating func result(_ parser: inout StatementParser) throws(Failure) {
        guard parser.take("TABLE") else {
            returnsSet = parser.take("SETOF")
            // A relation may be called `recorded`, and stand for its rows.
            returned = try parser.type(before: parser.sees("RECORDED") ? Self.clauses.dropLast() : Self.clauses)
            return
        }
        guard outputs.isEmpty else {
            throw Failure(
                .syntaxError, "OUT and INOUT arguments aren't allowed in TABLE functions", at: parser.location)
        }
        try parser.expect("(")
        repeat {
            let location: Int = parser.location
            let column: String = try parser.identifier(allowsKeywords: true)
            let type: DataType = try FunctionName.resolve(try parser.type(before: [","]))
            outputs.append(FunctionName.Parameter(name: column, type: type, location: location))
        } while parser.take(",")
        try parser.expect(")")
        returnsSet = true
    }

    /// Reads one option. The hints for PostgreSQL's planner change nothing here, because the body is inlined.
    private mutating func option(_ parser: inout StatementParser) throws(Failure) {
        if let word: String = ["immutable", "stable", "volatile"].first(where: { parser.take($0) }) {
            volatility = word
        } else if parser.take("STRICT") || parser.take("RETURNS NULL ON NULL INPUT") {
            isStrict = true
        } else if parser.sees("SECURITY DEFINER") || parser.sees("EXTERNAL SECURITY DEFINER") {
            throw .unsupported(
                "SECURITY DEFINER", at: parser.location,
                hint: "A function reads with its caller's rights. Let it read a view, which has its owner's.")
        } else if parser.take("COST") || parser.take("ROWS") {
            guard case .number? = parser.rest.first?.kind else { throw parser.unexpected() }
            parser.rest.removeFirst()
        } else if let word: String = ["SET", "WINDOW", "SUPPORT", "TRANSFORM"].first(where: parser.sees) {
            throw .unsupported(
                "\(word) in a function", at: parser.location,
                hint: word == "SET"
                    ? "A function keeps the search path and the time zone that it was created with." : nil)
        } else {
            let idle: [String] = [
                "CALLED ON NULL INPUT", "LEAKPROOF", "NOT LEAKPROOF", "SECURITY INVOKER", "EXTERNAL SECURITY INVOKER",
                "PARALLEL SAFE", "PARALLEL UNSAFE", "PARALLEL RESTRICTED",
            ]
            guard idle.contains(where: { parser.take($0) }) else { throw parser.unexpected() }
        }
    }

    private static func query(_ tokens: ArraySlice<Token>, in text: [UInt8]) throws(Failure) -> QuerySyntax {
        let statements: [ArraySlice<Token>] = tokens.split { $0.isSymbol(";") }
        var parser: StatementParser = try StatementParser(text, Array(statements.first ?? []), arguments: nil)
        if statements.count == 1, parser.take("RETURN") {
            let select: SelectSyntax = SelectSyntax(
                isDistinct: false, items: [(try parser.expression(), nil)], from: [], groupBy: [])
            return QuerySyntax(with: [], body: .select(select), orderBy: [])
        }
        guard statements.count == 1, case .query(let query) = try parser.statement([]) else {
            throw .unsupported(
                "a function whose body is not one query", at: statements.last?.first?.range.lowerBound,
                hint: "A function is inlined where it is called, so it can only read.")
        }
        return query
    }
}
