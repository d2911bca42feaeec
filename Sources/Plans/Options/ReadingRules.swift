/// The numbered versions of the rules that turn text into values. A table keeps the rules that it was created with, so
/// that a replay gives the same rows.
package enum ReadingRules {
    /// A JSON value must have the type of its column, a field the exact name of its column, and CSV records the columns
    /// in order.
    package static let first = 1
    /// Also reads what people and spreadsheets write (``InputLayout``, ``InputText``).
    package static let lenient = 2
    /// Also reads Debezium's encodings of values, binary headers, and messages with the prefix of a schema registry.
    package static let messages = 3
    /// Also reads the marks that name origins and truncate tables, and never takes an hour for a year.
    package static let origins = 4
    /// Also reads the values of folders, files with a hole, rows of NULLs in CSV, and the branches of Avro and Protobuf.
    package static let exact: Int = 5
    /// Also keeps the sign of a zero in a JSON array of floats.
    package static let signedZeros: Int = 6
    /// Refuses what the earlier rules guess or pass over: a number whose unit of time is unclear, a record that fills no
    /// column or misspells a column's name, a record that is too large once it is decoded, and MySQL's zero dates. A
    /// column `_deleted` is only a column.
    package static let unambiguous: Int = 7
    /// What a new table gets. While nodes of an older build run, it gets the newest rules that they know.
    package static let newest = unambiguous
}
