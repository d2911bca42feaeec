/// Reads and edits a source's option `declined_columns`: the columns of the external table that the user does not want.
/// The source neither adds these columns to its own table nor writes their values to the log.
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

    /// Sources match the names of their other sides in any case of letters, and so does this.
    package func contains(_ name: String) -> Bool { names.contains { $0.lowercased() == name.lowercased() } }

    package mutating func insert(_ name: String) { if !contains(name) { names.append(name) } }

    package mutating func remove(_ name: String) { names.removeAll { $0.lowercased() == name.lowercased() } }
}
