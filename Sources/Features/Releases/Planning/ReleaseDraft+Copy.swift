package import Dataflow
package import SQL

// A developer wants to try changed SQL on production data without affecting anyone. For that, a project (a folder of a
// pipeline's SQL) can be deployed as a "copy" into a schema of its own, such as `dev_ada`. This file rewrites the
// project's parsed statements (a "draft") for that purpose. The copy reads the project's real tables, and builds only
// the views that differ; each unchanged view becomes a plain view of the original.

extension ReleaseDraft {
    /// Returns the draft of the copy. It leaves out what would reach others: sinks, alerts, expectations and rights.
    ///
    /// - Parameter mayRead: whether the developer may read all of a relation. If the developer may not read an
    ///   unchanged view, the copy computes that view itself instead of referring to the original.
    package func copy(
        in schema: String, _ catalog: Catalog, _ connectors: [ConnectorDescription], mayRead: (RelationID) -> Bool
    ) throws(SQLError) -> ReleaseDraft {
        let name = PipelineName(copyIn: schema)
        guard schema != Namespace.standard,
            catalog.relations(in: schema).isEmpty || catalog.releases.files.contains(where: { $0.name == name.stored })
        else {
            throw SQLError(
                code: .duplicateSchema, message: "schema \"\(schema)\" is in use, and is no copy of the project",
                hint: "Choose a new name, such as dev_ada.")
        }
        var plain = ReleaseDraft(source: source, tag: tag)
        plain.statements = statements.filter { ![.sink, .alert, .expectation].contains($0.kind) }
        let changed: Set<String> = Set(
            try ReleaseChanges(plain, withPrelude(catalog, connectors), connectors).items.map(\.name.text))
        let all: [(statement: Statement, header: CreateHeader)] = plain.statements.compactMap { own in
            CreateHeader(own.text).map { (own, $0) }
        }
        let copied = all.filter {
            [.view, .materializedView].contains($0.header.kind) || changed.contains($0.header.name.text)
        }
        let names: Set<String> = Set(copied.map { String($0.header.name.text.prefix { $0 != "(" }) })
        var copy = ReleaseDraft(source: name.name, tag: tag)
        copy.file = name.stored
        copy.copySchema = schema
        // Replaced views of a copy are dropped at once, and not kept running for a rollback.
        copy.keep = 0
        // The copy is deployed with the project's settings. Of the project's `terms`, it takes only the effects that
        // the user has accepted, and so no rights or connections.
        copy.addsAtOnce = addsAtOnce
        copy.takesOver = takesOver
        copy.terms = Release.Terms()
        copy.terms?.accepted = terms?.accepted ?? []
        copy.schemas = [Statement("CREATE SCHEMA \(SQLText.identifier(schema))")]
        for (given, header) in copied {
            let syntax: DefinitionSyntax? = DefinitionSyntax(given.text)
            // A copy may have a table of its own only if the table is new, names no topic or connection, and is filled
            // by HTTP, a file or a generator.
            guard
                header.kind != .table
                    || catalog[named: header.name.text] == nil && syntax?.option("topic") == nil
                        && syntax?.option("connection") == nil
                        && [nil, "http", "file", "generator"].contains(syntax?.option("connector"))
            else {
                throw given.error(
                    .featureNotSupported,
                    "a copy reads the project's tables and sources, and \"\(header.name.text)\" differs from its released definition; release that first"
                )
            }
            guard all.count(where: { $0.header.name.name == header.name.name }) == 1 else {
                throw given.error(
                    .duplicateTable, "a copy has one schema, and the project has \"\(header.name.name)\" in two")
            }
            var own: Statement = given
            let local: String = SQLText.identifier(header.name.name)
            // Whether the original exists, but the developer may not read it.
            let isClosed: Bool = catalog[named: header.name.text].map { !mayRead($0.id) } == true
            own.text =
                changed.contains(header.name.text) || isClosed
                ? syntax.map { $0.text(moving: names, to: schema) } ?? given.text
                : "CREATE VIEW \(local) AS SELECT * FROM \(SQLText.identifier(header.name.qualifier ?? Namespace.standard)).\(local)"
            own.searchPath = [schema, Namespace.standard]
            copy.statements.append(own)
        }
        return copy
    }
}

extension Catalog {
    /// Returns the names of the relations in all developers' copies, except in the copy whose stored name is `file`.
    func copiedNames(besides file: String?) -> Set<String> {
        Set(releases.files.filter { $0.name != file && PipelineName(stored: $0.name).isCopy }.flatMap(\.relations))
    }
}
