internal import Commands
internal import Coordination
internal import Dataflow
internal import HTTPTypes
internal import Hummingbird
internal import SQL
internal import Session

// The HTTP routes with which an operator pauses, resumes or resets a source or a sink, say while the outside system
// that it reads or writes is under maintenance: `POST /admin/v1/connectors/{name}/pause`, `resume` and `reset`.

extension AdminRoutes {
    /// Each route runs an `ALTER SOURCE` or an `ALTER SINK`, and that statement checks the client's rights.
    static let ofConnectors: [AdminRoute] = [
        ("pause", "Stops a source from reading, or a sink from writing."),
        ("resume", "Lets a paused or stopped source or sink go on."),
        ("reset", "Lets a source read everything again, or a sink write all rows anew."),
    ].map { (verb: String, summary: String) in
        var route: AdminRoute = .act(
            "connectors/{name}/\(verb)", "\(verb)Connector", summary,
            answer: "The control log has it; notice may say more."
        ) { try await $0.order(verb, $1, $2) }
        route.rule = .logIn
        return route
    }

    private func order(_ verb: String, _ request: Request, _ context: NodeRequestContext) async throws -> Response {
        try request.parameters.check(single: [])
        let name: String = try context.name("name")
        let kind: String = await runtime.catalog().0[named: name]?.kind == .sink ? "SINK" : "SOURCE"
        do throws(SessionError) {
            let results: [StatementResult] = try await sessions.open(SessionSettings(), for: context.client)
                .execute("ALTER \(kind) \(SQLText.identifier(name)) \(verb)")
            guard let notice: String = results.last?.notice else { return Response(["result": "accepted"]) }
            return Response(["result": "accepted", "notice": JSON(notice)])
        } catch {
            throw Failure(error)
        }
    }
}
