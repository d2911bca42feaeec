internal import Dataflow
internal import Glibc
internal import Reading

/// Turns a row from Debezium's JSON into the JSON object that a table reads. Debezium encodes some values in its own
/// way, such as a date as a number of days. This class matches the row's fields to the table's columns, and has
/// ``DebeziumValues`` decode each value. Fields without a column stay as they are.
///
/// It also handles the placeholder that Debezium sends for a large value which an update has not changed. The value is
/// then taken from the change's `before`, or the column keeps its stored value.
final class DebeziumRows {
    /// The row that was decoded last.
    private(set) var text: [UInt8] = []
    /// The columns of the last row whose values Debezium has left out.
    private(set) var kept: [String] = []

    private let columns: [ColumnSchema]
    /// The columns that can keep their stored values.
    private let keepable: Set<String>
    private let key: Set<String>
    /// Whether the key's values are decoded. This is false for a table of an early version of Dataprism, which stored
    /// keys undecoded. New changes must go on finding these rows.
    private let decodesKey: Bool
    private var values: DebeziumValues
    private var fields = JSONFields()
    private var former = JSONFields()
    /// The last schema, and the encodings that it names. Records of a topic rarely differ in it.
    private var schema: [UInt8] = []
    private var encodings: [String: DebeziumEncoding] = [:]
    /// What is known of the field in each place of the last row.
    private var slots: [Slot] = []

    private struct Slot {
        var name: [UInt8]
        /// The column's index. nil if there is none.
        var column: Int?
        var isKey: Bool
        var encoding: DebeziumEncoding
    }

    init(_ input: FormatInput) {
        columns = input.columns
        key = Set(input.table.primaryKey.map { input.table.columns[$0].name })
        let mayKeep: Bool = input.table.rules.keepsUnchangedColumns && !key.isEmpty
        keepable = mayKeep ? input.keepable : []
        decodesKey = input.table.rules.decodesDebeziumValues
        values = DebeziumValues(input.table.options)
        values.takesPlausibleMilliseconds = !decodesKey
    }

    /// Sets the schema of the next row: that of a whole change, or that of the row itself.
    func use(_ next: UnsafeRawBufferPointer?, isEnvelope: Bool) {
        let next = next ?? UnsafeRawBufferPointer(start: nil, count: 0)
        if next.count == schema.count, next.baseAddress.map({ memcmp($0, schema, next.count) == 0 }) ?? true { return }
        schema = Array(next)
        encodings = DebeziumEncoding.fields(of: schema, isEnvelope: isEnvelope)
        slots = []
    }

    /// Sets ``text``. `before` is the row as it was, for values that Debezium has left out.
    func decode(
        _ row: UnsafeRawBufferPointer, before: UnsafeRawBufferPointer?, onlyKey: Bool, isUpdate: Bool = false
    ) throws(RecordRefusal) {
        text.removeAll(keepingCapacity: true)
        kept.removeAll(keepingCapacity: true)
        guard fields.read(row) else { return text.append(contentsOf: row) }
        // No real value grows so much, and what is longer than a record would be refused later.
        values.bytesMax = min(16 * (row.count + schema.count + (before?.count ?? 0)), SourceDecoder.recordBytesMax)
        text.append(UInt8(ascii: "{"))
        for (place, field) in fields.fields.enumerated() {
            if place >= slots.count || !slots[place].name.elementsEqual(field.name) {
                slots.replaceSubrange(place..<min(place + 1, slots.count), with: [slot(of: field.name)])
            }
            if place > 0 { text.append(UInt8(ascii: ",")) }
            text.append(UInt8(ascii: "\""))
            text.append(contentsOf: field.name)
            text.append(contentsOf: "\":".utf8)
            guard let index = slots[place].column, slots[place].isKey ? decodesKey : !onlyKey else {
                text.append(contentsOf: field.value)
                continue
            }
            do throws(RecordRefusal) {
                let column = DebeziumValues.Target(type: columns[index].type, scale: columns[index].numeric?.scale)
                guard let value: UnsafeRawBufferPointer = available(field, before) else {
                    try keep(columns[index].name, isUpdate: isUpdate)
                    continue
                }
                try values.append(value, slots[place].encoding, as: column, to: &text)
            } catch {
                throw RecordRefusal("column \"\(columns[index].name)\": \(error.message)")
            }
        }
        guard text.count <= values.bytesMax else {
            throw RecordRefusal("the row grows to more than \(values.bytesMax) bytes")
        }
        text.append(UInt8(ascii: "}"))
    }

    private func slot(of field: UnsafeRawBufferPointer) -> Slot {
        let name = DebeziumEncoding.name(written: field)
        let column =
            columns.firstIndex { $0.name == name } ?? columns.firstIndex { $0.name.lowercased() == name.lowercased() }
        return Slot(
            name: Array(field), column: column, isKey: column.map { key.contains(columns[$0].name) } ?? false,
            encoding: encodings[name] ?? .unknown)
    }

    // MARK: Values that were left out

    /// PostgreSQL does not tell a large value that an update has left as it was. Debezium writes this in its place: as
    /// a text, as bytes, or in an array or map.
    private static let marks: [[UInt8]] = {
        let text = "\"__debezium_unavailable_value\""
        let numbers = text.utf8.dropFirst().dropLast().map { "\($0)" }.joined(separator: ",")
        let bytes = "\"X19kZWJleml1bV91bmF2YWlsYWJsZV92YWx1ZQ==\""
        let map = "{\(text):\(text)}"
        return [
            text, bytes, "[\(text)]", "[\(bytes)]", "[\(numbers)]", map, "\"\(map.replacing("\"", with: "\\\""))\"",
            "[\"b68a35a7-17ad-35b3-af2a-ae46edb4545a\"]",
        ].map { Array($0.utf8) }
    }()

    private static func isMark(_ value: UnsafeRawBufferPointer) -> Bool {
        (30...200).contains(value.count) && marks.contains { value.lazy.filter { $0 > 0x20 }.elementsEqual($0) }
    }

    /// Returns a field's value, or nil if the record does not have the value.
    private func available(_ field: JSONFields.Field, _ before: UnsafeRawBufferPointer?) -> UnsafeRawBufferPointer? {
        guard Self.isMark(field.value) else { return field.value }
        // If `before` has only the key, its other columns are NULL, and a large value is never NULL.
        if let before, former.read(before), let old = former.fields.first(where: { $0.name.elementsEqual(field.name) }),
            !Self.isMark(old.value), old.value.count > 4
        {
            return old.value
        }
        return nil
    }

    private func keep(_ column: String, isUpdate: Bool) throws(RecordRefusal) {
        guard isUpdate, keepable.contains(column) else {
            throw RecordRefusal(
                "Debezium has left out a large value that did not change, so the row stays as it was. Run ALTER TABLE … "
                    + "REPLICA IDENTITY FULL in the database, or "
                    + (isUpdate
                        ? "declare the column without NOT NULL, among the first \(UpsertWeight.keptColumnsMax), and let no generated column read it"
                        : "leave the column out here"))
        }
        kept.append(column)
        text.append(contentsOf: "null".utf8)
    }
}
