package import Dataflow

// A recorded function lets SQL call a web service or a plug-in's code, and Dataprism stores the answers so that it need
// not ask twice. This file lists the options of `CREATE FUNCTION … RECORDED WITH (…)`, which say where and how to ask,
// and how often. It checks the options that a user has written, and builds the `RecordedFunction` from them.

extension RecordedFunction {
    /// The connector of the connections that a recorded function can use.
    package static let connector: String = "api"

    /// The message that replaces a failure's text for clients who may not read the answers, because a failure often
    /// quotes the arguments.
    package static let hiddenFailure: String = "a call has failed; those who may read the function can see why"

    package static let commonOptions: [ConnectorOption] = [
        ConnectorOption("batch", .integer(1...4096), "The most arguments in one call.", standard: "1"),
        ConnectorOption("concurrency", .integer(1...1000), "Calls at once. By default 8, or 1 for code."),
        ConnectorOption("rate_limit", .number(0.0001...1_000_000), "Calls per second."),
        ConnectorOption("retries", .integer(0...20), "How often a call that fails is repeated.", standard: "3"),
        ConnectorOption("daily_calls", .integer(1...1_000_000_000), "The most calls on one day of UTC."),
        ConnectorOption(
            "record_queries", .boolean, "Whether the arguments and answers of queries are stored.", standard: "true"),
        ConnectorOption("max_age", .interval(orNone: false), "An older answer is asked anew."),
    ]

    package static let serviceOptions: [ConnectorOption] = [
        ConnectorOption(Connection.option, .text, "A connection of the connector `api`."),
        ConnectorOption("model", .text, "The model of a service that speaks OpenAI's API."),
        ConnectorOption("prompt", .text, "What a chat model is told before the arguments."),
        ConnectorOption("schema", .text, "The JSON Schema of a chat model's result, if that is `jsonb`."),
        ConnectorOption("url", .text, "What follows its `base_url`. `{name}` stands for an argument.", standard: ""),
        ConnectorOption("body", .text, "The JSON to post. `{name}` stands for an argument, or for a batch of them."),
        ConnectorOption("records", .text, "The path to the array with the answers of a batch.", standard: ""),
        ConnectorOption("result", .text, "The path to the result in an answer.", standard: ""),
        ConnectorOption(
            "position", .text,
            "The path to the place of an answer's argument in its batch, from 0. For an `embedding`, it is `index`."),
        ConnectorOption("timeout", .interval(orNone: false), "How long a call may take.", standard: "30 seconds"),
        ConnectorOption("version", .integer(1...1_000_000_000), "Raise it to ask everything anew.", standard: "1"),
    ]

    private static let codeOption = ConnectorOption("code", .text, "The name in the plug-in, if it is another.")
    /// The limit on `concurrency` for a plug-in's code, each call of which takes a process.
    private static let processesMax: Int = 16

