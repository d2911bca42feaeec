/// Builds the names that are derived from other names, such as `orders_id_seq` for the sequence of a column.
package enum DerivedName {
    /// The most bytes of an identifier, as in PostgreSQL.
    package static let bytesMax: Int = 63

    /// Returns the name itself, unless it is too long to be typed. A longer name is cut and ends with a hash, so that
    /// such names still differ.
    package static func fitting(_ name: String) -> String {
        guard name.utf8.count > bytesMax else { return name }
        let hash: UInt32 = FNV1a.hash32(name.utf8)
        let ending: String = "_" + String(hash, radix: 16)
        var start: String = name
        while start.utf8.count + ending.utf8.count > bytesMax { start.unicodeScalars.removeLast() }
        return start + ending
    }

    /// Whether ``fitting(_:)`` may have cut this name from a longer one. A character has up to four bytes.
    package static func mayBeCut(_ name: String) -> Bool { name.utf8.count > bytesMax - 4 }

    /// The sequence of a serial or identity column.
    package static func sequence(of table: String, _ column: String) -> String { fitting("\(table)_\(column)_seq") }
}
