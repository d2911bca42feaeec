/// Encodes special commands in the weight of a row that goes from a source to the upsert operator of a table with a
/// key. Ordinarily, +1 replaces the key's row and −1 removes it. The weights here truncate the table, keep some columns
/// unchanged, or make the replacement conditional.
package enum UpsertWeight {
    /// The row is alone in its batch, and its declared columns are NULL. Every worker gets it, and removes the rows
    /// that came from its partition.
    package static var truncation: Int64 { .min }

    /// A truncation that removes only the rows of records below this offset, which is positive.
    package static func sweep(below offset: Int64) -> Int64 { .min + min(offset, 1 << 61) }

    /// The offset below which a truncation or a sweep removes rows. nil for other weights.
    package static func swept(by weight: Int64) -> Int64? {
        weight == truncation ? .max : weight <= .min + 1 << 61 ? weight - .min : nil
    }

    /// The weight of a row that was computed from the record at this offset. It replaces no row of a later record.
    package static func derived(from offset: Int64) -> Int64 { 1 << 61 | offset & (1 << 61 - 1) }

    /// Returns the offset that was given to ``derived(from:)``, or nil for a weight of another kind.
    @inlinable
    package static func basis(of weight: Int64) -> Int64? { weight >> 61 == 1 ? weight - 1 << 61 : nil }

    /// How many of a table's first columns can keep their values.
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
