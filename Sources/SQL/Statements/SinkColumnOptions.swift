internal import Dataflow

/// Rewrites the options of a sink that name columns of its input, such as `key_columns`, when these columns are
/// renamed. The sink then keeps writing the same columns to the same places in its target.
struct SinkColumnOptions {
    private static let lists: Set<String> = ["key_columns", "value_columns"]
    /// The options in whose values `{name}` stands for the value of a column.
    private static let templates: Set<String> = ["routing_key", "topic", "subject", "key"]

    private let options: [String: String]
    /// The next name of each renamed column.
    private let names: [String: String]

    init(_ options: [String: String], renaming names: [String: String]) {
        self.options = options
        self.names = names.filter { $0.key != $0.value }
    }

    /// The options that need other values to mean the same columns, with these values.
    var followed: [String: String] {
        var changed: [String: String] = [:]
        for (option, value) in options {
            var next: String = value
            if Self.lists.contains(option) {
                let items: [String] = Self.items(of: value)
                guard items.contains(where: { names[$0] != nil }) else { continue }
                next = items.map { names[$0] ?? $0 }.joined(separator: ", ")
            } else if Self.templates.contains(option) {
                next = renamed(inTemplate: value)
            } else if option.hasSuffix("_column") {
                next = names[value] ?? value
            }
            if next != value { changed[option] = next }
        }
        return changed
    }

    /// Whether the keys of the sink's messages contain the name of a renamed column, so that the same row would get
    /// another key after the renaming.
    var changesKeys: Bool {
        guard followed["key_columns"] != nil else { return false }
        let isOneColumn: Bool = options["key_columns"]?.contains(",") == false
        return !["text", "java"].contains(options["key_format"] ?? (isOneColumn ? "text" : ""))
    }

    /// Whether two values of an option say the same. The spaces in a list do not count.
    static func areSame(_ first: String?, _ second: String?, in option: String) -> Bool {
        lists.contains(option) ? first.map(items) == second.map(items) : first == second
    }

    private static func items(of list: String) -> [String] {
        list.split(separator: ",").map { $0.split(separator: " ").joined(separator: " ") }
    }

    private func renamed(inTemplate template: String) -> String {
        var text: String = ""
        var rest: Substring = template[...]
        while let brace: Substring.Index = rest.firstIndex(of: "{") {
            text += rest[...brace]
            rest = rest[brace...].dropFirst()
            // Two braces stand for one.
            let length: Int = rest.first == "{" ? 1 : rest.prefix { $0 != "}" }.count
            let part = String(rest.prefix(length))
            text += rest.first == "{" ? part : names[part] ?? part
            rest = rest.dropFirst(length)
        }
        return text + rest
    }
}

extension Relation {
    /// Returns this sink's CREATE statement with its options rewritten for the renamed columns of its input. Returns
    /// nil if no option needs to change.
    func statement(ofSinkFollowing change: RelationChange, in catalog: Catalog) throws(Failure) -> String? {
        guard case .sink(let sink)? = catalog.state.node(node)?.kind, sink.deadLetters == nil, !catalog.hasFormerNodes,
            catalog.state.input(ofSink: self)?.id == change.old.id
        else { return nil }
        let names = Dictionary(
            uniqueKeysWithValues: change.newNames.map { (change.old.columns[$0.key].name, $0.value) })
        let options = SinkColumnOptions(sink.options, renaming: names)
        guard !options.changesKeys else {
            throw Failure(
                .dependentObjectsStillExist,
                "sink \"\(name)\" writes the names of its key_columns into the keys of its records, so these columns cannot be renamed",
                hint: "Drop the sink first, or let it read a view that keeps the names.")
        }
        let values: [OptionValue] = options.followed.sorted { $0.key < $1.key }.map { ($0.key, $0.value) }
        guard !values.isEmpty else { return nil }
        return try DefinitionSyntax(parsing: DefinitionPrinter(self, catalog).presentStatement).text(setting: values)
    }
}
