internal import HTTPTypes
internal import Hummingbird

/// Behind a reverse proxy, all requests seem to come from the proxy, but log-ins and the audit log need the real
/// client. If the connection is from a proxy that `--proxy` names, this middleware takes the client's address and
/// scheme from the `X-Forwarded-*` headers, and puts them into the request's context.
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
