internal import Dataflow

/// If a CREATE SOURCE for Kafka leaves out `key_format` or `schema_version`, Dataprism discovers the value in Kafka.
/// The table stores such *found* options, while its statement stays as the user wrote it, so that deploying the same
/// SQL file again changes nothing.
///
/// Because the statement lacks them, these options need help in two places: this type hands them on to the table's next
/// version, and adds them when the table's definition is printed.
package enum FoundOptions {
    package static let keyFormat: String = "key_format"
    private static let names: [String] = [keyFormat, "schema_version"]

    /// Gives a table the options of the other tables of its topic, such as the version that it replaces.
    static func inherit(by table: inout TableSchema, _ catalog: Catalog) {
        guard table.connector == "kafka" else { return }
        let others: [Relation] = catalog.relations(with: .topic(table.topic))
        let nearest: Relation? = others.first { $0.id == catalog.replaced } ?? others.first { $0.inactive == nil }
        guard let other: TableSchema = nearest?.schema, other.formatName == table.formatName else { return }
        for name in names where table.options[name] == nil { table.options[name] = other.options[name] }
    }

    /// The options that a printed definition has besides the `written` ones.
    static func printed(of table: TableSchema?, besides written: [String]) -> [(String, String)] {
        guard let table, table.connector == "kafka" else { return [] }
        // A statement cannot name a format of single values for a table that has no column for them.
        let hasKeyColumn: Bool = table.options["key_column"] != nil || table.primaryKey.count == 1
        return names.compactMap { name in
            guard let value: String = table.options[name], !written.contains(name),
                hasKeyColumn || !["text", "java"].contains(value)
            else { return nil }
            return (name, value)
        }
    }
}
