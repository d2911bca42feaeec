package import Dataflow

// A `ReleaseDraft` lists the CREATE statements of a planned change of the pipeline (a *release*) as texts. This file
// has the helpers with which the planning of a release inspects one such statement, for example to learn what it
// creates, and compiles it. Each statement is compiled under its own search path, time zone and date style, and the
// positions in its errors are mapped back into the text that the user wrote.

extension ReleaseDraft.Statement {
    /// The kind of relation that the statement creates, or nil if it creates none.
    package var kind: DefinitionKind? { CreateHeader(text)?.kind }

    package var isExclusion: Bool { excludedName != nil }

    /// For an expectation with `EXCLUDE`, the relation that it is on. nil while the catalog lacks that.
    package func excluded(in catalog: Catalog) -> Relation? { excludedName.flatMap { scoped(catalog)[$0] } }

    private var excludedName: NameSyntax? {
        guard kind == .expectation, case .expectation(let own)? = DefinitionSyntax(text)?.body, own.action == .exclude
        else { return nil }
        return own.targets.first
    }

    /// Whether its `WITH (…)` has this option.
    package func namesOption(_ name: String) -> Bool {
        guard case .success(let parsed) = Result(catching: { try SQLCompiler.parse(text) }) else { return false }
        return SyntaxShape.nodes(OptionSyntax.self, in: parsed.map(\.syntax)).contains { $0.name == name }
    }

    /// The catalog with the search path of this statement.
    package func scoped(_ catalog: Catalog) -> Catalog {
        var scoped: Catalog = catalog
        scoped.searchPath = searchPath ?? [Namespace.standard]
        return scoped
    }

    package func error(_ code: SQLState, _ message: String) -> SQLError {
        SQLError(code: code, message: message, position: position)
    }

    /// Errors point into the user's text. If that does not have the statement, they name its `subject`.
    package func bind(
        _ catalog: Catalog, _ connectors: [ConnectorDescription], style old: TextStyle? = nil, subject: String? = nil
    ) throws(SQLError) -> BoundStatement {
        let plain: String = CreateHeader(text)?.plain ?? text
        do {
            guard var parsed: ParsedStatement = try SQLCompiler.parse(plain).first else { return .nothing(notice: "") }
            parsed.style = style ?? old ?? .standard
            return try SQLCompiler.bind(parsed, catalog: scoped(catalog), connectors: connectors)
        } catch {
            var failure: SQLError = error
            let shift: Int = text.unicodeScalars.count - plain.unicodeScalars.count
            failure.position = position.map { start in start + (error.position.map { $0 - 1 + shift } ?? 0) }
            if position == nil, let subject { failure.message = "\(subject): \(error.message)" }
            throw failure
        }
    }
}
