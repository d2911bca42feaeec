internal import Actors
internal import Dataflow
internal import Log
internal import Reading

/// Makes the *envelope* of each record that a Kafka sink writes: its partition, timestamp and headers, taken from the
/// row's columns. The type also declares and checks the sink options that choose these columns, the key and the value.
struct KafkaEnvelopes {
    /// The envelope of each record. The list is empty if the producer's defaults are enough.
    private(set) var all: [KafkaEnvelope] = []
    private let time: Int?
    private let headers: Int?
    /// The hidden column that holds the partition of Dataprism's table from which a row came. Only a sink that keeps
    /// the order of its records has it.
    private let partition: Int?
    private var fields = JSONFields()
    private var text: [UInt8] = []

    static let options: [ConnectorOption] = [
        ConnectorOption(
            "key_columns", .text,
            "The columns of each record's key, separated by commas. By default, they are the key of the rows."),
        ConnectorOption(
            "key_format", .oneOf(KafkaKeyReader.formats),
            "How keys are written. By default, one chosen column is `text`, and other keys are records."),
        ConnectorOption(
            "value_columns", .text, "The columns of each record's value, separated by commas. By default, all."),
        ConnectorOption(
            KafkaPart.time.name, .text, "The column with each record's time. By default, it is the time of sending."),
        ConnectorOption(
            KafkaPart.headers.name, .text, "The `json` or `jsonb` column with each record's headers, as an object."),
    ]

    @Sendable static func check(_ options: [String: String], _ columns: [ColumnSchema], _ key: [Int])
        throws(OptionProblem)
    {
        for name in ["key_columns", "value_columns"] {
            guard let list: String = options[name], columns.places(of: list).map({ Set($0).count == $0.count }) != true
            else { continue }
            throw OptionProblem(
                "option \"\(name)\" is \"\(list)\", but must list columns, each of them once",
                hint: "The columns are \(columns.map(\.name).joined(separator: ", ")).", option: name)
        }
        try KafkaPart.time.check(options, columns, types: [.timestamp, .timestamptz])
        try KafkaPart.headers.check(options, columns, types: KafkaPart.headers.types)
        let chosen: [Int] = columns.places(of: options["key_columns"]) ?? key
        guard key.isEmpty || Set(chosen) == Set(key) else {
            throw OptionProblem(
                "the rows have the key (\(key.map { columns[$0].name }.joined(separator: ", "))), so their records must have it too",
                hint:
                    "With another key, one row would replace or delete another. Group the rows by that key in a view.",
                option: "key_columns")
        }
        try KafkaKeyReader.check(options, keyWidth: chosen.count, naming: "key_columns")
    }

    init(_ sink: SinkDefinition) {
        time = sink.columns.firstIndex { $0.name == sink.options[KafkaPart.time.name] }
        headers = sink.columns.firstIndex { $0.name == sink.options[KafkaPart.headers.name] }
        partition = sink.isOrdered == true ? sink.columns.count : nil
    }

    mutating func add(_ changes: Delta, row: Int, hasKey: Bool) {
        guard time != nil || headers != nil || partition != nil else { return }
        func column(_ place: Int?) -> Column? {
            place.flatMap { changes.columns[$0].isNull(row) ? nil : changes.columns[$0] }
        }
        var envelope = KafkaEnvelope()
        // Without a key, only this keeps the events of a partition in order.
        if !hasKey { envelope.partition = column(partition)?.withRaw(row, SinkField.integer) }
        // Kafka has no times before 1970, and librdkafka takes 0 for the present.
        envelope.time = column(changes.weight(at: row) < 0 ? nil : time).map {
            max(Int64($0.withRaw(row, SinkField.integer)), 1000)
        }
        if let own: Column = column(headers) { envelope.headers = headers(in: own, row: row) }
        all.append(envelope)
    }

    /// Reads a row's headers, in the form in which a source writes them. A value that is not an object becomes one
    /// header with the name `value`.
    private mutating func headers(in column: Column, row: Int) -> [KafkaHeader] {
        text.removeAll(keepingCapacity: true)
        JSONFormat.append(column, row: row, to: &text)
        guard !text.elementsEqual("null".utf8) else { return [] }
        return text.withUnsafeBytes { document in
            guard fields.read(document) else { return [KafkaHeader(name: "value", value: Array(document))] }
            return fields.fields.map { field in
                let quoted = UnsafeRawBufferPointer(
                    start: field.name.baseAddress?.advanced(by: -1), count: field.name.count + 2)
                return KafkaHeader(
                    name: FieldPath.text(of: quoted) ?? "", value: FieldPath.text(of: field.value).map(Self.bytes))
            }
        }
    }

    private static func bytes(of value: String) -> [UInt8] {
        let text: [UInt8] = Array(value.utf8)
        guard value.hasPrefix("\\x"), text.count.isMultiple(of: 2) else { return text }
        let bytes: [UInt8] = stride(from: 2, to: text.count, by: 2).compactMap {
            UInt8(String(decoding: text[$0..<$0 + 2], as: UTF8.self), radix: 16)
        }
        let isText: Bool = !bytes.contains(0) && String(validating: bytes, as: UTF8.self) != nil
        return bytes.count == text.count / 2 - 1 && !isText ? bytes : text
    }
}
