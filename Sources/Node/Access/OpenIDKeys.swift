internal import AsyncHTTPClient
internal import Binary
internal import Commands
internal import Connectors
internal import Foundation
internal import Logging
internal import NIOCore
internal import NIOHTTP1
internal import NIOSSL

/// The node's client for one OpenID Connect provider (the issuer), through which users log in. It has two jobs.
///
/// It fetches and caches the public keys with which the issuer signs its tokens. The keys are fetched when a token
/// needs them, but never more often than once in `pause`, whatever clients send.
///
/// It also serves log-ins to the web console: it learns the issuer's log-in address together with the keys, and
/// exchanges the browser's authorization code for an ID token.
actor OpenIDKeys {
    struct CodeFlow {
        let logInAddress: String
        let tokenAddress: String
        let scopes: [String]
    }

    private static let pause: Duration = .seconds(5)
    /// After this time the keys are fetched again, so that a withdrawn key stops being accepted.
    private static let freshTime: Duration = .seconds(600)
    /// How long the fetched keys stay valid while the issuer does not answer.
    private static let keptTime: Duration = .seconds(86_400)
    private static let requestTime: TimeAmount = .seconds(10)
    private static let answerBytesMax: Int = 1 << 20
    private static let keysMax: Int = 100
    /// The most exchanges of authorization codes that may wait for the issuer at once. Anybody may send a code, so
    /// there must be a limit.
    private static let exchangesMax: Int = 16

    private static let http: HostClients = {
        var configuration: HTTPClient.Configuration = HTTPClient.Configuration(redirectConfiguration: .disallow)
        configuration.tlsConfiguration = .ofClients
        return HostClients(configuration)
    }()

    private let issuer: String
    private let logger: Logger
    private var keys: [OpenIDKey] = []
    private var flow: CodeFlow?
    private var exchanges: Int = 0
    private var fetched: ContinuousClock.Instant?
    private var tried: ContinuousClock.Instant?
    /// Why the last try failed.
    private var failure: String?
    private var fetching: Task<Void, Never>?

    /// Whether the exchange of a code sends an Origin header. Microsoft Entra demands that header from a single-page
    /// application, and refuses it from all others.
    private var sendsOrigin: Bool
    private var lastRefusal: ContinuousClock.Instant?

    init(issuer: String, logger: Logger) {
        self.issuer = issuer
        self.logger = logger
        sendsOrigin = issuer.hasPrefix("https://login.microsoftonline.com/")
    }

    /// Returns the keys that are valid now, and fetches them if necessary.
    ///
    /// - Parameter isLacking: none of the known keys has signed the token, so the issuer may have a new key.
    func current(isLacking: Bool) async throws(OpenIDRefusal) -> [OpenIDKey] {
        func isOlder(_ moment: ContinuousClock.Instant?, than time: Duration) -> Bool {
            moment.map { .now - $0 >= time } ?? true
        }
        if isLacking || isOlder(fetched, than: Self.freshTime) {
            if fetching == nil, isOlder(tried, than: Self.pause) { fetching = Task { await refresh() } }
            // While the issuer is away, tokens of known keys do not wait for each try.
            if isLacking || failure == nil || isOlder(fetched, than: Self.keptTime) { await fetching?.value }
        }
        guard !isOlder(fetched, than: Self.keptTime) else {
            throw OpenIDRefusal(reason: "the keys of the token's issuer cannot be fetched; the node's log says why")
        }
        return keys
    }

    func codeFlow() async throws(OpenIDRefusal) -> CodeFlow {
        _ = try await current(isLacking: flow == nil)
        guard let flow else {
            throw OpenIDRefusal(reason: "the provider names no authorization_endpoint and token_endpoint with https")
        }
        return flow
    }

    /// Exchanges the authorization code in `form` for the issuer's ID token.
    func token(for form: [String: String], isRepeated: Bool = false) async throws -> String {
        let address: String = try await codeFlow().tokenAddress
        guard exchanges < Self.exchangesMax else {
            throw Failure(.overloaded, "too many log-ins wait for the provider; try again soon")
        }
        exchanges += 1
        defer { exchanges -= 1 }
        let page: [Substring] = (form["redirect_uri"] ?? "").split(separator: "/")
        let origin: String? =
            sendsOrigin && form["client_secret"] == nil && page.count > 1 ? "\(page[0])//\(page[1])" : nil
        let answer: HTTPClient.Response
        do {
            answer = try await Self.send(address, form: form, origin: origin)
        } catch {
            logger.warning(
                "an identity provider does not answer",
                metadata: ["issuer": "\(issuer)", "error": "\(Self.reason(error))"])
            throw OpenIDRefusal(reason: "the provider does not answer; the node's log says why")
        }
        let object: [String: Any]? = OpenIDToken.object(Array((answer.body ?? ByteBuffer()).readableBytesView))
        guard answer.status == .ok, let token: String = object?["id_token"] as? String else {
            let code: String = object?["error"] as? String ?? "status \(answer.status.code)"
            var told: String = (object?["error_description"] as? String).map { ": " + $0 } ?? ""
            if !isRepeated, told.contains(origin == nil ? "AADSTS9002327" : "AADSTS9002326") {
                sendsOrigin = origin == nil
                return try await self.token(for: form, isRepeated: true)
            }
            if let secret: String = form["client_secret"], !secret.isEmpty { told.replace(secret, with: "***") }
            let reason = String((code.prefix(60) + told).prefix { !$0.isNewline }.prefix(400))
            if lastRefusal.map({ .now - $0 >= Self.pause }) != false {
                lastRefusal = .now
                logger.warning(
                    "an identity provider refuses a code", metadata: ["issuer": "\(issuer)", "error": "\(reason)"])
            }
            throw OpenIDRefusal(reason: "the provider gives no ID token: \(reason)")
        }
        return token
    }

    private func refresh() async {
        do {
            keys = try await fetch()
            (fetched, failure) = (.now, nil)
        } catch {
            let reason: String = Self.reason(error)
            if exchange(&failure, with: reason) != reason {
                logger.warning(
                    "the keys of an identity provider cannot be fetched",
                    metadata: ["issuer": "\(issuer)", "error": "\(reason)"])
            }
        }
        (tried, fetching) = (.now, nil)
    }

    private static func reason(_ error: any Error) -> String {
        if let refusal: OpenIDRefusal = error as? OpenIDRefusal { return refusal.reason }
        guard "\(error)".contains("CERTIFICATE_VERIFY_FAILED") else { return RequestFailure.reason(error) }
        return
            "its certificate has expired, or the node does not trust its authority; name the authority's certificate in SSL_CERT_FILE"
    }

    private func fetch() async throws -> [OpenIDKey] {
        let base: Substring = issuer.dropLast(issuer.hasSuffix("/") ? 1 : 0)
        let description: [String: Any] = try await document(at: base + "/.well-known/openid-configuration")
        guard let named: String = description["issuer"] as? String, let place = description["jwks_uri"] as? String
        else {
            throw OpenIDRefusal(reason: "its openid-configuration lacks issuer or jwks_uri")
        }
        guard named == issuer else { throw OpenIDRefusal(reason: "it calls itself \"\(named.prefix(200))\"") }
        flow = nil
        if let logIn: String = description["authorization_endpoint"] as? String, isSafe(logIn),
            let token: String = description["token_endpoint"] as? String, isSafe(token)
        {
            let scopes: [String] = description["scopes_supported"] as? [String] ?? ["profile", "email"]
            flow = CodeFlow(logInAddress: logIn, tokenAddress: token, scopes: scopes)
        }
        let listed: [[String: Any]] = try await document(at: place)["keys"] as? [[String: Any]] ?? []
        guard listed.count <= Self.keysMax else {
            throw OpenIDRefusal(reason: "\(place) lists more than \(Self.keysMax) keys")
        }
        return listed.compactMap { OpenIDKey($0) }
    }

    private func isSafe(_ url: String) -> Bool {
        func isLocal(_ url: String) -> Bool { IPAddress.isLoopback(host: URLComponents(string: url)?.host ?? "") }
        return url.hasPrefix("https://") || (url.hasPrefix("http://") && isLocal(url) && isLocal(issuer))
    }

    private func document(at url: String) async throws -> [String: Any] {
        guard isSafe(url) else { throw OpenIDRefusal(reason: "\(url.prefix(200)) is not an https address") }
        let answer: HTTPClient.Response = try await Self.send(url)
        guard answer.status == .ok else { throw OpenIDRefusal(reason: "\(url) answers \(answer.status.code)") }
        guard let object: [String: Any] = OpenIDToken.object(Array((answer.body ?? ByteBuffer()).readableBytesView))
        else { throw OpenIDRefusal(reason: "\(url) does not answer with a JSON object") }
        return object
    }

    /// Sends a GET, or a POST of `form`. The request uses a delegate, so that its deadline also covers the answer's
    /// body.
    private static func send(_ url: String, form: [String: String]? = nil, origin: String? = nil) async throws
        -> HTTPClient.Response
    {
        var request = try HTTPClient.Request(
            url: url, method: form == nil ? .GET : .POST, headers: ["Accept": "application/json"])
        if let origin { request.headers.add(name: "Origin", value: origin) }
        if let form {
            let fields: [String] = form.map { "\($0)=\(PercentEncoding.encode($1, keeping: "-._"))" }
            request.headers.add(name: "Content-Type", value: "application/x-www-form-urlencoded")
            request.body = .string(fields.joined(separator: "&"))
        }
        let deadline: NIODeadline = .now() + requestTime
        let collected: ResponseAccumulator = ResponseAccumulator(request: request, maxBodySize: answerBytesMax)
        return try await http.client(for: url).execute(request: request, delegate: collected, deadline: deadline)
            .futureResult.get()
    }
}
