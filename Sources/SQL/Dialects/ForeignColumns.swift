internal import Dataflow

/// A user may paste a CREATE TABLE from another product, such as Flink SQL or ksqlDB. The statement fails, and the
/// error's hint shows how to write it for Dataprism. This type translates the column list for that hint, on behalf of
/// ``ForeignDefinition``: `STRING` becomes `text`, for example, and `WATERMARK FOR` becomes table options.
struct ForeignColumns {
    private(set) var lines: [String] = []
    /// The table options that replace a watermark clause, and the clauses that fill a column from a record's metadata.
    private(set) var options: [String: String] = [:]
    private(set) var notes: [String] = []
    /// Whether any part of the column list is not Dataprism's own syntax.
    private(set) var isForeign: Bool = false
    private let text: ForeignText

    static let types: [String: String] = [
        "string": "text", "double": "double precision", "bytes": "bytea", "varbinary": "bytea", "tinyint": "smallint",
        "timestamp_ltz": "timestamptz", "datetime": "timestamp", "row": "jsonb", "struct": "jsonb", "map": "jsonb",
        "multiset": "jsonb",
    ]
    private static let metadata: [String: String] = [
        "timestamp": "time_column", "partition": "partition_column", "offset": "offset_column",
        "headers": "headers_column",
    ]
    private static let clauseWords: [String] = [
        "not", "null", "primary", "default", "key", "metadata", "as", "comment", "headers",
    ]

    init(_ list: ForeignText.Tokens, _ text: ForeignText) {
        self.text = text
        var depth: Int = 0
        var angles: Int = 0
        var previous: String = ""
        let items: [ForeignText.Tokens] = list.split { token in
            defer { previous = text.value(token) }
            depth +=
                token.isSymbol("(") || token.isSymbol("[") ? 1 : token.isSymbol(")") || token.isSymbol("]") ? -1 : 0
            if token.isSymbol("<"), previous == "array" || Self.types[previous] == "jsonb" { angles += 1 }
            if token.isSymbol(">"), angles > 0 { angles -= 1 }
            return depth == 0 && angles == 0 && token.isSymbol(",")
        }
        for item in items { add(item) }
    }

    private mutating func add(_ item: ForeignText.Tokens) {
        var rest: ForeignText.Tokens = item
        if text.take("watermark for", from: &rest), let column: Token = rest.first {
            options["event_time"] = text.value(column)
            options["lateness"] = text.after("- interval", in: rest).map(text.length) ?? "0 seconds"
            isForeign = true
        } else if text.take("primary key", from: &rest) {
            lines.append("PRIMARY KEY (\(text.text(rest.bracketed)))")
            isForeign = isForeign || text.after("not enforced", in: rest) != nil
        } else if ["constraint", "unique", "check", "foreign", "like"].contains(where: { text.take($0, from: &rest) })
            || text.after("generated", in: item) != nil
        {
            lines.append(text.text(item))
        } else if let name: Token = rest.popFirst() {
            add(column: text.value(name), rest)
        }
    }

    private mutating func add(column name: String, _ definition: ForeignText.Tokens) {
        var depth: Int = 0
        let written: ForeignText.Tokens = definition.prefix { token in
            depth +=
                token.isSymbol("(") || token.isSymbol("<") ? 1 : token.isSymbol(")") || token.isSymbol(">") ? -1 : 0
            return depth > 0 || !Self.clauseWords.contains { token.isWord($0, in: text.bytes) }
        }
        var rest: ForeignText.Tokens = definition[written.endIndex...]
        var line: String = "\(SQLText.typed(name)) \(type(written))"
        let before: [String: String] = options
        if text.take("as", from: &rest) {
            isForeign = true
            guard text.take("proctime", from: &rest) else {
                let formula: String = text.text(rest.prefix { !$0.isWord("comment", in: text.bytes) })
                if written.isEmpty { notes.append("Give \(name) its type.") }
                return lines.append(
                    "\(written.isEmpty ? SQLText.typed(name) + " …" : line) GENERATED ALWAYS AS (\(formula)) STORED")
            }
            return lines.append("\(SQLText.typed(name)) timestamptz DEFAULT now()")
        } else if text.take("metadata", from: &rest) {
            let field: String = text.after("from", in: rest)?.first.map(text.value) ?? name
            isForeign = true
            guard let option: String = Self.metadata[field] else {
                return notes.append("There is no column for \(field).")
            }
            options[option] = name
        } else if text.take("key", from: &rest) {
            options["key_column"] = name
        } else if text.take("headers", from: &rest) {
            options["headers_column"] = name
        } else if let end: Int = rest.firstIndex(where: { $0.isWord("enforced", in: text.bytes) }) {
            line += " " + text.text(rest[..<end].dropLast())
            isForeign = true
        } else if case let own = rest.prefix(while: { !$0.isWord("comment", in: text.bytes) }), !own.isEmpty {
            line += " " + text.text(own)
        }
        isForeign = isForeign || options != before
        lines.append(line)
    }

    private mutating func type(_ written: ForeignText.Tokens) -> String {
        var rest: ForeignText.Tokens = written
        if text.take("array <", from: &rest) {
            isForeign = true
            let element: String = type(rest.dropLast())
            return element == "jsonb" || element.hasSuffix("]") ? "jsonb" : element + "[]"
        }
        guard let first: Token = written.first, let own: String = Self.types[text.value(first)],
            !text.take("double precision", from: &rest)
        else { return text.text(written) }
        isForeign = true
        return own != "jsonb" && written.last?.isSymbol("]") == true ? own + "[]" : own
    }
}
