internal import Dataflow
internal import Reading

// Virtual topics in calls between nodes. This build needs only the table and the partitions that were found. Builds up
// to wire version 6 expect the settings of their three connectors, and send no more than these.

/// The settings of a virtual topic as builds up to wire version 6 read them.
package struct TopicSettings: Equatable, Sendable {
    fileprivate let kind: String
    fileprivate let value: any Hashable & Encodable & Sendable

    package init(kind: String, _ value: some Hashable & Encodable & Sendable) {
        (self.kind, self.value) = (kind, value)
    }

    package static func == (a: TopicSettings, b: TopicSettings) -> Bool {
        a.kind == b.kind && AnyHashable(a.value) == AnyHashable(b.value)
    }
}

extension TopicPlan.Origin: Codable {
    private struct Key: CodingKey {
        let stringValue: String
        var intValue: Int? { nil }

        init(_ name: String) { stringValue = name }
        init(stringValue: String) { self.stringValue = stringValue }
        init?(intValue: Int) { nil }
    }

    private struct Body: Decodable {
        var found: [String]?
        /// Of a Kafka topic, the settings have the partitions.
        var settings: Settings?

        struct Settings: Decodable { var starts: [Int64]? }

        enum CodingKeys: String, CodingKey {
            case found
            case settings = "_0"
        }
    }

    /// `{"stored": {}}`, or `{KIND: {"_0": settings, "found": […]}}`.
    package func encode(to encoder: any Encoder) throws {
        let settings = topic?.settings
        var outer = encoder.container(keyedBy: Key.self)
        var body = outer.nestedContainer(
            keyedBy: Key.self, forKey: Key(isStored ? "stored" : settings?.kind ?? "virtual"))
        if let settings { try body.encode(settings.value, forKey: Key("_0")) }
        if !found.isEmpty { try body.encode(found, forKey: Key("found")) }
    }

    package init(from decoder: any Decoder) throws {
        self.init()
        let outer = try decoder.container(keyedBy: Key.self)
        guard !outer.contains(Key("stored")), let kind = outer.allKeys.first else { return }
        let body = try outer.decode(Body.self, forKey: kind)
        (isStored, found) = (false, body.found ?? body.settings?.starts?.map { "\($0)" } ?? [])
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
        /// nil if the other fields say all.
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
