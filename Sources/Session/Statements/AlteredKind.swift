package import Dataflow
package import SQL

/// The kind of relation that an `ALTER` statement names, such as `TABLE` or `SOURCE`. It parses those keywords, and
/// checks that the named relation is of that kind.
package struct AlteredKind: Sendable {
    private let kind: DefinitionKind
    /// Whether the statement calls its table a source.
    private let isSource: Bool

    package init(_ parser: inout StatementParser) throws(Failure) {
        isSource = parser.sees("SOURCE")
        guard let kind: DefinitionKind = parser.take("SEQUENCE") ? .sequence : parser.relationKind() else {
            throw parser.unexpected()
        }
        self.kind = kind
    }

    private var keyword: String { isSource ? "SOURCE" : kind.rawValue }

    /// The command tag that the client gets when the statement succeeds, such as `ALTER TABLE`.
    package var tag: String { "ALTER \(keyword)" }

    /// The relation that the statement names. As in PostgreSQL, ALTER TABLE also takes views and sequences.
    package func relation(_ name: NameSyntax, _ binder: StatementBinder) throws(Failure) -> Relation {
        try binder.relation(name, keyword.lowercased()) { relation in
            let actual = DefinitionKind(relation.kind)
            return actual == kind || kind == .table && !isSource && ![.sink, .type, .function].contains(actual)
        }
    }
}
