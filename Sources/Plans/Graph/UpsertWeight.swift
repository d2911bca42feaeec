/// Every row in the dataflow carries an integer, its *weight*. For a table with a primary key, the upsert operator
/// keeps the current row of each key: the weight +1 replaces that row, and −1 removes it.
///
/// Some records ask for more: to truncate the table, to leave some columns unchanged, or to replace a row only if no
/// later record has done so. These commands travel in order with the other rows, as very large or very small weights.
/// The table's decoder makes such weights with this type, and the upsert operator reads them. The ranges are:
/// - `Int64.min`: truncate the table.
/// - `Int64.min + offset`, for an offset up to 2^61: remove the rows of records below that offset (a *sweep*).
/// - `2^61 + offset`, below 2^62: replace the row, unless it comes from a record after that offset.
/// - `2^62 + mask`: replace the row, but leave unchanged the columns whose bits are set in the mask.
package enum UpsertWeight {
    /// The weight that truncates the table. Its row is alone in its batch, and has NULL in the declared columns. Every
    /// worker gets the row, and removes the stored rows that came from the same partition.
    package static var truncation: Int64 { .min }

    /// The weight that removes only the rows of records below this offset, which is positive. After a source has copied
    /// an external table again, it uses a sweep to remove the rows that the new copy did not contain.
    package static func sweep(below offset: Int64) -> Int64 { .min + min(offset, 1 << 61) }

    /// The offset below which a truncation or a sweep removes rows. nil for other weights.
    package static func swept(by weight: Int64) -> Int64? {
        weight == truncation ? .max : weight <= .min + 1 << 61 ? weight - .min : nil
    }

    /// The weight of a row that an `UPDATE` computed from the row of the record at this offset. If a later record has
    /// replaced that row meanwhile, the update is ignored, so that it does not overwrite newer values.
    package static func derived(from offset: Int64) -> Int64 { 1 << 61 | offset & (1 << 61 - 1) }

    /// Returns the offset that was given to ``derived(from:)``, or nil for a weight of another kind.
    @inlinable
    package static func basis(of weight: Int64) -> Int64? { weight >> 61 == 1 ? weight - 1 << 61 : nil }

    /// Only a table's first 62 columns can be left unchanged, because the weight has one bit for each.
    package static var keptColumnsMax: Int { 62 }

    /// The weight of a row that also leaves this column as it is in the stored row.
    package static func keeping(_ column: Int, _ weight: Int64) -> Int64 {
        (keepsAny(weight) ? weight : 1 << 62) | 1 << Int64(column)
    }

    @inlinable
    package static func keepsAny(_ weight: Int64) -> Bool { weight >= 1 << 62 }

    package static func keeps(_ column: Int, _ weight: Int64) -> Bool {
        column < keptColumnsMax && weight & 1 << Int64(column) != 0
    }
}
