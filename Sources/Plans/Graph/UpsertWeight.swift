/// Weights that mean more than "replace" and "remove", on the way from a source to its upsert operator.
package enum UpsertWeight {
    /// The row is alone in its batch, and its declared columns are NULL. Every worker gets it, and removes the rows that
    /// came from its partition.
    package static var truncation: Int64 { .min }

    /// So many of a table's first columns can keep their values.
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
