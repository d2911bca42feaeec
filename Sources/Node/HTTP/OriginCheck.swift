internal import Commands
internal import Foundation
internal import HTTPTypes
internal import Hummingbird

/// Protects the node against cross-site requests. Without this check, any web page that a person visits could send
/// statements to the node. Browsers name the page's site (`Origin`, `Sec-Fetch-Site`), while other clients send no such
/// header and pass. For the sites that `--allow-origin` names, this type also supplies the CORS headers.
struct OriginCheck: Sendable {
    /// The sites whose pages may use the node, as browsers write them.
    let allowed: Set<String>
    /// The host that the node serves.
    let host: String
    var scheme: String = "http"
    /// Whether every request needs a log-in, which comes only through TLS.
    var isClosed: Bool = false

    private static let site = HTTPField.Name("Sec-Fetch-Site")
    private static let mode = HTTPField.Name("Sec-Fetch-Mode")
    private static let target = HTTPField.Name("Sec-Fetch-Dest")

    /// Checks and normalises an origin such as `https://app.example.com`. The result has the port unless that is the
    /// scheme's default.
    static func origin(_ text: String) throws(ConfigurationFailure) -> String {
        guard let parts = URLComponents(string: text.lowercased(), encodingInvalidCharacters: false),
            let scheme = parts.scheme, let host = parts.host, !host.isEmpty, host.utf8.allSatisfy({ $0 < 0x80 }),
            scheme == "http" || scheme == "https", parts.user == nil, parts.password == nil,
            parts.path.isEmpty || parts.path == "/", parts.query == nil, parts.fragment == nil
        else {
            throw ConfigurationFailure(
                "allow-origin: \"\(text)\" is not the address of a site, such as https://app.example.com")
        }
        let port = parts.port.flatMap { $0 == (scheme == "http" ? 80 : 443) ? nil : ":\($0)" } ?? ""
        return "\(scheme)://\(host)\(port)"
    }

    /// The origin of the request's page, if that page is allowed.
    func page(of request: Request) -> String? {
        let origins = request.headers[values: .origin]
        return origins.count == 1 && allowed.contains(origins[0]) ? origins[0] : nil
    }

    /// - Throws: a failure unless the request comes from an allowed page, from the node's own address or from no page
    ///   at all.
    func check(_ request: Request) throws(Failure) {
        guard page(of: request) == nil else { return }
        if let foreign = request.headers[values: .origin].first(where: { !isOwn($0, request.head.authority) }) {
            throw Failure(
                .foreignOrigin, "web pages of \"\(foreign.prefix(100))\" may not use this node",
                hint: "If the page is yours, start the node with --allow-origin and the page's site.")
        }
        guard let site = Self.header(Self.site, request), site != "none", site != "same-origin", !isLink(request)
        else { return }
        throw Failure(
            .foreignOrigin, "web pages of other sites may not use this node",
            hint: "If the page is yours, start the node with --allow-origin and the page's site.")
    }

    /// Whether the origin is this node, by its IP address. A name is not accepted: it may point here today and belong
    /// to another site. Only with TLS does a certificate prove the name.
    func isOwn(_ origin: String, _ authority: String?) -> Bool {
        if isClosed, let authority, origin == "https://\(authority.lowercased())" { return true }
        guard let authority = authority?.lowercased(), origin == "\(scheme)://\(authority)"
        else {
            return false
        }
        let name = Self.host(of: authority)
        let isAddress = name.hasPrefix("[") || name.utf8.allSatisfy { $0 == 0x2E || (0x30...0x39).contains($0) }
        return isAddress || name == "localhost" || name == host.lowercased()
    }

    /// The host without the port.
    static func host(of authority: String) -> String {
        guard let colon = authority.lastIndex(of: ":"), !authority.hasSuffix("]") else { return authority }
        return String(authority[..<colon])
    }

    /// Whether a person followed a link. That is safe: the linking page cannot see the answer, and a GET changes
    /// nothing.
    private func isLink(_ request: Request) -> Bool {
        request.method == .get && Self.header(Self.mode, request) == "navigate"
            && Self.header(Self.target, request) == "document"
    }

    /// Whether a page's script has sent the request.
    static func isOfScript(_ request: Request) -> Bool { header(target, request) == "empty" }

    private static func header(_ name: HTTPField.Name?, _ request: Request) -> String? {
        name.flatMap { request.headers[$0] }
    }

    // MARK: Answers to allowed pages

    /// Whether this is the preflight request that browsers send before requests that a form could not make.
    static func isQuestion(_ request: Request) -> Bool {
        request.method == .options && request.headers[.accessControlRequestMethod] != nil
    }

    static let permission = Response(
        status: .noContent,
        headers: [
            .accessControlAllowMethods: "GET, POST",
            .accessControlAllowHeaders:
                "Authorization, Content-Type, Content-Encoding, Dataprism-Frontier, Idempotency-Key, Last-Event-ID",
            .accessControlMaxAge: "600",
        ])

    /// Lets the page read the answer.
    static func admit(_ page: String, _ headers: inout HTTPFields) {
        headers[.accessControlAllowOrigin] = page
        headers[.vary] = "Origin"
        headers[.accessControlExposeHeaders] =
            "Dataprism-Age, Dataprism-Columns, Dataprism-Epoch, Dataprism-Frontier, Dataprism-Loading, Dataprism-Notice, Dataprism-Stale, Retry-After"
    }
}
