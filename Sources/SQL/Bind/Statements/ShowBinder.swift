package import Dataflow

// Answers the SHOW statements that list what the catalog has: tables, sources, views, sinks, schemas, or the columns of
// one relation. The rows are made while the statement is bound, so no query has to run.

/// The result of SHOW.
package struct ShowResult: Hashable, Sendable {
    package var columns: [ColumnSchema]
    package var rows: [[Datum]]

    package init(columns: [ColumnSchema], rows: [[Datum]]) {
        self.columns = columns
        self.rows = rows
    }
}

/// Binds SHOW TABLES, SOURCES, VIEWS, SINKS and SCHEMAS, and the SHOW that lists the columns of one relation.
enum ShowBinder {
    static func bind(_ name: String, _ location: Int, catalog: Catalog) throws(Failure) -> ShowResult {
        switch name {
        case "tables", "sources":
            return list(catalog, ["name", "connector", "topic", "columns"]) { relation in
                guard let schema: TableSchema = relation.schema else { return nil }
                return [schema.connector, schema.topic, columns(relation)]
            }
        case "views":
            return list(catalog, ["name", "kind", "key", "columns"]) { relation in
                let kind: String
                switch relation.kind {
                case .materializedView, .expectation: kind = "materialized"
                case .view, .function, .type, .sequence: kind = "inlined"
                case .table, .alert, .recordedFunction, .sink: return nil
                }
                return [
                    kind, relation.key.map { relation.columns[$0].name }.joined(separator: ", "), columns(relation),
                ]
            }
        case "sinks":
            return list(catalog, ["name", "input", "columns"]) { relation in
                guard case .sink = relation.kind else { return nil }
                return [catalog.names(of: relation.dependencies).joined(separator: ", "), columns(relation)]
            }
        case "schemas" where catalog.relation(name, in: nil) == nil:
            return ShowResult(
                columns: [ColumnSchema(name: "name", type: .text, isNullable: false)],
                rows: catalog.namespaces.keys.filter { !catalog.isForInactiveVersions(schema: $0) }.sorted().map {
                    [.text($0)]
                })
        default: break
        }
        let inPublic: Relation? = name.hasPrefix("public.") ? catalog[named: String(name.dropFirst(7))] : nil
        guard let relation = catalog.relation(name, in: nil) ?? inPublic else {
            throw Failure(
                .undefinedObject, "unrecognized configuration parameter \"\(name)\"", at: nil,
                hint: Suggestion.hint(
                    for: name, among: ["tables", "sources", "views", "sinks"] + catalog.names)
                    ?? "SHOW TABLES, SHOW SOURCES, SHOW VIEWS, SHOW SINKS, or SHOW and the name of one.")
        }
        try catalog.check(.see, relation.id, at: nil)
        return ShowResult(
            columns: [
                ColumnSchema(name: "column", type: .text, isNullable: false),
                ColumnSchema(name: "type", type: .text, isNullable: false),
                ColumnSchema(name: "nullable", type: .boolean, isNullable: false),
                ColumnSchema(name: "key", type: .boolean, isNullable: false),
            ],
            rows: relation.columns.enumerated().map { index, column in
                [
                    .text(column.name), .text(column.declaredType), .boolean(column.isNullable),
                    .boolean(relation.key.contains(index)),
                ]
            })
    }

    private static func columns(_ relation: Relation) -> String { relation.columns.map(\.name).joined(separator: ", ") }

    private static func list(_ catalog: Catalog, _ names: [String], _ row: (Relation) -> [String]?) -> ShowResult {
        ShowResult(
            columns: names.map { ColumnSchema(name: $0, type: .text, isNullable: false) },
            rows: catalog.listed.compactMap { relation in
                row(relation).map { ([relation.name] + $0).map { .text($0) } }
            })
    }
}

extension Catalog {
    /// The relations that lists show. Inactive versions, which a deployed change keeps beside the active ones, are left
    /// out.
    package var listed: [Relation] { shown.filter { $0.inactive == nil } }
}
