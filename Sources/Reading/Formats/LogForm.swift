/// A format in which the log holds records, so that workers decode it. Every other format is converted to one of these.
package protocol LogForm: RecordFormat {
    typealias RecordWriter = (_ row: Int, _ bytes: inout [UInt8]) -> Void

    func parser(for table: TableSchema) -> any RecordParser

    /// A table that reads only the key from the records of this one.
    func keyTable(of table: TableSchema) -> TableSchema

    /// Writes the records of rows that have values for some of the table's columns.
    func recordWriter(of table: TableSchema, _ indexes: [Int], _ columns: [Column]) -> RecordWriter

    /// How a table with the first reading rules reads a file.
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
