/// Builds the records that are appended to the log. The reader of every input format writes through it, so that all
/// formats give records of the same form. A reader adds exactly one record for each record that it reads.
///
/// A row is a JSON object. Its values are checked later, when workers decode it.
package struct RecordBuilder {
    /// What the bytes of a record are.
    package enum Outcome {
        case value
        /// The values are the key of a row to delete.
        case deletion
        /// There are none: the message had neither key nor value.
        case nothing
    }

    /// A column that the transport fills, and its value for the next record.
    package struct Given {
        package let name: [UInt8]
        package let type: DataType
        package var value: [UInt8] = []
        package var isNull = true
    }

    /// The records so far.
    package var bytes: [UInt8] = []
    /// In the order of ``FormatInput/given``.
    package var given: [Given]
    /// False if the table also gets records that are neither before nor after these, as from other Kafka partitions.
    package var isInOneOrder: Bool = true

    private let form: InputLayout.Form
    /// The primary key, if it is one column.
    private let keyColumn: (name: [UInt8], type: DataType)?
    private let isKeyedByMessage: Bool
    private var fields = JSONFields()
    /// The row that is being built.
    private var object: [UInt8] = []

    package init(_ input: FormatInput) {
        let table = input.table
        given = input.given.map { Given(name: Array($0.name.utf8), type: $0.type) }
        form = (input.layout ?? InputLayout(linesOf: table)).form
        let key = table.primaryKey.count == 1 ? table.columns[table.primaryKey[0]] : nil
        keyColumn = key.map { (Array($0.name.utf8), $0.type) }
        isKeyedByMessage = input.isKeyedByMessage
    }

    // MARK: Whole records

    /// Adds a record that becomes a dead letter with this message.
    package mutating func addRefusal(_ record: UnsafeRawBufferPointer, because message: String) -> Outcome {
        RefusedRecord.append(record, because: message, to: &bytes)
        return .value
    }

    /// Adds a JSON object as a row, or as a deletion if it has the mark for that.
    ///
    /// - Parameter isRow: it is known to be no deletion, whatever its fields are called.
    package mutating func addObject(_ record: UnsafeRawBufferPointer, isRow: Bool = false) -> Outcome {
        let form: InputLayout.Form = isRow ? .object : form
        // What is no object is refused later, as it is.
        guard !given.isEmpty, fields.read(record) else { return Self.append(record, form, to: &bytes) }
        beginRow()
        for field in fields.fields where !given.contains(where: { field.name.elementsEqual($0.name) }) {
            if object.count > 1 { object.append(UInt8(ascii: ",")) }
            object.append(UInt8(ascii: "\""))
            object.append(contentsOf: field.name)
            object.append(contentsOf: "\":".utf8)
            object.append(contentsOf: field.value)
        }
        object.append(UInt8(ascii: "}"))
        return object.withUnsafeBytes { Self.append($0, form, to: &bytes) }
    }

    private static func append(
        _ record: UnsafeRawBufferPointer, _ form: InputLayout.Form, to bytes: inout [UInt8]
    ) -> Outcome {
        var end = record.count
        while form != .asIs, end > 0, record[end - 1] <= 0x20 { end -= 1 }
        let record = UnsafeRawBufferPointer(rebasing: record[..<end])
        let mark: TombstoneMarker.Reading =
            switch form {
            case .marked: TombstoneMarker.isSet(in: record) ? .deleted : .kept
            case .objectWithMark: TombstoneMarker.read(record, readsDebezium: false)
            case .objectWithAnyMark: TombstoneMarker.read(record, readsDebezium: true)
            case .objectWithOtherMark: TombstoneMarker.read(record, readsUsual: false, readsDebezium: true)
            default: .kept
            }
        if mark == .malformed {
            RefusedRecord.append(record, because: "the deletion mark must be true, false, 1 or 0", to: &bytes)
            return .value
        }
        bytes.append(contentsOf: record)
        // The whole object serves as the key, since only the key's columns of a tombstone are read.
        return mark == .deleted ? .deletion : .value
    }

    /// Deletes the row with a key: a JSON object with the key's columns, or else the value of its only column.
    package mutating func addDeletion(key: UnsafeRawBufferPointer?) -> Outcome {
        guard let key else { return .nothing }
        if keyColumn == nil, RecordMarker.isMarked(key) {
            return addRefusal(key, because: "the record deletes a row, but its key cannot be read")
        }
        guard let keyColumn, isKeyedByMessage || key.first != UInt8(ascii: "{") else {
            bytes.append(contentsOf: key)
            return .deletion
        }
        object.removeAll(keepingCapacity: true)
        object.append(UInt8(ascii: "{"))
        if !isKeyedByMessage, key.first == UInt8(ascii: "\"") {
            keyColumn.name.withUnsafeBytes { Self.appendName($0, to: &object) }
            object.append(contentsOf: key)
        } else {
            keyColumn.name.withUnsafeBytes { addField($0, key, as: keyColumn.type) }
        }
        return endRow(isDeleted: true)
    }

    /// Deletes all rows of an upsert table. It needs ``ReadingRules/origins``.
    package mutating func addTruncation() -> Outcome {
        bytes.append(contentsOf: RecordMarker.key([.truncate]))
        return .deletion
    }

    /// The JSON in the key of a message. A key that a column holds as it is stays whole.
    package func withoutRegistryPrefix(_ key: UnsafeRawBufferPointer?) -> UnsafeRawBufferPointer? {
        isKeyedByMessage ? key : key.map(RegistryPrefix.json)
    }

    // MARK: Rows of fields

    /// Begins a row. ``addField(_:_:as:)`` fills it, and ``endRow(isDeleted:)`` adds it.
    package mutating func beginRow() {
        object.removeAll(keepingCapacity: true)
        object.append(UInt8(ascii: "{"))
        for column in given {
            column.name.withUnsafeBytes { name in
                column.value.withUnsafeBytes { addField(name, column.isNull ? nil : $0, as: column.type) }
            }
        }
    }

    /// Gives the column with this name a value. nil is NULL.
    ///
    /// - Parameter type: by default, the value is a text as SQL reads it for the column. For `bytea`, it is the bytes
    ///   themselves. For `json` and `jsonb`, it is a document if it begins like one.
    package mutating func addField(
        _ name: UnsafeRawBufferPointer, _ value: UnsafeRawBufferPointer?, as type: DataType = .text
    ) {
        Self.appendName(name, to: &object)
        guard let value else { return object.append(contentsOf: "null".utf8) }
        let isDocument = value.first == UInt8(ascii: "{") || value.first == UInt8(ascii: "[")
        switch type {
        case .json where isDocument, .jsonb where isDocument: object.append(contentsOf: value)
        case .bytea: Self.appendBytea(value, to: &object)
        default: JSONFormat.appendString(value.bindMemory(to: UInt8.self), to: &object)
        }
    }

    /// Adds the row, or the deletion of the row with its key.
    package mutating func endRow(isDeleted: Bool = false) -> Outcome {
        bytes.append(contentsOf: object)
        bytes.append(UInt8(ascii: "}"))
        return isDeleted ? .deletion : .value
    }

    private static func appendName(_ name: UnsafeRawBufferPointer, to object: inout [UInt8]) {
        if object.count > 1 { object.append(UInt8(ascii: ",")) }
        JSONFormat.appendString(name.bindMemory(to: UInt8.self), to: &object)
        object.append(UInt8(ascii: ":"))
    }

    /// Appends bytes as the JSON string that a `bytea` column reads.
    package static func appendBytea(_ value: UnsafeRawBufferPointer, to text: inout [UInt8]) {
        text.append(contentsOf: "\"\\\\x".utf8)
        for byte in value {
            text.append(digits[Int(byte >> 4)])
            text.append(digits[Int(byte & 15)])
        }
        text.append(UInt8(ascii: "\""))
    }

    private static let digits = Array("0123456789abcdef".utf8)
}
