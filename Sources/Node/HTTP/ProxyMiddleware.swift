internal import HTTPTypes
internal import Hummingbird

/// Replaces the address of a trusted proxy by that of the client for which the proxy has forwarded the request.
struct ProxyMiddleware: RouterMiddleware {
    func handle(
        _ request: Request, context: NodeRequestContext,
        next: @concurrent (Request, NodeRequestContext) async throws -> Response
    ) async throws -> Response {
        func values(_ name: String) -> [String] {
            request.headers.filter { $0.name.canonicalName == name }.map(\.value)
        }
        var context: NodeRequestContext = context
        if let connection: ClientConnection = .current, connection.isProxy {
            context.peer = connection.peer(forwardedFor: values("x-forwarded-for"), scheme: values("x-forwarded-proto"))
        }
        return try await next(request, context)
    }
}
