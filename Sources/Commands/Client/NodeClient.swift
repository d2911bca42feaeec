internal import ArgumentParser
package import AsyncHTTPClient
internal import Binary
internal import Connectors
internal import Coordination
internal import Foundation
package import NIOCore
internal import NIOHTTP1
internal import NIOSSL

/// The HTTP client with which commands talk to a running node. It adds the user's credentials, uses TLS if the URL says
/// so, and turns failures into messages that say what to do.
package struct NodeClient: Sendable {
    private let address: NodeURL
    /// The value of the Authorization header.
    var authorization: String?
    private let tls: TLSConfiguration?
    /// Whether a person has written the SQL. The commands' own SQL relies on the standard search path and time zone.
    var usesSettingsOfRole: Bool = false

    /// The header that, with the value `standard`, makes a request to `/sql` begin without the settings of the user's
    /// role.
    package static let settingsHeader: String = "Dataprism-Settings"

    package var url: String { address.text }

    /// The most bytes of an answer.
    fileprivate static let answerBytesMax = 1 << 30

    /// The shared HTTP clients. They try to connect only once, so that a user knows at once when no node is there. They
    /// follow no redirect, because that could lead a secret to another place.
    private static let http: HostClients = HostClients(
        HTTPClient.Configuration(redirectConfiguration: .disallow, timeout: .init(connect: .seconds(15))))

    package struct Answer: Sendable {
        package var status: Int
        /// Headers by their lower-case names.
        var headers: [String: String]
        package var body: String
    }

    package init(_ address: NodeURL, _ credentials: Credentials = Credentials()) throws(ConfigurationFailure) {
        if credentials.token != nil { try Self.checkPrivate(address, for: "your token") }
        self.address = address
        authorization = credentials.token.map { "Bearer \($0)" }
        tls = address.isEncrypted ? try credentials.tls() : nil
    }

    static func checkPrivate(_ address: NodeURL, for secret: String) throws(ConfigurationFailure) {
        guard !address.isPrivate else { return }
        throw ConfigurationFailure(
            "url: \(secret) is not sent to \(address.text), because others could read it on the way; use https://")
    }

    package func request(_ method: String, _ path: String, body: String? = nil) async throws -> Answer {
        if !address.isPrivate, let body, Self.holdsSecret(body) {
            try Self.checkPrivate(address, for: "a statement with a password or a token")
        }
        return try await exchange(method, path, body: body.map { .bytes(ByteBuffer(string: $0)) }) {
            try await Answer($0)
        }
    }

    /// Whether a text has `CREATE USER … PASSWORD` or the like, or `DROP TOKEN` with the token itself. The text need
    /// not be valid SQL.
    private static func holdsSecret(_ text: String) -> Bool {
        var (isOfUser, before): (Bool, Substring) = (false, "")
        for word in text.lowercased().split(whereSeparator: { !$0.isLetter && $0 != "_" }) {
            if isOfUser && word == "password" || before == "token" && word.hasPrefix(Token.prefix) { return true }
            if before == "create" || before == "alter" { isOfUser = ["user", "role", "group"].contains(word) }
            before = word
        }
        return false
    }

    /// The first row of a statement's answer.
    func row(_ statement: String) async throws -> OrderedRow {
        let answer: Answer = try await request("POST", "/sql", body: statement)
        guard answer.status == 200 else { throw CommandFailure(answer: answer.body) }
        guard let row: OrderedRow = OrderedRow(answer.body[...]) else {
            throw CommandFailure("\(url) does not answer as a node does")
        }
        return row
    }

    /// Sends a request whose body or answer is streamed, and so need not fit into memory.
    package func exchange<Value>(
        _ method: String, _ path: String, headers: [String: String] = [:], body: HTTPClientRequest.Body? = nil,
        timeout: TimeAmount = .seconds(330),
        read: (HTTPClientResponse) async throws -> Value
    ) async throws -> Value {
        var request = HTTPClientRequest(url: url + path)
        request.method = HTTPMethod(rawValue: method)
        request.body = body
        for (name, value) in headers { request.headers.add(name: name, value: value) }
        if !usesSettingsOfRole { request.headers.add(name: Self.settingsHeader, value: "standard") }
        request.tlsConfiguration = tls
        if let authorization { request.headers.add(name: "Authorization", value: authorization) }
        do {
            let response: HTTPClientResponse = try await Self.http.client(for: url).execute(request, timeout: timeout)
            if response.status == .unauthorized { throw refusal(try await Answer(response).body) }
            if response.status.code / 100 == 3, let place: String = response.headers.first(name: "location") {
                throw CommandFailure("\(url) points to \(TableText.printable(place)); give the node's own address")
            }
            return try await read(response)
        } catch let failure as CommandFailure {
            throw failure
        } catch is CancellationError {
            throw CancellationError()
        } catch let code as ExitCode {
            throw code
        } catch {
            var broken: CommandFailure = CommandFailure(failure(error))
            broken.mayPass = true
            throw broken
        }
    }

    package func decoded<Value: Decodable>(_ body: String) throws(CommandFailure) -> Value {
        do { return try JSONDecoder().decode(Value.self, from: Data(body.utf8)) } catch {
            throw CommandFailure("\(url) does not answer as a node of this release does")
        }
    }

    /// Percent-encodes a text for use as a part of a path, or as a parameter's value.
    package static func escaped(_ text: String) -> String {
        PercentEncoding.encode(text, keeping: "")
    }

    /// Makes the error for a request that the node has refused because it does not know the user.
    private func refusal(_ body: String) -> CommandFailure {
        var failure: CommandFailure = CommandFailure(answer: body)
        failure.isUnauthenticated = true
        // The node's own hint is meant for programs, so it is replaced by a hint for people.
        failure.description = String(failure.description.prefix { $0 != "\n" })
        guard authorization?.hasPrefix("Basic") != true else { return failure }
        failure.description +=
            address.isPrivate
            ? "\n  hint: run dataprism login \(url) --user NAME, or give a valid token with --token-file or DATAPRISM_TOKEN"
                + "\n  the first administrator uses --token-file admin.token, from the node's data directory or dataprism init"
            : "\n  hint: a log-in from another machine needs https://, so give the node a certificate (dataprism init)"
        return failure
    }

    /// Returns a message that says why no answer came, and what to do about it.
    private func failure(_ error: any Error) -> String {
        if let reason = Self.tlsReason(error) { return "TLS with \(url) failed: \(reason)" }
        if error as? HTTPClientError == .remoteConnectionClosed || error is NIOSSLError {
            return
                "\(url) closed the connection; the node may have stopped. If this is its --listen port, use its --http port instead"
        }
        if error is HTTPParserError {
            return "\(url) does not answer in HTTP; if this is a node's --listen port, use its --http port instead"
        }
        return "no node answers at \(url) (\(RequestFailure.reason(error))); start one with: dataprism dev FILE.sql"
    }

    /// Returns what has gone wrong with TLS and what to do, or nil if the error is not about TLS.
    private static func tlsReason(_ error: any Error) -> String? {
        let isMismatch: Bool = error is ServerIdentity.Mismatch
        guard isMismatch || error is NIOSSLError || error is NIOSSLExtraError || error is BoringSSLError else {
            return nil
        }
        if case .uncleanShutdown? = error as? NIOSSLError { return nil }
        let text: String = "\(error)"
        func has(_ names: String...) -> Bool { names.contains { text.contains($0) } }
        if has("WRONG_VERSION_NUMBER") { return "the node serves plain HTTP, so write http:// instead of https://" }
        if isMismatch || has("failedToValidateHostname") {
            return
                "its certificate is for other hosts; use one of their names, or add this one with dataprism init --alias"
        }
        if has("CERTIFICATE_VERIFY_FAILED") {
            return
                "its certificate has expired, or is from an authority that you have not named; give the authority's certificate with --ca-file"
        }
        if has("failedToLoadPrivateKey") { return "--key-file is not the key of the certificate in --cert-file" }
        if has("UNKNOWN_CA", "_CERTIFICATE", "CERTIFICATE_", "DECRYPT_ERROR") {
            return
                "the node does not accept your certificate; it must be one for clients, from the node's --http-client-ca"
        }
        // Any other error is shown by the library's name for it, without the place in the library's source code.
        guard let name = text.firstRange(of: "OPENSSL_internal:") else { return "the handshake failed" }
        return text[name.upperBound...].prefix { $0.isLetter || $0.isNumber || $0 == "_" }.lowercased().replacing(
            "_", with: " ")
    }

    /// The message of an error's JSON body. If `text` is what the error is about, its line follows, with a mark under
    /// the place.
    static func message(_ body: String, about text: String? = nil) -> String {
        guard let row = OrderedRow(body[...]), let message = row["message"] else { return body }
        var lines = message.split(separator: "\n").map { TableText.printable(String($0)) }
        if lines.isEmpty { lines = [""] }
        lines[lines.count - 1] += row["code"].map { " [\(TableText.printable($0))]" } ?? ""
        if let position = row["position"].flatMap({ Int($0) }) {
            if let text, !text.mayHoldSecret, let place = ErrorPosition(position, in: text) {
                lines += place.lines("line \(place.line): ")
            } else {
                lines[lines.count - 1] += " at character \(position)"
            }
        }
        if let hint = row["hint"] { lines.append("  hint: \(TableText.printable(hint))") }
        return lines.joined(separator: "\n")
    }
}

