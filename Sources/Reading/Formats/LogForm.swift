/// Records arrive in many formats, such as Avro or Protobuf, but the log stores only JSON and CSV. Every other format
/// is converted before it is appended. This protocol is what those two formats must offer in addition: parsing stored
/// records into columns, and encoding rows as stored records. ``TableSchema/logForm`` picks the one that a table uses.
package protocol LogForm: RecordFormat {
    typealias RecordWriter = (_ row: Int, _ bytes: inout [UInt8]) -> Void

    func parser(for table: TableSchema) -> any RecordParser

    /// Returns a table definition whose parser reads only the primary key from the records of `table`.
    func keyTable(of table: TableSchema) -> TableSchema

    /// Returns a function that encodes a row as a record. `columns` has the values for the table's columns at
    /// `indexes`.
    func recordWriter(of table: TableSchema, _ indexes: [Int], _ columns: [Column]) -> RecordWriter

    /// The layout of a file for a table that keeps the oldest parsing rules (``ReadingRules/first``).
    func firstLayout(hasHeader: Bool) -> InputLayout
}

extension TableSchema {
    package var logForm: any LogForm {
        switch format {
        case .csv: CSVRecordFormat()
        case .json, .native: JSONRecordFormat()
        }
    }
}
