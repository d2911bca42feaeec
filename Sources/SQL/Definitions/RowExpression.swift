internal import Dataflow

/// When a user renames a column or a type, the SQL that a table stores for its checks, generated columns and indexes
/// must follow. This type parses one such text, such as `price > 0`. It lists and renames the columns and types in the
/// text, and compares two texts regardless of their formatting.
///
/// Such an expression has a single scope, so its tree alone says which words are columns, and no catalog is needed.
struct RowExpression {
    private let source: SourceText
    private let trees: [ExpressionSyntax]

    init(_ text: String) {
        source = SourceText(text)
        trees = [source.expression(in: source.range)].compactMap(\.self)
    }

    init(index definition: String) {
        source = SourceText(definition)
        trees = IndexSyntax(definition).expressions.compactMap(source.expression)
    }

    var hasSubqueries: Bool { trees.contains { $0.subquery != nil } }

    /// The last identifier of each name that stands for a column.
    private var columnNames: [SourceText.NamePart] {
        trees.flatMap(\.nodes).compactMap { node in
            guard case .column(_, let name) = node.kind else { return nil }
            return source.name(at: node.location).last.flatMap { $0.name == name ? $0 : nil }
        }
    }

    var columns: Set<String> { Set(columnNames.map(\.name)) }

    /// The text with the new names of its columns.
    func renamingColumns(_ names: [String: String]) -> String {
        source.applying(
            columnNames.compactMap { old in
                guard let new: String = names[old.name], new != old.name else { return nil }
                return TextEdit(old.range, with: SQLText.typed(new))
            })
    }

    /// The text with other names for its types. `newName` gives nil to keep a name.
    func renamingTypes(_ newName: (NameSyntax) -> String?) -> String {
        source.applying(source.editsRenaming(trees.flatMap(\.types), to: newName))
    }

    /// Whether a cast names a type that is called so, in any schema.
    func names(type name: String) -> Bool {
        trees.flatMap(\.types).contains { source.name(at: $0.location).last?.name == name }
    }

    /// Whether the trees of both are equal, however they are written.
    func hasSameTree(as other: RowExpression) -> Bool {
        trees.isEmpty
            ? source.text == other.source.text
            : SyntaxShape(of: trees, in: source) == SyntaxShape(of: other.trees, in: other.source)
    }
}

extension SourceText {
    /// The edits that give other names to these types of its tree. `newName` gives nil to keep a name.
    func editsRenaming(_ types: [TypeSyntax], to newName: (NameSyntax) -> String?) -> [TextEdit] {
        types.compactMap { type in
            // The grammar has its own names for types such as `double precision`, which are built in.
            let parts: [String] = name(at: type.location).map(\.name)
            guard parts.joined(separator: ".") == type.name, let range: Range<Int> = rangeOfName(at: type.location),
                let new: String = newName(
                    NameSyntax(qualifier: parts.dropLast().last, name: parts.last ?? "", location: type.location))
            else { return nil }
            return TextEdit(range, with: new)
        }
    }
}
