internal import Binary
internal import Log
internal import NIOHTTP1

/// Exchanges a client's id and secret for an access token, by OAuth's grant of client credentials (RFC 6749, 4.4).
///
/// The caller sends the request, because each caller has its own limits and errors. It also keeps the token.
struct OAuthClient: Sendable {
    struct Token: Sendable {
        let text: String
        /// When nine tenths of the token's lifetime have passed, in microseconds since 1970.
        let renewalTime: Int64

        var isFresh: Bool { WallClock.microseconds <= renewalTime }
    }

    /// Servers expect the client's id and secret either as a basic log-in or as fields of the form.
    enum SecretPlacement: Sendable { case header, form }

    let id: String?
    let secret: String
    let scope: String?

    /// Asks with each placement in turn. Returns nil if no answer has a token.
    ///
    /// - Parameter post: posts the headers and the form, and returns the answer's body, or nil for a refusal.
    func requestToken<Failure: Error>(
        placements: [SecretPlacement], post: (HTTPHeaders, String) async throws(Failure) -> [UInt8]?
    ) async throws(Failure) -> Token? {
        for placement in placements {
            var headers: HTTPHeaders = ["Content-Type": "application/x-www-form-urlencoded"]
            var form: [String: String] = ["grant_type": "client_credentials"]
            form["scope"] = scope
            switch placement {
            case .header:
                let logIn: String = APIClient.basic(PercentEncoding.encode(id ?? ""), PercentEncoding.encode(secret))
                headers.add(name: "Authorization", value: logIn)
            case .form:
                form["client_id"] = id
                form["client_secret"] = secret
            }
            guard let body: [UInt8] = try await post(headers, S3Location.query(form)),
                let text: String = FieldPath.text("access_token", in: body)
            else { continue }
            let seconds: Int64 = min(max(FieldPath.integer("expires_in", in: body) ?? 3600, 0), 86_400)
            return Token(text: text, renewalTime: WallClock.microseconds + seconds * 900_000)
        }
        return nil
    }
}
