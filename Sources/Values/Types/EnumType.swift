/// A user's enum type, as `CREATE TYPE mood AS ENUM ('sad', 'happy')` defines it, with the name and the labels that it
/// has at one moment. A column of the type stores each label as plain text, and carries this description to check its
/// values. The SQL compiler orders values by their position in `labels`.
package struct EnumType: Hashable, Sendable, Codable {
    /// The type's id, which stays the same when the type is renamed or gets a new label.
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

    // Equality ignores the name, because a table's reader keeps the name that the type had when the reader began.
    package static func == (first: EnumType, second: EnumType) -> Bool {
        first.oid == second.oid && first.labels == second.labels
    }

    package func hash(into hasher: inout Hasher) { hasher.combine(oid) }
}
