package import Dataflow
internal import SQL

/// A statement that writes rows must not break a unique or foreign key. For one such key, this hash table collects the
/// distinct values that the statement meets, such as the e-mail addresses that it inserts, so that each value is
/// checked only once at the statement's end. For `ON CONFLICT`, the table also records whether a value is absent, is
/// present in an existing row, or was written by this statement.
final class KeyValues {
    enum KeyStatus { case absent, present, written }

    let key: TableKey
    private let parts: [CompiledExpression]
    private let table: KeyTable
    /// The status of each value, indexed by the value's slot in the hash table.
    var marks: [KeyStatus] = []
    /// The values that are checked at the statement's end, each once.
    private(set) var noted: [Delta] = []
    private var notedBytes: Int = 0

    init(_ key: TableKey) throws(SessionError) {
        self.key = key
        parts = try key.values.map(RowRules.compile)
        table = KeyTable(encoder: KeyEncoder(types: key.values.map(\.type), equality: .sql))
    }

    var byteCount: Int { table.byteCount + marks.count + notedBytes }

    /// The key's values for rows that begin with the table's columns.
    func values(of rows: Delta) throws(SessionError) -> Delta {
        Delta(
            columns: try parts.map { part throws(SessionError) in try RowRules.evaluate(part, rows) }, count: rows.count
        )
    }

    /// Returns the slot of each value, and adds the new values. A value with a NULL gets -1, because it equals no
    /// other.
    func slots(of values: Delta) -> [Int32] {
        var slots: [Int32] = Array(repeating: 0, count: values.count)
        table.findOrInsert(table.encoder.encode(values.columns, count: values.count), &slots)
        marks.append(contentsOf: repeatElement(KeyStatus.absent, count: Int(table.slotEnd) - marks.count))
        for column in values.columns where column.validity != nil {
            for row in slots.indices where column.isNull(row) { slots[row] = -1 }
        }
        return slots
    }

    /// Whether the key's value in any of `rows` differs from that in the row of `partners` with the same index.
    func differ(_ rows: Delta, _ partners: Delta) throws(SessionError) -> Bool {
        let own: Delta = try values(of: rows)
        let others: Delta = try values(of: partners)
        return slots(of: own) != slots(of: others)
    }

    /// Notes the key's values in `rows` for the check at the statement's end, unless the same row of `others` has the
    /// same value. With `keepsBoth`, the values of `others` follow as further columns.
    func note(_ rows: Delta, beside others: Delta?, keepsBoth: Bool = false) throws(SessionError) {
        var values: Delta = try values(of: rows)
        var slots: [Int32] = slots(of: values)
        if let others {
            let partners: Delta = try self.values(of: others)
            for (row, slot) in self.slots(of: partners).enumerated() where slots[row] == slot { slots[row] = -1 }
            if keepsBoth { values.columns += partners.columns }
        }
        let new: Delta = values.kept { slots[$0] >= 0 && exchange(&marks[Int(slots[$0])], with: .written) == .absent }
        if new.count > 0 { noted.append(new) }
        notedBytes += new.byteCount
    }
}

extension TableSchema {
    /// The primary key of a row, as text.
    package func key(of rows: Delta, _ row: Int) -> [UInt8] {
        var text: [UInt8] = []
        RowText.append(primaryKey.map { rows.columns[$0] }, row: row, to: &text)
        return text
    }
}
