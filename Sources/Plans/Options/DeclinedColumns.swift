/// A source that copies a database's table may pick up the columns that are added there. A user who does not want such
/// a column, perhaps because it holds secrets, lists it in the option `declined_columns`. The source then neither adds
/// the column to its own table nor writes its values to the log. This type reads and edits that comma-separated list.
package struct DeclinedColumns: Equatable, Sendable {
    package static let option = ConnectorOption(
        "declined_columns", .text,
        "Columns of the other side, with commas between them, that it [goes on without](migrations.md#decline-a-column).",
        isOfTable: true
    ).inPlace

    /// The names of the columns, as the user wrote them.
    package private(set) var names: [String]

    package init(_ table: TableSchema) {
        names = (table.options[Self.option.name] ?? "").split(separator: ",").map { item in
            String(item.drop { $0 == " " }.reversed().drop { $0 == " " }.reversed())
        }.filter { !$0.isEmpty }
    }

    package var isEmpty: Bool { names.isEmpty }

    /// The value of the option. nil if no column is declined.
    package var text: String? { isEmpty ? nil : names.joined(separator: ", ") }

    /// Ignores the case of letters, as sources do when they match the column names of a database.
    package func contains(_ name: String) -> Bool { names.contains { $0.lowercased() == name.lowercased() } }

    package mutating func insert(_ name: String) { if !contains(name) { names.append(name) } }

    package mutating func remove(_ name: String) { names.removeAll { $0.lowercased() == name.lowercased() } }
}
