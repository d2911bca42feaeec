/// One version of a type of `CREATE TYPE … AS ENUM`. Its values are texts, which the binder orders by their labels' places.
package struct EnumType: Hashable, Sendable, Codable {
    /// It stays through a rename and a new label.
    package var oid: UInt32
    package var schema: String
    package var name: String
    package var labels: [String]

    package init(oid: UInt32, schema: String, name: String, labels: [String]) {
        (self.oid, self.schema, self.name, self.labels) = (oid, schema, name, labels)
    }

    /// Labels are compared by their bytes.
    package func place(of label: String) -> Int? { labels.firstIndex { $0.utf8.elementsEqual(label.utf8) } }

    package static func refusal(of label: String, by name: String) -> RowFailure {
        RowFailure(.invalidTextRepresentation, "invalid input value for enum \(name): \"\(label.prefix(100))\"")
    }

    // The name does not count, because a table's reader keeps the one that it began with.
    package static func == (first: EnumType, second: EnumType) -> Bool {
        first.oid == second.oid && first.labels == second.labels
    }

    package func hash(into hasher: inout Hasher) { hasher.combine(oid) }
}
