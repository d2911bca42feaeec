internal import Actors
internal import Dataflow
internal import Reading
internal import Synchronization

// The writing side that the formats with schemas share. It maps a sink's columns to the types that Avro, Protobuf and
// Parquet have in common, and wraps a sink so that its schemas are built and registered before the first row is
// written.

/// A column of a sink, in the terms that Avro, Protobuf and Parquet have in common.
struct SinkField: Sendable {
    /// The raw values are the letters by which the C wrapper of the Parquet library knows the kinds.
    enum Kind: Character, Sendable {
        case boolean = "b", integer = "i", bigint = "l", real = "f", double = "d", bytes = "y", decimal = "n"
        case date = "D", time = "t", timestamp = "T", timestamptz = "Z"
        /// These three are written as SQL's text.
        case text = "s", uuid = "u", document = "j"
    }

    let name: String
    let kind: Kind
    /// The type of the column's values, or of its elements if the column is a list.
    let type: DataType
    let isList: Bool
    let digits: NumericModifier

    init(_ column: ColumnSchema) {
        (name, type, isList) = (column.name, column.type.element ?? column.type, column.type.element != nil)
        digits = column.numeric ?? NumericModifier(precision: 0, scale: 0)
        kind =
            switch type {
            case .boolean: .boolean
            case .smallint, .integer: .integer
            case .bigint: .bigint
            case .real: .real
            case .double: .double
            case .bytea: .bytes
            case .numeric where (1...38).contains(digits.precision) && (0...digits.precision).contains(digits.scale):
                .decimal
            case .date: .date
            case .time: .time
            case .timestamp: .timestamp
            case .timestamptz: .timestamptz
            case .uuid: .uuid
            case .json, .jsonb: .document
            default: .text
            }
    }

    /// The field that marks a removed row, after all others.
    static func mark(beside columns: [ColumnSchema]) -> SinkField {
        let isTaken: Bool = columns.contains { $0.name == TombstoneMarker.name }
        return SinkField(ColumnSchema(name: isTaken ? TombstoneMarker.otherName : TombstoneMarker.name, type: .boolean))
    }

    /// The names with only letters, digits and underscores, all different.
    static func identifiers(_ names: [String]) -> [String] {
        var taken: Set<String> = []
        return names.map { name in
            let signs: [Character] = name.map { $0.isASCII && ($0.isLetter || $0.isNumber) ? $0 : "_" }
            var plain: String = (signs.first?.isNumber == false ? "" : "_") + String(signs)
            while !taken.insert(plain).inserted { plain += "_" }
            return plain
        }
    }

    /// Returns a value as an integer, for the kinds that are stored as whole numbers.
    static func integer(_ raw: UnsafeRawBufferPointer) -> Int {
        switch raw.count {
        case 1: Int(raw[0])
        case 2: Int(raw.loadUnaligned(as: Int16.self))
        case 4: Int(raw.loadUnaligned(as: Int32.self))
        default: raw.loadUnaligned(as: Int.self)
        }
    }

    /// Returns a decimal's digits as an integer without the point, or nil for NaN.
    func unscaled(_ raw: UnsafeRawBufferPointer, _ scratch: inout [UInt8]) -> Int128? {
        scratch.removeAll(keepingCapacity: true)
        TextFormat.append(type, raw, to: &scratch)
        guard scratch.allSatisfy({ $0 <= UInt8(ascii: "9") }) else { return nil }
        var number: Int128 = 0
        for byte in scratch where byte >= UInt8(ascii: "0") {
            number = number &* 10 &+ Int128(byte - UInt8(ascii: "0"))
        }
        let places: Int = scratch.firstIndex(of: UInt8(ascii: ".")).map { scratch.count - 1 - $0 } ?? 0
        for _ in min(places, digits.scale)..<digits.scale { number &*= 10 }
        return scratch.first == UInt8(ascii: "-") ? 0 &- number : number
    }
}

/// A format whose sinks write by a schema, which a registry may have to know first.
protocol SchemaWriting: PreparedFormat {
    var outbound: OutboundAccess { get }
    /// Whether a removed row needs a field that says so.
    var needsMark: Bool { get }

    /// - Parameter options: those of the sink, or none for a key.
    func layout(of fields: [SinkField], named name: String, options: [String: String]) throws(ConnectorError)
        -> any RowLayout
}

/// A schema for the rows of a sink.
protocol RowLayout: Sendable {
    var schema: SchemaText { get }
    /// What follows the registry's id in a message.
    var afterID: [UInt8] { get }

    func writer(isMessages: Bool) -> any RowWriter
}

extension SchemaWriting {
    var needsMark: Bool { true }

    func prepared(for sink: SinkDefinition, _ target: (any RecordFormat) throws(OptionError) -> any SinkTarget)
        throws(OptionError) -> any SinkTarget
    {
        let bound: SchemaSink.Format = SchemaSink.Format(description)
        let exact: ExactSink = ExactSink(sink: sink, format: self, target: try target(bound))
        return SchemaSink(sink: sink, format: self, bound: bound, target: exact)
    }
}

/// Makes a sink's schemas and registers them, before its target writes anything.
struct SchemaSink: SinkTarget {
    let sink: SinkDefinition
    let format: any SchemaWriting
    let bound: Format
    let target: any SinkTarget