extension NodeClient.Answer {
    /// Returns this answer if it is a success, and otherwise throws the node's error.
    ///
    /// - Parameter hidingPosition: whether to leave out the error's position, for a statement that the user has not
    ///   written.
    package func checked(hidingPosition: Bool = false) throws(CommandFailure) -> Self {
        guard status != 200 else { return self }
        var failure: CommandFailure = CommandFailure(answer: body)
        failure.mayPass = [429, 502, 503, 504].contains(status)
        if hidingPosition, let position: String = OrderedRow(body[...])?["position"] {
            failure.description.replace(" at character \(position)", with: "")
        }
        throw failure
    }

    package init(_ response: HTTPClientResponse) async throws {
        let data = try await response.body.collect(upTo: NodeClient.answerBytesMax)
        self.init(status: Int(response.status.code), headers: [:], body: String(buffer: data))
        for (name, value) in response.headers { headers[name.lowercased()] = value }
    }
}

extension NodeClient {
    /// Runs a statement that may take hours.
    package func long(_ statement: String) async throws -> Answer {
        let answer: Answer = try await exchange(
            "POST", "/sql", body: .bytes(ByteBuffer(string: statement)), timeout: .hours(24 * 7)
        ) { try await Answer($0) }
        return try answer.checked(hidingPosition: true)
    }
}
