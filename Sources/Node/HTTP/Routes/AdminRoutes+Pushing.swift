internal import Commands
internal import Coordination
internal import Dataflow
internal import Hummingbird
internal import Log
internal import SQL
internal import Session

// `dataprism push` uploads a file's records to a table, in several HTTP requests. To split the file correctly, the
// command must know the table's topic, format and columns. It gets them from this route, `GET
// /admin/v1/tables/{table}/input`, which also fails early if the client may not write or the table takes no uploads.

extension AdminRoute {
    /// The route that tells `dataprism push` how a table reads its records.
    static let input: AdminRoute = AdminRoute(
        method: .get, path: prefix + "tables/{table}/input", id: "tableInput",
        summary: "How a table reads pushes. It needs the right to push.",
        answer: "Its topic, format, columns and options for reading.", rule: .logIn,
        refusals: [400, 403, 404, 409, 421, 503]
    ) { routes, request, context in
        try request.parameters.check(single: [])
        let (name, catalog): (String, Catalog) = (
            try context.name("table"), await routes.runtime.catalogForQueries()
        )
        guard let relation: Relation = catalog[named: name] ?? catalog[named: String(name.trimmingPrefix("public."))],
            relation.inactive == nil, let table: TableSchema = relation.schema
        else {
            let names: [String] = catalog.limited(to: context.rights).listed.filter {
                $0.schema != nil && $0.alert == nil
            }
            .map(\.name)
            throw Failure(
                .notFound, "there is no table \"\(name)\"",
                hint: names.isEmpty
                    ? nil : "Tables: \(names.prefix(10).joined(separator: ", "))\(names.count > 10 ? ", …" : "")")
        }
        try await context.require(.write(topic: table.topic, deletes: false), routes.runtime, for: "push")
        do throws(CoordinationError) {
            _ = try await routes.runtime.append(
                topic: table.topic, records: RecordSet(), requests: [], idempotency: nil)
        } catch {
            // Other errors may be temporary, and the push itself waits for those to pass.
            if error.code == .notWritable { throw Failure(error) }
        }
        return try Response(encoding: PushTarget(table))
    }
}