    /// The connectors that move whole files or requests. All others move messages.
    static let filing: [String] = ["file", "s3", "http"]

    struct Written: Sendable {
        let layout: any RowLayout
        var prefix: [UInt8] = []
    }

    /// The format that the wrapped target writes with. It can make writers only once the schemas are registered.
    final class Format: RecordFormat {
        let description: FormatDescription
        let schemas: Mutex<(value: Written, key: Written?)?> = Mutex(nil)

        init(_ description: FormatDescription) { self.description = description }

        func reader(_ input: FormatInput) -> any RecordReader { UnpackedReader(input) }

        func writer(_ output: FormatOutput) -> (any RowWriter)? {
            guard let (value, key) = schemas.withLock({ $0 }) else { return nil }
            return output.isMessages ? MessageWriter(value, key: key) : value.layout.writer(isMessages: false)
        }
    }

    var knowsArrival: Bool { target.knowsArrival }
    var awaitsRecord: Bool { target.awaitsRecord }

    func notes() async -> [String] {
        let schema: String? = bound.schemas.withLock { $0?.value.layout.schema.text }
        let isUntold: Bool = sink.options["schema_registry"] == nil && sink.options["schema"] == nil
        return await target.notes() + [schema].compactMap { isUntold ? $0.map { "its schema is: \($0)" } : nil }
    }

    func foreignData() async throws(ConnectorError) -> String? { try await target.foreignData() }
    func replacesRows() async throws(ConnectorError) -> Bool { try await target.replacesRows() }

    func open(_ last: SinkRecord?) async throws(ConnectorError) -> Bool {
        try await register()
        return try await target.open(last)
    }

    func prepare(_ batch: SinkBatch) async throws(ConnectorError) -> String? {
        try await register()
        return try await target.prepare(batch)
    }

    func publish(_ batch: SinkBatch) async throws(ConnectorError) {
        try await register()
        try await target.publish(batch)
    }

    private func register() async throws(ConnectorError) {
        guard bound.schemas.withLock({ $0 == nil }) else { return }
        // Only Kafka's messages have keys of any bytes, and remove a row by themselves.
        let hasKeys: Bool = sink.connector == "kafka" && !sink.key.isEmpty
        let name: String = SinkField.identifiers([sink.name])[0]
        let mark: [SinkField] = sink.isAppendOnly || hasKeys || !format.needsMark ? [] : [.mark(beside: sink.columns)]
        var value: Written = Written(
            layout: try format.layout(
                of: sink.messageValue.map { SinkField(sink.columns[$0]) } + mark, named: name, options: sink.options))
        var key: Written?
        if let registry = SchemaRegistry(sink.options, format.outbound) {
            let subject: String = sink.options["schema_subject"] ?? (sink.options["topic"] ?? sink.name) + "-value"
            value.prefix = SchemaRegistry.prefix(try await registry.register(value.layout.schema, as: subject))
            value.prefix += value.layout.afterID
            if sink.connector == "kafka", !sink.messageKey.isEmpty, sink.keyFormat == nil {
                let fields: [SinkField] = sink.messageKey.map { SinkField(sink.columns[$0]) }
                let layout: any RowLayout = try format.layout(of: fields, named: name + "_key", options: [:])
                let stem: String = subject.hasSuffix("-value") ? String(subject.dropLast(6)) : subject
                let id: Int32 = try await registry.register(layout.schema, as: stem + "-key")
                key = Written(layout: layout, prefix: SchemaRegistry.prefix(id) + layout.afterID)
            }
        }
        bound.schemas.withLock { $0 = (value, key) }
    }

    /// Refuses a registry for files, which have no place for its ids.
    @Sendable static func check(_ connector: String, _ options: [String: String]) throws(OptionProblem) {
        try SchemaRegistry.check(options)
        guard filing.contains(connector), options["schema_registry"] != nil else { return }
        throw OptionProblem(
            "option \"schema_registry\" is for messages, but the connector \"\(connector)\" writes files or requests",
            option: "schema_registry")
    }
}

extension TableSchema {
    /// Whether its connector reads whole files, requests or answers.
    var readsFiles: Bool { SchemaSink.filing.contains(connector) || connector == "api" && options["mode"] != "events" }
}

private final class MessageWriter: RowWriter {
    private let value: (prefix: [UInt8], writer: any RowWriter)
    private let key: (prefix: [UInt8], writer: any RowWriter)?

    init(_ value: SchemaSink.Written, key: SchemaSink.Written?) {
        self.value = (value.prefix, value.layout.writer(isMessages: true))
        self.key = key.map { ($0.prefix, $0.layout.writer(isMessages: true)) }
    }

    func append(_ columns: [Column], row: Int, isRemoved: Bool, to bytes: inout [UInt8]) {
        bytes += value.prefix
        value.writer.append(columns, row: row, isRemoved: isRemoved, to: &bytes)
    }

    func appendKey(_ names: [String], _ columns: [Column], row: Int, to bytes: inout [UInt8]) {
        guard let key else { return JSONFormat.appendRow(names, columns, row: row, to: &bytes) }
        bytes += key.prefix
        key.writer.append(columns, row: row, isRemoved: false, to: &bytes)
    }
}
