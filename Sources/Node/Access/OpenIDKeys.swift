internal import AsyncHTTPClient
internal import Commands
internal import Connectors
internal import Foundation
internal import Logging
internal import NIOCore
internal import NIOHTTP1
internal import NIOSSL

/// The keys that one issuer signs with. They are fetched when a token needs them, but never more often than `pause`,
/// whatever clients send.
actor OpenIDKeys {
    private static let pause: Duration = .seconds(5)
    /// After this time they are fetched again, so that a withdrawn key stops counting.
    private static let freshTime: Duration = .seconds(600)
    /// How long they count while the issuer does not answer.
    private static let keptTime: Duration = .seconds(86_400)
    private static let requestTime: TimeAmount = .seconds(10)
    private static let answerBytesMax: Int = 1 << 20
    private static let keysMax: Int = 100

    private static let http: HostClients = {
        var configuration: HTTPClient.Configuration = HTTPClient.Configuration(redirectConfiguration: .disallow)
        configuration.tlsConfiguration = .ofClients
        return HostClients(configuration)
    }()

    private let issuer: String
    private let logger: Logger
    private var keys: [OpenIDKey] = []
    private var fetched: ContinuousClock.Instant?
    private var tried: ContinuousClock.Instant?
    /// Why the last try failed.
    private var failure: String?
    private var fetching: Task<Void, Never>?

    init(issuer: String, logger: Logger) { (self.issuer, self.logger) = (issuer, logger) }

    /// The keys that count now.
    ///
    /// - Parameter isLacking: none of those from before has signed the token, so the issuer may have a new one.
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
        return "its certificate has expired, or the node does not trust its authority; name that in SSL_CERT_FILE"
    }

    private func fetch() async throws -> [OpenIDKey] {
        let base: Substring = issuer.dropLast(issuer.hasSuffix("/") ? 1 : 0)
        let description: [String: Any] = try await document(at: base + "/.well-known/openid-configuration")
        guard let named: String = description["issuer"] as? String, let place = description["jwks_uri"] as? String
        else {
            throw OpenIDRefusal(reason: "its openid-configuration lacks issuer or jwks_uri")
        }
        guard named == issuer else { throw OpenIDRefusal(reason: "it calls itself \"\(named.prefix(200))\"") }
        let listed: [[String: Any]] = try await document(at: place)["keys"] as? [[String: Any]] ?? []
        guard listed.count <= Self.keysMax else {
            throw OpenIDRefusal(reason: "\(place) lists more than \(Self.keysMax) keys")
        }
        return listed.compactMap { OpenIDKey($0) }
    }

    private func document(at url: String) async throws -> [String: Any] {
        func isLocal(_ url: String) -> Bool { IPAddress.isLoopback(host: URLComponents(string: url)?.host ?? "") }
        guard url.hasPrefix("https://") || (url.hasPrefix("http://") && isLocal(url) && isLocal(issuer)) else {
            throw OpenIDRefusal(reason: "\(url.prefix(200)) is not an https address")
        }
        let deadline: NIODeadline = .now() + Self.requestTime
        let answer: HTTPClient.Response = try await Self.get(url, deadline)
        guard answer.status == .ok else { throw OpenIDRefusal(reason: "\(url) answers \(answer.status.code)") }
        guard let object: [String: Any] = OpenIDToken.object(Array((answer.body ?? ByteBuffer()).readableBytesView))
        else { throw OpenIDRefusal(reason: "\(url) does not answer with a JSON object") }
        return object
    }

    /// The deadline of this kind of request covers the body, too.
    private static func get(_ url: String, _ deadline: NIODeadline) async throws -> HTTPClient.Response {
        let request: HTTPClient.Request = try HTTPClient.Request(url: url, headers: ["Accept": "application/json"])
        let collected: ResponseAccumulator = ResponseAccumulator(request: request, maxBodySize: answerBytesMax)
        return try await http.client(for: url).execute(request: request, delegate: collected, deadline: deadline)
            .futureResult.get()
    }
}
