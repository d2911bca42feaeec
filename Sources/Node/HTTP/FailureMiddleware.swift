internal import Foundation
internal import HTTPTypes
internal import Hummingbird
internal import Logging
internal import NIOCore
internal import NIOHTTP1
internal import Session

/// Turns the errors of all routes into JSON answers. It also refuses requests that name another host (DNS rebinding),
/// and requests from web pages of other sites.
struct FailureMiddleware: RouterMiddleware {
    let settings: NodeSettings
    private let origins: OriginCheck

    init(settings: NodeSettings) {
        self.settings = settings
        origins = OriginCheck(
            allowed: settings.allowedOrigins, host: settings.host, scheme: settings.scheme,
            isClosed: settings.needsLogIn)
    }

    func handle(
        _ request: Request, context: NodeRequestContext,
        next: @concurrent (Request, NodeRequestContext) async throws -> Response
    ) async throws -> Response {
        var response = try await answer(request, context, next)
        if let page = origins.page(of: request) { OriginCheck.admit(page, &response.headers) }
        // A script is not offered Basic authentication, because the browser would open its own dialog over the page's.
        if response.status == .unauthorized, OriginCheck.isOfScript(request) {
            response.headers[.wwwAuthenticate] = "Bearer realm=\"dataprism\""
        }
        return response
    }

    private func answer(
        _ request: Request, _ context: NodeRequestContext,
        _ next: @concurrent (Request, NodeRequestContext) async throws -> Response
    ) async throws -> Response {
        do {
            try checkHost(request)
            try origins.check(request)
            if OriginCheck.isQuestion(request), origins.page(of: request) != nil { return OriginCheck.permission }
            return try await next(request, context)
        } catch let failure as Failure {
            return response(failure, context)
        } catch let error as SessionError {
            return response(Failure(error), context)
        } catch let error as HTTPError {
            return response(Self.failure(error, request), context)
        } catch is CancellationError {
            return response(Failure(.notReady, "the node is stopping"), context)
        } catch let error as HTTPParserError {
            // The connection answers this itself, because the body cannot be read to its end.
            throw error
        } catch {
            context.logger.error("request failed", metadata: ["error": "\(error)", "path": "\(request.uri.path)"])
            return response(Failure(.internalError, "the request failed; see the node's log for the reason"), context)
        }
    }

    private static func failure(_ error: HTTPError, _ request: Request) -> Failure {
        guard error.status == .notFound else {
            return Failure(.statement("http", Int(error.status.code)), error.body ?? error.status.reasonPhrase)
        }
        let methods = OpenAPIDocument.methods(of: request.uri.path)
        guard methods.isEmpty else {
            let method = request.method.rawValue.prefix(20)
            return Failure(
                .methodNotAllowed(methods),
                "\(method) is not allowed here; use \(methods.joined(separator: " or "))"
            )
        }
        return Failure(.notFound, "there is no such path; see /openapi.json for all paths")
    }

    static func serves(_ authority: String, _ settings: NodeSettings) -> Bool {
        settings.isInsecure || settings.needsLogIn || settings.https != nil || authority.isEmpty
            || ["127.0.0.1", "localhost", "[::1]"].contains(OriginCheck.host(of: authority).lowercased())
    }

    private func checkHost(_ request: Request) throws {
        if let authority = request.head.authority, !Self.serves(authority, settings) {
            throw Failure(.misdirected, "this node does not serve the host \"\(authority.prefix(100))\"")
        }
    }

    private func response(_ failure: Failure, _ context: NodeRequestContext) -> Response {
        var response = Response(failure.json)
        response.status = .init(code: failure.status)
        if Failure.invitesRetry(failure.status) { response.headers[.retryAfter] = "1" }
        if failure.kind == .unauthenticated {
            response.headers[values: .wwwAuthenticate] = ["Bearer", "Basic"].map { "\($0) realm=\"dataprism\"" }
        }
        if case .methodNotAllowed(let methods) = failure.kind {
            // Every GET route also answers HEAD.
            response.headers[.allow] = (methods + (methods.contains("GET") ? ["HEAD"] : [])).joined(separator: ", ")
        }
        guard failure.status == 413 || failure.status == 408 else { return response }
        // The rest of the body is not wanted, so the connection ends with this answer.
        response.headers[.connection] = "close"
        let channel = context.channel
        let isTooLarge = failure.status == 413
        let bytes = failure.json.line
        response.body = ResponseBody(contentLength: bytes.readableBytes) { writer in
            try await writer.write(bytes)
            try await writer.finish(nil)
            if isTooLarge {
                channel.triggerUserOutboundEvent(ConnectionWatch.Event.bodyRefused, promise: nil)
            } else {
                channel.close(mode: .input, promise: nil)
            }
        }
        return response
    }
}
