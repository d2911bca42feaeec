internal import Dataflow

/// A user may paste a statement from Flink SQL, RisingWave, Materialize or ksqlDB that creates a table, a source, a
/// sink, a connection or a secret. When that statement has failed, this type reads it loosely and writes the matching
/// Dataprism statement, which ``ForeignText`` puts into the error's hint. The translation is only shown, never run.
struct ForeignDefinition {
    private let text: ForeignText
    private let kind: String
    private let name: String
    private var columns: ForeignColumns?
    /// What a sink reads, or the source through which a table reads.
    private var input: String?
    /// The table whose columns it takes.
    private var model: String?
    private var isOfAllTables: Bool = false
    /// The given options, by their names in lower case with dots between the words.
    private var given: [String: String] = [:]
    private var isForeign: Bool = false

    /// Returns nil for other kinds of statements, and for those that use only Dataprism's own syntax.
    init?(_ text: ForeignText) {
        var rest: ForeignText.Tokens = text.tokens
        guard text.take("create", from: &rest) else { return nil }
        for words in ["or replace", "temporary"] { _ = text.take(words, from: &rest) }
        let kinds: [String] = [
            "source table", "source stream", "table", "stream", "source", "sink", "connection", "secret",
        ]
        guard let word: String = kinds.first(where: { text.take($0, from: &rest) }) else { return nil }
        _ = text.take("if not exists", from: &rest)
        self.text = text
        kind = word
        name = text.takeName(from: &rest)
        columns = text.takeBrackets(from: &rest).map { ForeignColumns($0, text) }
        isForeign = columns?.isForeign == true || word == "secret" || word.contains("stream")
        guard word != "secret" else { return }
        while !rest.isEmpty { readClause(&rest) }
        guard isForeign else { return nil }
    }

    private mutating func readClause(_ rest: inout ForeignText.Tokens) {
        func word() -> String { rest.popFirst().map(text.value) ?? "" }
        if let list: ForeignText.Tokens = text.takeBrackets(from: &rest) {
            // A sink's query.
            if list.first?.isWord("select", in: text.bytes) != true { for item in list.items { read(option: item) } }
        } else if text.take("as", from: &rest) {
            // The options follow the query.
            let end: Int? = rest.indices.dropLast().last {
                rest[$0].isWord("with", in: text.bytes) && rest[$0 + 1].isSymbol("(")
            }
            rest = rest[(end ?? rest.endIndex)...]
            isForeign = isForeign || kind == "sink"
        } else if kind == "sink" || kind == "table", text.take("from", from: &rest) {
            input = text.takeName(from: &rest)
        } else if text.take("table", from: &rest) {
            given["table"] = word()
            isForeign = true
        } else if text.take("using confluent schema registry connection", from: &rest) {
            given["registry"] = text.takeName(from: &rest)
        } else if text.take("connection", from: &rest) {
            given["connection"] = text.takeName(from: &rest)
        } else if text.take("like", from: &rest) {
            model = text.takeName(from: &rest)
            _ = text.takeBrackets(from: &rest)
        } else if text.take("include", from: &rest) || text.take("engine =", from: &rest) {
            given["\(word()) (a clause)"] = ""
            if text.take("as", from: &rest) { _ = word() }
            isForeign = true
        } else if kind == "source", text.take("for", from: &rest) {
            isOfAllTables = true
            rest = []
        } else if text.take("key format", from: &rest) || text.take("key encode", from: &rest) {
            _ = word()
        } else if case let first = word(),
            ["from", "into", "to", "for", "format", "encode", "envelope"].contains(first)
        {
            let value: String = word()
            // A partition of PostgreSQL is FOR VALUES.
            guard value != "values" else { return rest = [] }
            isForeign = true
            if ["from", "into", "to", "for"].contains(first) {
                given["connector"] = value
            } else {
                given[["plain", "upsert", "debezium", "none"].contains(value) ? "envelope" : "format"] = value
            }
        }
    }

    /// `a.b = 'c'`, `'a.b' = 'c'` or `A B SECRET c`.
    private mutating func read(option item: ForeignText.Tokens) {
        guard let last: Token = item.last, item.count > 1 else { return }
        let words: [Token] = item.dropLast().filter { $0.isString || $0.identifier(in: text.bytes) != nil }
        let isSecret: Bool = words.count > 1 && words.last?.isWord("secret", in: text.bytes) == true
        let key: String = words.dropLast(isSecret ? 1 : 0).map { text.value($0).lowercased() }.joined(separator: ".")
        given[key] = (isSecret ? ForeignOptions.secretPrefix : "") + text.value(last)
        isForeign =
            isForeign || words.count > 1 || words.first?.isString == true || key == "value_format"
            || text.value(last).hasSuffix("-cdc")
    }

    /// The statement in Dataprism's syntax, followed by notes on the parts that were not translated.
    var advice: String {
        guard kind != "secret" else {
            return
                "There are no stored secrets. Set a variable for the node, and name it in an option: password = '\(ForeignOptions.secret(name))'."
        }
        var options = ForeignOptions(given, isSink: kind == "sink", owner: name)
        if kind != "sink", let input { options.values["connection"] = input }
        var notes: [String] = options.notes + (columns?.notes ?? [])
        var head: String
        if kind == "connection"
            || options.isDatabase && !options.isSink && options.values["table"] == nil && !isOfAllTables
        {
            guard options.connector != nil else { return notes.joined(separator: " ") }
            head = "CREATE CONNECTION \(name)"
        } else if isOfAllTables {
            head = "CREATE SOURCES FOR 'public.*'"
        } else if options.isSink {
            head = "CREATE SINK \(name) FROM \(input ?? "its_view")"
            if input == nil { notes.append("A sink reads a materialized view, so create one of your query.") }
            if options.connector == nil { return notes.joined(separator: " ") }
        } else {
            let isFed: Bool = options.connector != nil || options.values["connection"] != nil
            head = "CREATE \(isFed ? "SOURCE" : "TABLE") \(name)"
            let lines: [String] = (model.map { ["LIKE " + $0] } ?? []) + (columns?.lines ?? options.rawColumns)
            if !lines.isEmpty { head += " (\(lines.joined(separator: ", ")))" }
            for (key, value) in columns?.options ?? [:] where !key.hasSuffix("_column") || options.connector == "kafka"
            {
                options.values[key] = value
            }
            if given["properties.bootstrap.servers"] != nil {
                notes.append("For a table that INSERT INTO writes, use CREATE SINK … FROM a materialized view.")
            }
        }
        return (["Here, write:", head + options.clause + ";"] + notes + ["docs/dialects.md says what differs."]).joined(
            separator: "\n")
    }
}