    init(_ written: [OptionSyntax], of name: FunctionName, result: DataType, _ catalog: Catalog) throws(Failure) {
        let given: [String: OptionSyntax] = Dictionary(written.map { ($0.name, $0) }) { $1 }
        func need(_ holds: Bool, _ option: String, _ what: String) throws(Failure) {
            guard !holds, let own: OptionSyntax = given[option] else { return }
            throw Failure(.invalidParameterValue, "option \"\(option)\" \(what)", at: own.location)
        }
        for option in written {
            try OptionCheck.check(
                option, among: Self.commonOptions + Self.serviceOptions + [Self.codeOption], [:], connector: "")
        }
        var options: [String: String] = given.mapValues(\.value)
        try need(
            options["daily_calls"] == nil, "record_queries",
            "does not go with daily_calls, which counts the stored answers")
        try need(
            options["max_age"].flatMap(OptionType.microseconds) ?? 0 >= 1_000_000, "max_age", "must be a second or more"
        )
        guard let named: OptionSyntax = given[Connection.option] else {
            for option in Self.serviceOptions { try need(false, option.name, "is for a service: add connection = '…'") }
            try need(
                options["concurrency"].flatMap { Int($0) } ?? 1 <= Self.processesMax, "concurrency",
                "is at most \(Self.processesMax) for code. An async function takes all rows of a batch at once")
            let code: PluginSignature = try Self.code(named: options["code"] ?? name.name.name, for: name, result)
            self.init(version: code.version, code: code.key, options: options)
            return
        }
        let connection: Connection = try catalog.connection(named.value, at: named.location)
        try need(
            connection.connector == Self.connector && connection.options["base_url"] != nil, named.name,
            "must name a connection of the connector \"api\" that has a base_url")
        try need(false, "code", "does not go with a connection")
        let names: [String] = name.inputs.compactMap(\.name)
        let embeds: Bool = result == .array(of: .real)
        try need(
            options["model"] != nil && !embeds, "prompt", "needs the option \"model\", and a result that is no vector")
        try need(
            options["model"] != nil && [.json, .jsonb].contains(result), "schema",
            "needs the option \"model\", and a result of type jsonb")
        do { _ = try TextFormat.parse(options["schema"] ?? "{}", as: .jsonb) } catch {
            try need(false, "schema", "must be JSON")
        }
        if options["model"] != nil {
            try need(
                name.inputs.allSatisfy { $0.type == .text } && (!embeds || names.count == 1), "model",
                "needs parameters of type text, and just one for an embedding")
            for option in ["body", "records", "result", "position"] + (embeds ? [] : ["batch"]) {
                try need(false, option, "does not go with this model")
            }
            if embeds { options["batch"] = options["batch"] ?? "32" }
        }
        let isBatch: Bool = options["batch"].flatMap { Int($0) } ?? 1 > 1
        for option in ["records", "position"] { try need(isBatch, option, "needs a batch of more than 1") }
        try need(!isBatch || options["url"]?.contains("{") != true, "url", "cannot name an argument in a batch")
        for option in ["url", "body"] {
            let unknown: Substring? = options[option]?.split(separator: "{", omittingEmptySubsequences: false)
                .dropFirst()
                .filter { $0.contains("}") }.map { $0.prefix { $0 != "}" } }
                .first {
                    !$0.isEmpty && $0.allSatisfy { $0.isLetter || $0.isNumber || $0 == "_" }
                        && !names.contains(String($0))
                }
            try need(
                unknown == nil, option,
                "has {\(unknown ?? "")}, but the parameters are \(names.joined(separator: ", "))")
        }
        let sample: String = names.reduce(options["body"] ?? "") { $0.replacing("{\($1)}", with: "\"x\"") }
        do { _ = try TextFormat.parse(sample, as: .jsonb) } catch {
            try need(false, "body", "must be JSON. Write {name} in the place of a whole value, without quotes")
        }
        self.init(version: options["version"].flatMap { Int($0) } ?? 1, code: nil, options: options)
        if options["model"] != nil { speaksOpenAI = true }
    }

    private static func code(named code: String, for name: FunctionName, _ result: DataType) throws(Failure)
        -> PluginSignature
    {
        let all: [PluginSignature] = PluginRegistry.candidates(named: code, kind: .recorded).map(\.signature)
        if let own = all.first(where: { ($0.arguments + $0.results).map(\.type) == name.inputs.map(\.type) + [result] })
        {
            return own
        }
        throw Failure(
            .undefinedFunction, "no plug-in has a recorded function \(code)\(all.isEmpty ? "" : " with these types")",
            at: name.name.location,
            hint: all.first.map { "Write: \($0.recordingStatement)" }
                ?? "Mark it with @recorded, and give its folder to --plugins. For a service, add WITH (connection = '…')."
        )
    }
}

extension PluginSignature {
    var recordingStatement: String {
        let list: [String] = arguments.map { "\(SQLText.typed($0.name ?? "")) \($0.type.name)" }
        return "CREATE FUNCTION \(name)(\(list.joined(separator: ", "))) RETURNS \(results[0].type.name) RECORDED"
    }
}
