internal import Dataflow

// Rewrites a CREATE statement so that the relations which it names lie in another schema. The rest of the user's text
// stays as it was written.

extension DefinitionSyntax {
    /// The statement in which these names have another schema, wherever they are written with one.
    package func text(moving names: Set<String>, to schema: String) -> String {
        // In `schema.table.column`, the first two parts name a relation.
        let columns: [Int] = nodes(ExpressionSyntax.self).map(\.location).filter {
            source.name(at: $0).count > 2
        }
        let locations = Set(mentions.map(\.name.location) + [header.name.location] + columns)
        return source.applying(
            locations.map(source.name(at:)).compactMap { parts in
                guard parts.count > 1, names.contains(Namespace.fullName(parts[1].name, in: parts[0].name)) else {
                    return nil
                }
                return TextEdit(parts[0].range, with: SQLText.identifier(schema))
            })
    }
}
