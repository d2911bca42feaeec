internal import Actors
internal import Connectors
internal import Coordination
internal import Foundation
internal import Logging
internal import Synchronization

// Checks the bearer tokens of identity providers for the `Gate`, and finds the user and the roles that a token names.
// Verified tokens are cached for a short time, so that not every request costs a signature check.

/// Who a token of an identity provider stands for.
struct OpenIDIdentity: Sendable {
    var provider: String
    var user: String
    /// The user's roles, as the provider names them. They need not exist in Dataprism.
    var roles: [String]
    /// When the token expires, in microseconds since 1970.
    var expires: Int64
    /// All claims of the token, as JSON.
    var claims: String
}

/// The reason why a token is refused. It repeats nothing of the token, so clients may see it.
struct OpenIDRefusal: Error {
    var reason: String
}

/// Checks bearer tokens of OpenID Connect providers, and those that applications sign with keys of their own.
final class OpenIDVerifier: Sendable {
    private struct Verified {
        let provider: IdentityProvider
        let identity: OpenIDIdentity
        /// When the token must be checked again, in seconds since 1970.
        let until: Double
    }

    private struct State {
        var issuers: [String: OpenIDKeys] = [:]
        var verified: [String: Verified] = [:]
        /// The total size of the tokens in `verified`.
        var bytes: Int = 0
    }

    /// How long a token is not checked again, in seconds.
    private static let verifiedTime: Double = 60
    private static let verifiedBytesMax: Int = 4 << 20

    private let logger: Logger
    private let secrets: Secrets
    private let state: Mutex<State> = Mutex(State())

    init(logger: Logger, secrets: Secrets) {
        self.logger = logger
        self.secrets = secrets
    }

    /// Verifies a token, and returns who it stands for. Only the issuers of `providers` are ever contacted. The tokens
    /// of a provider that is dropped or changed stop being accepted at once.
    func verify(_ text: String, providers: [IdentityProvider]) async throws(OpenIDRefusal) -> OpenIDIdentity {
        let now: Double = Date().timeIntervalSince1970
        if let known: Verified = state.withLock({ $0.verified[text] }), now < known.until,
            providers.contains(known.provider)
        {
            return known.identity
        }
        let token: OpenIDToken = try OpenIDToken(text)
        let meant: [IdentityProvider] = try token.providers(among: providers)
        let provider: IdentityProvider = meant[0].key == nil ? meant[0] : try signer(of: token, among: meant)
        let identity: OpenIDIdentity = try token.identity(of: provider, now: now)
        if provider.key == nil {
            let keys: OpenIDKeys = keys(of: provider.issuer, among: providers)
            if !token.isSigned(byOneOf: try await keys.current(isLacking: false)),
                !token.isSigned(byOneOf: try await keys.current(isLacking: true))
            {
                throw OpenIDRefusal(reason: "the token is not signed with a key of its issuer")
            }
        }
        let until: Double = min(now + Self.verifiedTime, Double(identity.expires) / 1e6)
        state.withLock { state in
            if state.bytes + text.utf8.count > Self.verifiedBytesMax { (state.verified, state.bytes) = ([:], 0) }
            let verified: Verified = Verified(provider: provider, identity: identity, until: until)
            if state.verified.updateValue(verified, forKey: text) == nil { state.bytes += text.utf8.count }
        }
        return identity
    }

    /// The application whose own key has signed the token.
    private func signer(of token: OpenIDToken, among applications: [IdentityProvider]) throws(OpenIDRefusal)
        -> IdentityProvider
    {
        var reason: String = "the token is not signed with the key of an identity provider"
        for application in applications {
            var keys: [OpenIDKey] = (application.key?.publicKey.flatMap(SigningKey.publicKeys) ?? []).map {
                OpenIDKey($0)
            }
            for place in application.key?.secrets ?? [] {
                if let key: OpenIDKey = sharedKey(at: place) {
                    keys.append(key)
                } else {
                    // The bearer may be anybody, so it does not learn where the secret is.
                    reason =
                        "this node cannot read the secret of the identity provider \"\(application.name)\", "
                        + "or the secret has fewer than \(OpenIDKey.secretBytesMin) bytes"
                }
            }
            if keys.contains(where: token.isSigned(byApplicationKey:)) { return application }
        }
        throw OpenIDRefusal(reason: reason)
    }

    private func sharedKey(at place: String) -> OpenIDKey? {
        do throws(ConnectorError) { return OpenIDKey(secret: try secrets.value(place)) } catch { return nil }
    }

    func keys(of issuer: String, among providers: [IdentityProvider]) -> OpenIDKeys {
        state.withLock { state in
            if let known: OpenIDKeys = state.issuers[issuer] { return known }
            let keys: OpenIDKeys = OpenIDKeys(issuer: issuer, logger: logger)
            state.issuers = state.issuers.filter { known, _ in providers.contains { $0.issuer == known } }
            state.issuers[issuer] = keys
            return keys
        }
    }
}
