internal import Dataflow
internal import Reading

// A *virtual* topic holds a table's records outside the log: they are generated, or read in place, as from files. Every
// node that reads such a topic must be told about it, but the connector's object cannot be sent. So these `Codable`
// conformances send only what a node needs to make that object again: the table, and the partitions that were found
// when the table was created.

extension TopicPlan.Origin: Codable {
    private struct Key: CodingKey {
        let stringValue: String
        var intValue: Int? { nil }

        init(_ name: String) { stringValue = name }
        init(stringValue: String) { self.stringValue = stringValue }
        init?(intValue: Int) { nil }
    }

    private struct Body: Codable {
        var found: [String]?
    }

    /// `{"stored": {}}`, or `{"virtual": {"found": […]}}`.
    package func encode(to encoder: any Encoder) throws {
        var outer = encoder.container(keyedBy: Key.self)
        try outer.encode(Body(found: found.isEmpty ? nil : found), forKey: Key(isStored ? "stored" : "virtual"))
    }

    package init(from decoder: any Decoder) throws {
        self.init()
        let outer = try decoder.container(keyedBy: Key.self)
        guard !outer.contains(Key("stored")), let kind = outer.allKeys.first else { return }
        isStored = false
        found = try outer.decode(Body.self, forKey: kind).found ?? []
    }
}

extension TopicOpening: Codable {
    private struct Wire: Codable {
        var files: [String]
        var isCSV: Bool
        var hasHeader: Bool
        var isFollowed: Bool
        var appendTime: Int64
        var layouts: [InputLayout]?
        var encoding: String?
        /// The table's schema. nil if it follows from the other fields.
        var table: TableSchema?

        /// Files of JSON and CSV are read by their layouts, whatever the columns are.
        var impliedTable: TableSchema {
            var options = ["header": "\(hasHeader)", "follow": "\(isFollowed)"]
            options["encoding"] = encoding
            return TableSchema(
                name: "", topic: "", columns: [], format: isCSV ? .csv : .json, connector: "file", options: options,
                rules: layouts == nil ? ReadingRules.first : ReadingRules.lenient)
        }
    }

    package func encode(to encoder: any Encoder) throws {
        var wire = Wire(
            files: partitions, isCSV: table.format == .csv, hasHeader: ReadingOptions(table.options).header ?? false,
            isFollowed: ["true", "on", "yes", "1"].contains(table.options["follow"]), appendTime: created,
            layouts: layouts, encoding: table.options["encoding"])
        if table != wire.impliedTable { wire.table = table }
        try wire.encode(to: encoder)
    }

    package init(from decoder: any Decoder) throws {
        let wire = try Wire(from: decoder)
        self.init(
            table: wire.table ?? wire.impliedTable, partitions: wire.files, created: wire.appendTime,
            layouts: wire.layouts)
    }
}
