package import Dataflow

/// A developer's copy of a project lies in one schema. It reads the project's tables, and builds only the views that differ.
extension ReleaseDraft {
    /// The draft of its copy. That leaves out what would reach others: sinks, alerts, expectations and rights.
    ///
    /// - Parameter mayRead: whether its owner may read all of a relation. The copy builds the other views itself.
    package func copy(
        in schema: String, _ catalog: Catalog, _ connectors: [ConnectorDescription], mayRead: (RelationID) -> Bool
    ) throws(SQLError) -> ReleaseDraft {
        let name = PipelineName(copyIn: schema)
        guard schema != Namespace.standard,
            catalog.relations(in: schema).isEmpty || catalog.releases.files.contains(where: { $0.name == name.stored })
        else {
            throw SQLError(
                code: .duplicateSchema, message: "schema \"\(schema)\" is in use, and is no copy",
                hint: "Choose a new name, such as dev_ada.")
        }
        var plain = ReleaseDraft(source: source, tag: tag)
        plain.statements = statements.filter { !["SINK", "ALERT", "EXPECTATION"].contains(CreateText($0.text)?.kind) }
        let changed: Set<String> = Set(
            try ReleaseChanges(plain, withPrelude(catalog, connectors), connectors).items.map(\.name.text))
        let all: [(statement: Statement, text: CreateText)] = plain.statements.compactMap { own in
            CreateText(own.text).map { (own, $0) }
        }
        let copied = all.filter { $0.text.kind.hasSuffix("VIEW") || changed.contains($0.text.name.text) }
        let names: Set<String> = Set(copied.map { String($0.text.name.text.prefix { $0 != "(" }) })
        var copy = ReleaseDraft(source: name.name, tag: tag)
        copy.file = name.stored
        copy.copySchema = schema
        copy.keep = 0
        copy.addsAtOnce = addsAtOnce
        copy.takesOver = takesOver
        copy.terms = Release.Terms()
        copy.terms?.accepted = terms?.accepted ?? []
        copy.schemas = [Statement("CREATE SCHEMA \(SQLText.identifier(schema))")]
        for (given, text) in copied {
            guard
                text.kind != "TABLE"
                    || catalog[named: text.name.text] == nil && text.option("topic") == nil
                        && text.option("connection") == nil
                        && [nil, "http", "file", "generator"].contains(text.option("connector"))
            else {
                throw given.error(
                    .featureNotSupported,
                    "a copy reads the project's tables and sources, and \"\(text.name.text)\" differs; release that first"
                )
            }
            guard all.count(where: { $0.text.name.name == text.name.name }) == 1 else {
                throw given.error(
                    .duplicateTable, "a copy has one schema, and the project has \"\(text.name.name)\" in two")
            }
            var own: Statement = given
            let local: String = SQLText.identifier(text.name.name)
            let isClosed: Bool = catalog[named: text.name.text].map { !mayRead($0.id) } == true
            own.text =
                changed.contains(text.name.text) || isClosed
                ? Self.moving(names, in: given.text, to: schema)
                : "CREATE VIEW \(local) AS SELECT * FROM \(SQLText.identifier(text.name.qualifier ?? Namespace.standard)).\(local)"
            own.searchPath = [schema, Namespace.standard]
            copy.statements.append(own)
        }
        return copy
    }

    /// Gives these names another schema wherever they are written with one.
    private static func moving(_ names: Set<String>, in statement: String, to schema: String) -> String {
        var text = Array(statement.utf8)
        let tokens: [Token] = Lexer.tokens(text)
        let places: [Int] = tokens.indices.dropLast(2).filter { place in
            guard tokens[place + 1].isSymbol("."), let first: String = tokens[place].identifier(in: text),
                let second: String = tokens[place + 2].identifier(in: text)
            else { return false }
            return names.contains(Namespace.fullName(second, in: first))
        }
        for place in places.reversed() {
            text.replaceSubrange(tokens[place].range, with: SQLText.identifier(schema).utf8)
        }
        return String(decoding: text, as: UTF8.self)
    }
}

extension Catalog {
    /// The relations of developers' copies.
    func copiedNames(besides file: String?) -> Set<String> {
        Set(releases.files.filter { $0.name != file && PipelineName(stored: $0.name).isCopy }.flatMap(\.relations))
    }
}
