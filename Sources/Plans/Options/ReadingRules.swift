/// The numbered versions of the rules that turn text into values. A table keeps the rules that it was created with, so
/// that a replay gives the same rows.
package enum ReadingRules {
    /// A JSON value must have the type of its column, a field the exact name of its column, and CSV records the columns
    /// in order.
    package static let first = 1
    /// Also reads what people and spreadsheets write (``InputLayout``, ``InputText``).
    package static let lenient = 2
    /// The rules of new tables.
    package static let newest = lenient
}
