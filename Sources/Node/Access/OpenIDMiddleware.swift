internal import Commands
internal import Connectors
internal import Coordination
internal import HTTPTypes
internal import Hummingbird

/// Lets people log in to the web console through an identity provider, by OAuth's authorization code flow with PKCE.
/// The page keeps all state of the flow, so any node can answer each step. The node sends the requests to the provider,
/// because the page may talk only to its node.
struct OpenIDMiddleware: RouterMiddleware {
    let verifier: OpenIDVerifier
    let runtime: any AccessService
    let bodies: BodyReader
    let secrets: Secrets

    private static let formBytesMax: Int = 16 << 10

    func handle(
        _ request: Request, context: NodeRequestContext,
        next: @concurrent (Request, NodeRequestContext) async throws -> Response
    ) async throws -> Response {
        guard request.uri.path == "/console/openid", request.method == .get || request.method == .post else {
            return try await next(request, context)
        }
        do {
            var response = try await Response(answer(request, context))
            response.headers[.cacheControl] = "no-store"
            return response
        } catch let refusal as OpenIDRefusal {
            throw Failure(.unauthenticated, refusal.reason)
        }
    }

    /// GET lists the providers, or says where people log in with one. POST exchanges its code for a token.
    private func answer(_ request: Request, _ context: NodeRequestContext) async throws -> JSON {
        guard let all: [IdentityProvider] = runtime.lastPolicy?.access.providers.filter({ $0.key == nil }) else {
            throw Failure(.notReady, "the node is starting")
        }
        guard let name: String = request.parameters.get("provider") else {
            return ["providers": .array(all.map { .string($0.name) })]
        }
        guard let provider: IdentityProvider = all.first(where: { $0.name == name }) else {
            throw Failure(.notFound, "there is no such identity provider")
        }
        guard context.peer.isPrivate else { throw OpenIDRefusal(reason: "a log-in from another machine needs TLS") }
        let issuer: OpenIDKeys = verifier.keys(of: provider.issuer, among: all)
        guard request.method == .post else {
            let flow: OpenIDKeys.CodeFlow = try await issuer.codeFlow()
            // Some providers name a user's groups only if the scope of that name is asked for.
            let wanted: [String] = ["profile", "email"] + [provider.rolesClaim].filter { $0 != "email" }
            let scopes: [String] = ["openid"] + wanted.filter(flow.scopes.contains)
            return [
                "address": .string(flow.logInAddress), "issuer": .string(provider.issuer),
                "client": .string(provider.audience), "scope": .string(scopes.joined(separator: " ")),
            ]
        }
        let body: [UInt8] = try await bodies.read(request, context, max: Self.formBytesMax)
        let given = QueryParameters(String(decoding: body, as: UTF8.self))
        var form: [String: String] = ["grant_type": "authorization_code", "client_id": provider.audience]
        for field in ["code", "code_verifier", "redirect_uri"] {
            guard let value: String = given.get(field), !value.isEmpty else {
                throw Failure(.badRequest("parameter"), "\(field) is missing")
            }
            form[field] = value
        }
        do { form["client_secret"] = try provider.clientSecret.map(secrets.value) } catch {
            throw OpenIDRefusal(reason: "this node cannot read the client_secret of the identity provider")
        }
        // The gate checks the token when the page uses it.
        return ["token": .string(try await issuer.token(for: form))]
    }
}
