internal import Coordination
internal import Dataflow
internal import NIOCore
internal import NIOSSL
internal import Session

/// A client that has logged in, and the settings that it has sent.
struct Greeting {
    let entry: Entry
    let settings: [(name: String, value: String)]
}

/// Handles the beginning of a PostgreSQL connection: the request for TLS, the start-up message and the log-in.
final class StartUp {
    private static let timeLimit: Duration = .seconds(10)

    private let link: Link
    private let server: PostgresServer
    private var timer: Scheduled<Void>?
    /// Set once the client has asked for TLS, and got it.
    private var tls: ServerTLS?

    init(_ link: Link, _ server: PostgresServer) { (self.link, self.server) = (link, server) }

    /// Returns the client once it has logged in, or nil if the client only came to cancel a statement.
    func run() async throws(SessionError) -> Greeting? {
        timer = link.end(after: Self.timeLimit, .violation("the log-in has not come within 10 seconds"))
        defer { timer?.cancel() }
        var asked: (tls: Bool, gss: Bool) = (false, false)
        while true {
            // A cancel request counts even if its client has gone already.
            switch try link.decoder.nextStartUp() {
            case nil:
                if let ending: SessionError = link.ending { throw ending }
                await link.wait()
            case .cancel(let pid, let secret):
                await server.cancel(pid: pid, secret: secret)
                return nil
            case .start(let minor, let parameters): return try await greet(minor, parameters)
            case .gssRequest:
                if exchange(&asked.gss, with: true) || tls != nil { throw .violation("encryption was asked for twice") }
                try await encrypt(with: nil)
            case .tlsRequest:
                if exchange(&asked.tls, with: true) { throw .violation("encryption was asked for twice") }
                try await encrypt(with: server.authenticator.tls)
            }
        }
    }

    private func encrypt(with offered: ServerTLS?) async throws(SessionError) {
        // Bytes that arrive before the TLS handshake may have been injected by somebody else, to be taken for the
        // client's.
        guard link.decoder.heldBytes == 0 else { throw .violation("received unencrypted data after SSL request") }
        link.out.bytes.append(UInt8(ascii: offered == nil ? "N" : "S"))
        link.flush()
        guard let offered else { return }
        tls = offered
        do {
            try link.channel.pipeline.syncOperations.addHandler(
                NIOSSLServerHandler(context: offered.context), position: .first)
        } catch { throw .gone }
        while !link.isEncrypted {
            guard link.ending == nil else { throw .gone }
            await link.wait()
        }
    }

    private func greet(_ minor: Int, _ parameters: [(name: String, value: String)]) async throws(SessionError)
        -> Greeting
    {
        func value(_ name: String) -> String { parameters.last { $0.name == name }?.value ?? "" }
        let extensions: [String] = parameters.map(\.name).filter { $0.hasPrefix("_pq_.") }
        if minor > 0 || !extensions.isEmpty { link.out.negotiateVersion(unknown: extensions) }
        let (user, database): (String, String) = (value("user"), value("database"))
        guard !user.isEmpty else { throw .violation("no PostgreSQL user name specified in startup packet") }
        guard ["", "false", "off", "no", "0"].contains(value("replication")) else {
            throw SessionError(
                .statement, .featureNotSupported, "replication is not supported",
                hint: "SUBSCRIBE TO view gives the changes of a view.")
        }
        let entry: Entry = try await logIn(user)
        link.out.authentication(.done)
        // By default, clients ask for a database with the user's name.
        guard ["", PostgresServer.name, user].contains(database) else {
            throw SessionError(
                .statement, .invalidCatalogName, "database \"\(database)\" does not exist",
                hint: "The only database is \(PostgresServer.name).")
        }
        let others: [(name: String, value: String)] = parameters.filter {
            !["user", "database", "replication", "options"].contains($0.name) && !$0.name.hasPrefix("_pq_.")
        }
        return Greeting(entry: entry, settings: try Self.settings(inOptions: value("options")) + others)
    }

    /// Reads `-c name=value` and `--name=value`. A backslash keeps the blank behind it.
    private static func settings(inOptions options: String) throws(SessionError) -> [(name: String, value: String)] {
        var (words, isEscaped): ([String], Bool) = ([""], false)
        for character in options {
            if !isEscaped, character.isWhitespace {
                words.append("")
            } else if isEscaped || character != "\\" {
                words[words.count - 1].append(character)
            }
            isEscaped = !isEscaped && character == "\\"
        }
        var rest: ArraySlice<String> = words.filter { !$0.isEmpty }[...]
        var settings: [(name: String, value: String)] = []
        while let word: String = rest.popFirst() {
            let setting: Substring = word == "-c" ? (rest.popFirst() ?? "")[...] : word.dropFirst(2)
            guard word.hasPrefix("-c") || word.hasPrefix("--"), let equals = setting.firstIndex(of: "=") else {
                throw SessionError(
                    .statement, .syntaxError, "invalid command-line argument for server process: \(word)",
                    hint: "Write the options as -c name=value.")
            }
            settings.append(
                (String(setting[..<equals].map { $0 == "-" ? "_" : $0 }), String(setting[equals...].dropFirst())))
        }
        return settings
    }

    private func logIn(_ user: String) async throws(SessionError) -> Entry {
        var certificate: NIOSSLCertificate?
        if link.isEncrypted {
            do { certificate = try link.channel.pipeline.syncOperations.nioSSL_peerCertificate() } catch { throw .gone }
        }
        let connectingClient = ConnectingClient(
            user: user, address: link.channel.remoteAddress, isEncrypted: link.isEncrypted, certificate: certificate)
        switch try await server.authenticator.challenge(connectingClient) {
        case .nothing(let entry): return entry
        case .token:
            var body: MessageBody = MessageBody(try await answer(to: .cleartext))
            timer?.cancel()
            return try await server.authenticator.admit(connectingClient, .token(try body.text()))
        case .password(let verifier):
            var scram: ScramExchange = ScramExchange(verifier, binding: tls?.binding)
            let first: String = try scram.begin(try await answer(to: .sasl, scram.mechanisms))
            let last: String? = scram.end(try await answer(to: .saslContinue, first))
            timer?.cancel()
            let entry: Entry = try await server.authenticator.admit(
                connectingClient, .password(fits: last == nil ? nil : verifier))
            link.out.authentication(.saslFinal, last ?? "")
            return entry
        }
    }

    private func answer(to step: Output.Authentication, _ data: String = "") async throws(SessionError) -> ByteBuffer {
        link.out.authentication(step, data)
        link.flush()
        guard case .password(let bytes) = try await link.next() else { throw .gone }
        return bytes
    }
}
