internal import Commands
internal import Coordination
internal import Dataflow
internal import Log
internal import NIOSSL
internal import Postgres
internal import Session

/// Authenticates PostgreSQL's clients. It asks the same ``Gate`` as the HTTP server does, so both ports follow the same
/// rules.
struct PostgresAuthenticator: Authenticator {
    /// Whoever logs in under this name gives a token as the password.
    private static let tokenUser: String = "token"
    static let hint: String =
        "Log in with a user's name and password, or as the user \"\(tokenUser)\" with a token as the password."

    let gate: Gate
    let runtime: any Readiness
    let settings: NodeSettings

    var tls: ServerTLS? { settings.https?.postgres }

    func challenge(_ connectingClient: ConnectingClient) async throws(SessionError) -> Challenge {
        guard await runtime.knowsCatalog, runtime.lastPolicy != nil, await !runtime.awaitsPipeline else {
            throw SessionError(.node(.notReady), .cannotConnectNow, "the node is starting up; try again soon")
        }
        let peer: ClientPeer = peer(connectingClient)
        let isOpen: Bool
        do throws(Failure) { isOpen = try await gate.confirmOpen(acceptsOldRights: false) } catch {
            throw Self.error(error)
        }
        guard !isOpen else {
            let entry: Entry = Entry(Client(.anyone, address: peer.address), user: PostgresServer.name, share: nil) {
                [gate] in
                if gate.isSurelyOpen { return nil }
                guard gate.isOpen else { return Self.refusal("this node asks for a log-in now") }
                return Self.error(
                    Failure(.notReady, "the node cannot read the control log, so it does not know your rights"))
            }
            return .nothing(entry)
        }
        guard peer.isPrivate else {
            let reason: String = "a log-in from another machine needs TLS"
            _ = await gate.refusal(peer, "", reason)
            throw Self.refusal(reason, hint: "Connect with sslmode=verify-full. `dataprism init` makes certificates.")
        }
        if peer.certificateName == connectingClient.user {
            return .nothing(try await admit(.certificate(connectingClient.user), connectingClient))
        }
        if connectingClient.user == Self.tokenUser { return .token }
        do throws(Failure) { return .password(try await gate.verifier(of: connectingClient.user)) } catch {
            throw Self.error(error)
        }
    }

    func admit(_ connectingClient: ConnectingClient, _ proof: Proof) async throws(SessionError) -> Entry {
        switch proof {
        case .token(let secret): return try await admit(.bearer(secret), connectingClient)
        case .password(let fitted):
            let credential: Credential = .password(user: connectingClient.user) {
                fitted != nil && fitted == $0.flatMap { PasswordVerifier(text: $0) }
            }
            return try await admit(credential, connectingClient)
        }
    }

    private func admit(_ credential: Credential, _ connectingClient: ConnectingClient) async throws(SessionError)
        -> Entry
    {
        let admission: Admission
        do throws(Failure) {
            admission = try await gate.admit(credential, peer(connectingClient))
        } catch {
            guard error.kind == .unauthenticated else { throw Self.error(error) }
            if error.message == Gate.heldReason { throw Self.refusal(error.message, hint: error.hint ?? Self.hint) }
            if case .certificate = credential { throw Self.refusal(error.message) }
            var refusal: SessionError = SessionError(
                .statement, .invalidPassword, "password authentication failed for user \"\(connectingClient.user)\"",
                hint: Self.hint)
            if case .bearer = credential { refusal.detail = error.message }
            throw refusal
        }
        if let rights: Rights = admission.rights, rights.sendsNoSQL {
            throw await gate.refusal(ofSQL: "log in on PostgreSQL's port", admission.client, rights)
        }
        return Entry(
            admission.client, user: admission.rights?.user ?? Access.admin, share: admission.connection,
            lapse: lapse(of: credential, admission, connectingClient))
    }

    /// Returns a check that tells when the log-in has lapsed, because the certificate has expired or the admin token
    /// was replaced.
    private func lapse(of credential: Credential, _ admission: Admission, _ connectingClient: ConnectingClient)
        -> @Sendable () -> SessionError?
    {
        if case .certificate = credential, let end: Int = connectingClient.certificate?.notValidAfter {
            return { WallClock.microseconds / 1_000_000 <= end ? nil : Self.refusal("the certificate has expired") }
        }
        guard case .bearer(let secret) = credential, admission.client.identity == .admin else { return { nil } }
        let checked: Mutexed<Int64> = Mutexed(WallClock.microseconds)
        return { [gate] in
            guard WallClock.microseconds - checked.with({ $0 }) > Gate.adminTokenTime else { return nil }
            // A refusal leaves `checked` alone, so that it repeats: a statement's fast path drops its errors, and the
            // ordinary path must find them again.
            guard gate.isAdminToken(secret) else { return Self.refusal("the token in the node's file was replaced") }
            checked.with { $0 = WallClock.microseconds }
            return nil
        }
    }

    private func peer(_ connectingClient: ConnectingClient) -> ClientPeer {
        let connection: ClientConnection = ClientConnection(
            from: connectingClient.address, isEncrypted: connectingClient.isEncrypted, proxies: settings.proxies)
        guard let shown: NIOSSLCertificate = connectingClient.certificate else { return connection.peer }
        do {
            if let name: String = Certificate(der: try shown.toDERBytes())?.commonName {
                connection.accept(certificateOf: name, expires: shown.notValidAfter)
            }
        } catch { return connection.peer }
        return connection.peer
    }

    private static func refusal(_ reason: String, hint: String = hint) -> SessionError {
        SessionError(.statement, .invalidAuthorizationSpecification, reason, hint: hint)
    }

    private static func error(_ failure: Failure) -> SessionError {
        failure.kind == .overloaded
            ? SessionError(.overload, .tooManyConnections, failure.message)
            : SessionError(.node(.notReady), .cannotConnectNow, failure.message + "; try again soon")
    }
}
