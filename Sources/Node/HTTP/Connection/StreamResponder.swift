internal import HTTPTypes
internal import Hummingbird

/// Routes the requests for endless answers in a task of their own.
///
/// A task keeps the memory of its deepest calls until it ends. For the middleware that is about 50 kB, which the task of
/// each subscriber's connection would hold for as long as it lasts.
struct StreamResponder<Routes: HTTPResponder>: HTTPResponder where Routes.Context == NodeRequestContext {
    let routes: Routes

    func respond(to request: Request, context: NodeRequestContext) async throws -> Response {
        let isEndless: Bool =
            request.headers[.upgrade] != nil || request.headers[.accept] == "text/event-stream"
            || request.method == .get && request.uri.path.hasSuffix("/changes")
        guard isEndless else { return try await routes.respond(to: request, context: context) }
        return try await withThrowingTaskGroup(of: Response.self) { tasks in
            tasks.addTask { try await routes.respond(to: request, context: context) }
            guard let response: Response = try await tasks.next() else { throw CancellationError() }
            return response
        }
    }
}
