internal import Commands
internal import Dataflow
internal import Hummingbird
internal import NIOCore
internal import SQL
internal import Session

// The admin route that erases records for good, such as a person's data. It runs the statement ERASE with the client's
// rights.

extension AdminRoute {
    /// The condition is sent as the body and not in the URL, because proxies log URLs.
    static let erase: AdminRoute = AdminRoute(
        method: .post, path: prefix + "tables/{table}/erase", id: "erase",
        summary: "Counts the records that pass the condition in the body. With confirm=true, removes them for good.",
        parameters: ["confirm", "accept_loss"].map { .init(name: $0, schema: ["type": "boolean"]) },
        answer: "What was erased, or would be, and then where copies remain.", lines: "lines", rule: .admin,
        refusals: [400, 403, 404, 421, 503]
    ) { routes, request, context in
        try request.parameters.check(single: ["confirm", "accept_loss"])
        let loss: String = try AdminRoutes.flag("accept_loss", request) ? " ACCEPT LOSS" : ""
        let ending: String = try AdminRoutes.flag("confirm", request) ? " CONFIRM" + loss : ""
        let condition: String = String(buffer: try await request.body.collect(upTo: SQLSession.textBytesMax))
        let text: String = SQLText.erasure(of: try context.name("table"), where: condition) + ending
        var statements: StatementResults = try await routes.sessions.open(SessionSettings(), for: context.client)
            .statements(text)
        let rows: Rows? = try await statements.next()?.rows
        let lines: [JSON] = (rows?.all() ?? []).flatMap { batch in
            (0..<batch.count).map { row in
                var bytes: [UInt8] = []
                JSONFormat.appendRow(rows?.columns.map(\.name) ?? [], batch.columns, row: row, to: &bytes)
                return .encoded(bytes)
            }
        }
        return Response(["lines": .array(lines)])
    }
}
