internal import Dataflow

// To try out a change of the pipeline, a user can have its tables and views created a second time in another schema.
// Their CREATE statements must then name that schema: `shop.orders` becomes `trial.orders`. This file makes that edit
// for `ReleaseDraft+Copy.swift`. The rest of the user's text stays as it was written.

extension DefinitionSyntax {
    /// Returns the statement with `schema` as the schema of each relation in `names`. A name that is written without a
    /// schema stays as it is.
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
