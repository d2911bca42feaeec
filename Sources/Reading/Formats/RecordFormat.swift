// The interfaces that a format, such as JSON or CSV, implements: `RecordFormat` describes it, a `RecordReader` converts
// input into the log's records, and a `RowWriter` writes rows for sinks. Formats are separate from connectors, so they
// can be combined freely.

/// A way to write rows as bytes. It knows no transport, so it works with files, Kafka and pushes alike.
///
/// Records are converted once, before they are appended. So a replay needs no format, unless its topic is virtual.
package protocol RecordFormat: Sendable {
    var description: FormatDescription { get }

    /// A reader for one file, request or topic.
    func reader(_ input: FormatInput) -> any RecordReader

    /// A writer for one batch of a sink. A format has one if its description has an `output`.
    func writer(_ output: FormatOutput) -> (any RowWriter)?

    /// The layout to assume for a table's records before any has been seen.
    func assumedLayout(for table: TableSchema) -> InputLayout

    /// Finds the layout from the first bytes of a file or request, without a byte order mark. nil if more are needed.
    ///
    /// - Parameter isWhole: no more bytes will follow.
    func layout(of sample: UnsafeRawBufferPointer, isWhole: Bool, for table: TableSchema) -> InputLayout?
}

extension RecordFormat {
    package func writer(_ output: FormatOutput) -> (any RowWriter)? { nil }

    package func assumedLayout(for table: TableSchema) -> InputLayout { InputLayout(linesOf: table) }

    package func layout(of sample: UnsafeRawBufferPointer, isWhole: Bool, for table: TableSchema) -> InputLayout? {
        assumedLayout(for: table)
    }
}

/// The formats that a node knows.
package struct FormatRegistry: Sendable {
    package var all: [any RecordFormat]

    package init(_ all: [any RecordFormat]) { self.all = all }

    package subscript(name: String) -> (any RecordFormat)? { all.first { $0.description.name == name } }

    /// The format in which a table's records arrive. No table with an unknown one is ever created.
    package func format(of table: TableSchema) -> any RecordFormat {
        table.options["format"].flatMap { self[$0] } ?? table.logForm
    }
}

// MARK: Reading

/// What a reader reads, and for which table.
package struct FormatInput: Sendable {
    /// See ``TableSchema/received``.
    package let table: TableSchema
    /// The names of the columns that an update may leave out.
    package let keepable: Set<String>
    /// The layout of a file or request. nil for messages, each of which is one record.
    package let layout: InputLayout?
    /// The columns that the transport fills, such as the one for Kafka's key.
    package let given: [ColumnSchema]
    /// Whether the key of a message is, as it is, the table's primary key.
    package let isKeyedByMessage: Bool

    package init(_ table: TableSchema, layout: InputLayout) {
        self.table = table.received
        self.layout = layout
        given = []
        isKeyedByMessage = false
        keepable = Self.keepable(in: table)
    }

    /// - Parameter keyColumn: the name of the given column that has the message's key.
    package init(messagesOf table: TableSchema, given: [ColumnSchema] = [], keyColumn: String? = nil) {
        self.table = table.received
        layout = nil
        self.given = given
        keepable = Self.keepable(in: table)
        isKeyedByMessage = table.primaryKey.count == 1 && table.columns[table.primaryKey[0]].name == keyColumn
    }

    private static func keepable(in table: TableSchema) -> Set<String> {
        !table.formatName.hasPrefix("debezium")
            ? [] : Set(table.columns.indices.filter(table.mayKeep).map { table.columns[$0].name })
    }

    /// The columns that records have.
    package var columns: [ColumnSchema] { table.columns.filter { own in !given.contains { $0.name == own.name } } }
}

