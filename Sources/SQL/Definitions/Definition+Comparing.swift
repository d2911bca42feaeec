package import Dataflow

// Users deploy their whole file of SQL again after each edit (a *release*), and only the tables and views that really
// changed should be rebuilt. This file decides whether a CREATE statement defines a stored relation as it already is,
// however the statement is spelt. It compares syntax trees and what their names refer to. The file also gives the
// statement from which a release builds a stored relation again.

extension Definition {
    /// Whether both definitions have the same syntax tree and options, and refer to the same relations and columns. The
    /// names that they create may differ.
    func saysTheSame(as other: Definition, ignoring options: Set<String> = []) -> Bool {
        syntax.hasSameTree(as: other.syntax, references: (references, other.references), ignoring: options)
    }
}

extension Relation {
    /// Whether a statement defines this relation as it is, apart from its name. Releasing that statement is then no
    /// change.
    ///
    /// - Parameters:
    ///   - catalog: has the search path of the statement.
    ///   - style: the settings of the statement. With nil, it is read under those of this relation.
    ///   - options: the names of the options that may differ.
    package func isDefined(
        by statement: String, in catalog: Catalog, style: TextStyle? = nil, ignoring options: Set<String> = []
    ) -> Bool {
        guard CreateHeader(statement)?.kind == DefinitionKind(kind) else { return false }
        // A function keeps its search path, and its next versions find their inputs along that one.
        if style != nil, let function, function.searchPath != catalog.searchPath { return false }
        var standard: Catalog = catalog
        standard.searchPath = [Namespace.standard]
        guard case .success(let stored) = Result(catching: { try Definition(of: self, in: standard) }) else {
            // This catalog lacks something that the relation reads, such as a plug-in, so only the trees can be
            // compared.
            return style ?? self.style == self.style
                && DefinitionSyntax.haveSameTree(statement, statementForRelease(in: standard))
        }
        guard
            case .success(let given) = Result(catching: { try Definition(statement, style: stored.style, in: catalog) })
        else { return false }
        if let style, !meansTheSame(stored, under: style, standard) { return false }
        if given.saysTheSame(as: stored, ignoring: options) { return true }
        // ALTER may have changed its constraints or options since, and a renamed input has its former name as an alias.
        let present: String = DefinitionPrinter(self, standard).presentStatement
        guard
            case .success(let printed) = Result(catching: { try Definition(present, style: stored.style, in: standard) }
            )
        else { return false }
        return given.saysTheSame(as: printed, ignoring: options)
    }

    /// Whether the relation's statement would give the same rows if it were run anew under `style`.
    private func meansTheSame(_ stored: Definition, under style: TextStyle, _ catalog: Catalog) -> Bool {
        switch stored.syntax.body {
        case .table(let table):
            return TableExpressions(table, catalog).meanTheSame(under: style, definitionStyle(in: catalog))
        case .view, .expectation:
            if style == stored.style, !isQueryable || passesStyleOn == true { return true }
            guard case .success(let other) = Result(catching: { try Definition(of: self, in: catalog, style: style) })
            else { return false }
            return other.rows == stored.rows
        // An alert also prints its labels under the settings, and a function's body is bound only where it is called.
        case .alert, .function: return style == stored.style
        case .sink, .type: return true
        }
    }

    /// Returns a statement that creates the relation again under the search path `public`. This is the user's own text,
    /// unless constraints or the names of inputs require a printed one.
    package func statementForRelease(in catalog: Catalog) -> String {
        let written: DefinitionSyntax? = schema != nil || kind == .sink ? DefinitionSyntax(statement) : nil
        // The constraints that the statement was written with may have been dropped since.
        let hadConstraints: Bool = written?.table?.constraints.contains { $0.constraint.kind != .primaryKey } == true
        guard constraints == nil, !hadConstraints, namesItsInputs(written, in: catalog) else {
            return DefinitionPrinter(self, catalog).presentStatement
        }
        return SQLText.definition(statement, named: localName, in: schemaName)
    }

    /// Whether its statement has the present names of its inputs.
    private func namesItsInputs(_ written: DefinitionSyntax?, in catalog: Catalog) -> Bool {
        dependencies.allSatisfy { id in
            guard let input: Relation = catalog[id] else { return true }
            guard writtenName(of: id) == input.name else { return false }
            // A sink does not record what the name in its statement stood for, and its input may have had another name
            // for a while.
            guard case .sink(let sink)? = written?.body else { return true }
            return [sink.input, sink.input.ownerOfDeadLetters].contains { $0?.text == input.name }
        }
    }

    /// The name that its statement has for an input.
    package func writtenName(of id: RelationID) -> String { bindings?.first { $0.value == id }?.key ?? id.label }
}
