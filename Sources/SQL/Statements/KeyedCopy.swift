package import Dataflow

/// A key decides the partition of each record. So to give a table one, its rows are copied into a table with a new topic,
/// which then takes the name. A job's record stores this.
package struct KeyedCopy: Codable, Sendable {
    /// As SQL.
    package let name: String
    package let topic: String
    package let clause: String

    package init(of table: Relation, clause: String, _ catalog: Catalog) {
        name = SQLText.typed("with_key_\(table.sequence)_\(catalog.nextOperator)", in: table.schemaName)
        topic = "\(TopicName.valid(table.name))-\(catalog.nextOperator)"
        self.clause = clause
    }

    package func create(_ table: Relation, _ catalog: Catalog) throws(SQLError) -> String {
        let statement: String = try definition(of: table, named: name, catalog)
        return SQLText.under(table.definitionStyle(in: catalog), statement).joined(separator: "; ")
    }

    /// Puts the copy in the table's place. nil if others depend on the table.
    package func exchange(_ table: Relation, _ catalog: Catalog) -> String? {
        guard catalog.state.readers(of: table.id).isEmpty, catalog.relations(with: .refers(table.id)).isEmpty else {
            return nil
        }
        let renaming: [String] = [
            "DROP TABLE \(SQLText.typed(table))", "ALTER TABLE \(name) RENAME TO \(SQLText.typed(table.localName))",
        ]
        return (renaming + DefinitionPrinter(table, catalog).others).joined(separator: "; ")
    }

    /// Gives the table the topic of the copy instead.
    package func release(_ table: Relation, _ catalog: Catalog) throws(SQLError) -> ReleaseDraft {
        let text: String = try definition(of: table, named: SQLText.typed(table), catalog)
        var draft = ReleaseDraft(source: "ALTER TABLE \(table.name)", tag: "ALTER TABLE")
        draft.statements = [ReleaseDraft.Statement(text, replaces: table.id)]
        return draft
    }

    private func definition(of table: Relation, named name: String, _ catalog: Catalog) throws(SQLError) -> String {
        do { return try DefinitionPrinter(table, catalog).table(named: name, key: clause, topic: topic) } catch {
            throw SQLError(code: error.code, message: error.message, position: nil, hint: error.hint)
        }
    }
}