/// Converts the records of one input. One task at a time uses it.
package protocol RecordReader: AnyObject {
    /// Adds one record to the builder: a row, a deletion or a refusal. `key` is the key of a message, if it has one.
    func read(
        _ record: UnsafeRawBufferPointer, key: UnsafeRawBufferPointer?, into builder: inout RecordBuilder
    ) -> RecordBuilder.Outcome

    /// Adds a message that has no value. By default, it deletes the row with its key.
    func read(onlyKey key: UnsafeRawBufferPointer?, into builder: inout RecordBuilder) -> RecordBuilder.Outcome

    /// The record of a file or request that begins at `start`. nil if it does not end in `text`, and more may come. By
    /// default, each line is a record.
    func next(in text: UnsafeRawBufferPointer, from start: Int, isLast: Bool) -> RecordCutter.Chunk?

    /// What the user should know about the last record of a file or request. By default, nothing.
    func note(onLast record: UnsafeRawBufferPointer) -> String?

    /// Whether each line that begins with a brace is a record that the log holds as it is.
    var keepsObjectLines: Bool { get }
}

extension RecordReader {
    package func read(
        onlyKey key: UnsafeRawBufferPointer?, into builder: inout RecordBuilder
    ) -> RecordBuilder.Outcome {
        builder.addDeletion(key: key)
    }

    package func next(in text: UnsafeRawBufferPointer, from start: Int, isLast: Bool) -> RecordCutter.Chunk? {
        RecordCutter().line(in: text, from: start, isLast: isLast)
    }

    package func note(onLast record: UnsafeRawBufferPointer) -> String? { nil }

    package var keepsObjectLines: Bool { false }
}

// MARK: Writing

/// What a writer writes.
package struct FormatOutput: Sendable {
    package let columns: [ColumnSchema]
    /// The columns that identify a row. Empty if rows have no known key.
    package let key: [Int]
    /// Whether the writer may be given removed rows.
    package let hasRemovals: Bool
    /// Whether each row becomes a message. Otherwise the rows of a file or request follow each other.
    package let isMessages: Bool
    /// Whether the batch was begun by a build up to wire version 6, whose bytes must come again.
    package var repeatsOldBatch = false
    /// The sink's options, of which some may be the format's.
    package var options: OptionValues?

    /// The column that readers would take for the mark of a removed row. nil if there is none, or if no reader looks
    /// for the mark.
    var markColumn: Int? {
        repeatsOldBatch || !hasRemovals && key.isEmpty ? nil : columns.firstIndex { $0.name == TombstoneMarker.name }
    }

    package init(columns: [ColumnSchema], key: [Int], hasRemovals: Bool, isMessages: Bool) {
        (self.columns, self.key, self.hasRemovals, self.isMessages) = (columns, key, hasRemovals, isMessages)
    }
}

/// Writes rows. The same row must always give the same bytes, because a batch may be written again.
package protocol RowWriter: AnyObject {
    /// Appends a row, without a line end.
    func append(_ columns: [Column], row: Int, isRemoved: Bool, to bytes: inout [UInt8])

    /// Appends the key of a message from the key's columns. By default, it is a JSON object.
    func appendKey(_ names: [String], _ columns: [Column], row: Int, to bytes: inout [UInt8])

    /// What a file or request begins with. By default, nothing.
    var header: [UInt8] { get }

    /// What follows each row in a file or request. By default, a line end.
    var rowEnd: [UInt8] { get }

    /// What makes one file or request of the rows, if that is more than putting them behind the header. By default,
    /// nil.
    func packer() -> (any RowPacker)?
}

/// Makes one file or request. Each call returns its next bytes.
package protocol RowPacker: AnyObject {
    /// - Parameter rows: as the ``RowWriter`` has written them, at least one.
    func pack(_ rows: [UInt8], count: Int) throws(PackingError) -> [UInt8]

    func finish() throws(PackingError) -> [UInt8]
}

package struct PackingError: Error {
    package let message: String

    package init(_ message: String) { self.message = message }
}

extension RowWriter {
    package func appendKey(_ names: [String], _ columns: [Column], row: Int, to bytes: inout [UInt8]) {
        JSONFormat.appendRow(names, columns, row: row, to: &bytes)
    }

    package var header: [UInt8] { [] }
    package var rowEnd: [UInt8] { [0x0A] }
    package func packer() -> (any RowPacker)? { nil }
}
