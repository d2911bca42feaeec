package import Dataflow
package import Log
package import Reading

// Converts messages in a table's input format into the records that the log stores. Some formats must first fetch
// something, such as the schema that a message names.

extension RecordSet.Lengths {
    /// The lengths of the record that a reader has just added to a builder, where it takes `bytes` bytes.
    package init(_ outcome: RecordBuilder.Outcome, bytes: Int) {
        let length = Int32(bytes)
        self.init(key: outcome == .deletion ? length : -1, value: outcome == .value ? length : -1)
    }
}

/// A reader that needs something from outside, such as the schemas that messages name.
package protocol FetchingReader: RecordReader {
    func fetch(for messages: RecordSet) async throws(ConnectorError)
}

extension RecordReader {
    /// Fetches what these messages need. Call it before they are read.
    package func prepare(for messages: RecordSet) async throws(ConnectorError) {
        try await (self as? any FetchingReader)?.fetch(for: messages)
    }
}

extension RecordSet {
    /// Like ``init(reading:as:for:)``, also for formats that must fetch something.
    package init(fetchingFor messages: [[UInt8]], as format: any RecordFormat, for table: TableSchema)
        async throws(ConnectorError)
    {
        let input: FormatInput = FormatInput(messagesOf: table)
        let reader: any RecordReader = format.reader(input)
        var all: RecordSet = RecordSet()
        for message in messages { all.append(value: message) }
        try await reader.prepare(for: all)
        self.init(reading: messages, input, reader)
    }

    /// Converts a table's messages into the records that the log stores, one for each message.
    package init(reading messages: [[UInt8]], as format: any RecordFormat, for table: TableSchema) {
        let input = FormatInput(messagesOf: table)
        self.init(reading: messages, input, format.reader(input))
    }

    private init(reading messages: [[UInt8]], _ input: FormatInput, _ reader: any RecordReader) {
        var builder = RecordBuilder(input)
        let lengths = messages.map { message in
            message.withUnsafeBytes { Lengths(reading: $0, key: nil, with: reader, into: &builder) }
        }
        self.init(bytes: builder.bytes, lengths: lengths)
    }
}

extension RecordSet.Lengths {
    /// Reads one message into the builder. A message that is too large is replaced by a record of its refusal, because
    /// the log might not accept it.
    package init(
        reading value: UnsafeRawBufferPointer?, key: UnsafeRawBufferPointer?, with reader: any RecordReader,
        into builder: inout RecordBuilder
    ) {
        let start = builder.bytes.count
        var outcome =
            if let value { reader.read(value, key: key, into: &builder) } else {
                reader.read(onlyKey: key, into: &builder)
            }
        let size = builder.bytes.count - start
        if size > SourceDecoder.recordBytesMax {
            builder.bytes.removeSubrange(start...)
            outcome = builder.addRefusal(
                value ?? key ?? .init(start: nil, count: 0),
                because: "the record has \(size) bytes; the limit is \(SourceDecoder.recordBytesMax)")
        }
        self.init(outcome, bytes: builder.bytes.count - start)
    }
}
