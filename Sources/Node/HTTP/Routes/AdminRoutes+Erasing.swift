internal import Hummingbird
internal import NIOCore
internal import SQL
internal import Session

extension AdminRoute {
    /// The condition is the body, because proxies log addresses.
    static let erase: AdminRoute = AdminRoute(
        method: .post, path: prefix + "tables/{table}/erase", id: "erase",
        summary: "Counts the records that pass the condition in the body. With confirm=true, removes them for good.",
        parameters: [.init(name: "confirm", schema: ["type": "boolean"])],
        answer: "The rows of the statement ERASE, one object on each line.", rule: .admin,
        refusals: [400, 403, 404, 421, 503]
    ) { routes, request, context in
        try request.parameters.check(single: ["confirm"])
        let condition: String = String(buffer: try await request.body.collect(upTo: SQLSession.textBytesMax))
        let ending: String = request.parameters.get("confirm") == "true" ? " CONFIRM" : ""
        var answer: RowsAnswer = RowsAnswer()
        let text: String = SQLText.erasure(of: try context.name("table"), where: condition) + ending
        for result in try await routes.sessions.open(SessionSettings(), for: context.client).execute(text) {
            answer.add(result)
        }
        return answer.response(until: nil, context.channel)
    }
}
