internal import Coordination
internal import Hummingbird
internal import Session

/// A node that has just started accepts HTTP requests before it has read the definitions of its tables and views. It
/// would then tell clients that existing views do not exist. This middleware answers 503 instead, so that they try
/// again. For the same reason, it turns a 404 into a 503 while the SQL that the node was started with is still being
/// deployed.
struct StartMiddleware: RouterMiddleware {
    let runtime: any Readiness
    /// Whether the pipeline that the node was started with is deployed.
    let isDeployed = Mutexed(false)

    /// Paths that are always answered.
    static let open: Set<String> = ["/healthz", "/readyz", "/metrics", "/status", "/openapi.json"]

    func handle(
        _ request: Request, context: NodeRequestContext,
        next: @concurrent (Request, NodeRequestContext) async throws -> Response
    ) async throws -> Response {
        if !Self.open.contains(request.uri.path), await !runtime.knowsCatalog {
            throw Failure(await runtime.catchingUp)
        }
        if !isDeployed.with({ $0 }), await !runtime.awaitsPipeline { isDeployed.with { $0 = true } }
        if isDeployed.with({ $0 }) { return try await next(request, context) }
        do {
            return try await next(request, context)
        } catch {
            let failure = (error as? SessionError).map { Failure($0) } ?? (error as? Failure)
            guard let failure, failure.status == 404 else { throw error }
            throw Failure(.notReady, "the pipeline is being deployed, and so far \(failure.message)")
        }
    }
}
