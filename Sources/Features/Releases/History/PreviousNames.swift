internal import Coordination
internal import Dataflow
internal import SQL
internal import Session

/// Rewrites an old SQL definition so that it uses the names which its relations have now. A user may restore a view's
/// definition from the history after a table that it reads was renamed, say from `orders` to `sales`. The old SQL still
/// says `orders`, so ``PreviousDefinitions`` translates it with this type.
///
/// Replacing words in the text could hit a column or an alias. So the SQL is compiled against a catalog in which the
/// relations have their former names again. Then the relations are renamed in that catalog, and the definition is
/// printed from it.
struct PreviousNames {
    /// Today's catalog, but with the former names.
    let catalog: Catalog
    /// For each relation that has another name in ``catalog``, that name and its present one.
    private let renames: [(former: String, present: Relation)]

    /// Fails if no relation has been renamed since.
    ///
    /// - Parameter names: for former names of relations, their present ones.
    init?(_ names: [String: String], _ present: Catalog) {
        let renamed: [(former: String, present: Relation)] = names.sorted(by: <).compactMap { former, name in
            former == name ? nil : present[named: name].map { (former, $0) }
        }
        guard !renamed.isEmpty else { return nil }
        // Later relations that have taken the former names must make room.
        let later: [Relation] = renamed.compactMap { present[named: $0.former] }.filter { other in
            !renamed.contains { $0.present.id == other.id }
        }
        renames = renamed + later.map { ("later_\($0.id.rawValue)".filter { $0 != "." }, $0) }
        catalog = present.applying(
            Self.moves(renames.map { ($0.present, Self.place(of: $0.former, like: $0.present, present)) }))
    }

    /// The present name of what has this name in ``catalog``.
    func presentName(of former: String) -> String { renames.first { $0.former == former }?.present.name ?? former }

    /// The change that gives the relations of `former` their present names. That catalog may have new versions.
    func renaming(_ former: Catalog) -> [CatalogOperation] {
        Self.moves(
            renames.compactMap { name, present in
                former[named: name].map { ($0, (present.schemaName, present.localName)) }
            })
    }

    private typealias QualifiedName = (schema: String, name: String)

    /// The history has only full names, and both a schema's name and a relation's may hold dots.
    private static func place(of fullName: String, like present: Relation, _ catalog: Catalog) -> QualifiedName {
        let schemas: [String] = [present.schemaName] + catalog.namespaces.keys.sorted()
        guard let schema: String = schemas.first(where: { $0 != Namespace.standard && fullName.hasPrefix($0 + ".") })
        else { return (Namespace.standard, fullName) }
        return (schema, String(fullName.dropFirst(schema.count + 1)))
    }

    private static func moves(_ all: [(relation: Relation, place: QualifiedName)]) -> [CatalogOperation] {
        all.map(\.relation.freeingName)
            + all.map { relation, place in
                .move(
                    relation.id, schema: place.schema, name: place.name,
                    statement: SQLText.definition(relation.statement, named: place.name, in: place.schema))
            }
    }
}
