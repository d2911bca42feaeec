internal import Connectors
internal import Coordination
internal import Dataflow
internal import Foundation
internal import Log
internal import Logging
internal import NIOCore
internal import Session

// Authentication. The `Gate` checks the token, password or certificate of each client on any port, and answers with an
// `Admission`, which says who the client is and which rights it has. The checks use the *policy*: this node's view of
// all users, roles and grants, which it reads from the cluster's shared control log.

/// The result of a successful log-in. The client's connection keeps it, so that the next request needs no hash of a
/// token or a password.
struct Admission: Sendable {
    var client: Client
    /// The client's rights. They are nil if nothing restricts the client.
    var rights: Rights?
    /// The Authorization header and the certificate's name that the client has shown.
    fileprivate var proof: [String?] = []
    /// The stored verifier that the client's password has matched.
    fileprivate var verifier: String?
    /// When the admission expires, in microseconds since 1970.
    fileprivate var expires: Int64 = .max
    fileprivate(set) var connection: RoleUse.Share?
    /// The topics to which the client was allowed to push under these rights, and for each whether it may also delete
    /// rows.
    private(set) var pushes: [String: Bool] = [:]

    func release() { connection?.release() }

    /// Notes that `client` was allowed a push under `policy`, unless the connection's log-in or policy has changed
    /// since.
    mutating func allow(pushTo topic: String, deletes: Bool, for client: Admission?, under policy: Policy?) {
        guard client?.proof == proof, rights?.policy === policy else { return }
        pushes[topic] = deletes || pushes[topic] == true
    }
}

extension Admission {
    init(anyoneAt peer: ClientPeer) { self.init(client: Client(.anyone, address: peer.address)) }

    /// Each request is a new session, so it begins with the role and the application's settings that its user has stored.
    ///
    /// - Parameter newest: the node's policy, for a client without rights of its own.
    func withStoredFacts(_ newest: Policy?) -> Admission {
        guard let policy: Policy = rights?.policy ?? newest,
            let stored: Client = client.withStoredFacts(rights, policy)
        else { return self }
        var changed: Admission = self
        changed.client = stored
        if let rights { changed.rights = policy.rights(ofClient: stored, now: WallClock.microseconds) ?? rights }
        return changed
    }
}

/// Authenticates the clients of all ports: it turns a token, a password or a certificate into an ``Admission``. What
/// the client may then do is decided by its ``Rights``.
///
/// ``GateMiddleware`` asks the gate for each HTTP request, and ``PostgresAuthenticator`` for each PostgreSQL
/// connection. An HTTP connection remembers its admission, so its credentials are checked again only when they or the
/// policy change, or the admission expires.
///
/// While no user exists and the settings demand no log-in, the node is *open* and admits everybody. The token in the
/// node's ``AdminToken`` file is checked without the log, so an administrator can get in when the log is down.
final class Gate: Sendable {
    /// How long a connection may use the admin token before the token's file is read again, in microseconds.
    static let adminTokenTime: Int64 = 2_000_000
    static let hint: String =
        "Log in with `dataprism login URL`, or send the header Authorization: Bearer TOKEN."
    static let heldReason: String =
        "this log-in is turned off, because the log was restored or copied and may have log-ins that were revoked since"

    /// The log-ins that stay off in a restored or copied log until an operator resumes them, because they may have been
    /// revoked since the backup.
    let heldLogIns: Mutexed<HeldLogIns?> = Mutexed(nil)
    private let runtime: any AccessService
    private let use: RoleUse
    private let needsLogIn: Bool
    private let adminToken: AdminToken
    let providers: OpenIDVerifier
    private let passwords: PasswordCheck = PasswordCheck()
    /// The secret from which the salts of unknown user names are made, if the admin token is not available for that.
    private let ownSecret: String = Token.make()

    init(_ runtime: any AccessService, _ use: RoleUse, _ settings: NodeSettings, _ logger: Logger) {
        self.runtime = runtime
        self.use = use
        needsLogIn = settings.needsLogIn
        adminToken = AdminToken(settings, logger)
        providers = OpenIDVerifier(logger: logger, secrets: Secrets(folders: settings.files))
        if needsLogIn { adminToken.provide() }
        runtime.watchUsers { [adminToken] hasUsers in if hasUsers { adminToken.provide() } }
    }

    /// Whether everybody may do everything. Until a starting node has read its policy, the admin token's file tells
    /// whether users have existed.
    var isOpen: Bool { !needsLogIn && !(runtime.lastPolicy?.hasUsers ?? adminToken.exists) }

    /// Whether the node knows that no user exists. A node that cannot read the control log may have missed the first one.
    var isSurelyOpen: Bool { !needsLogIn && runtime.currentPolicy?.hasUsers == false }

    /// Like ``isSurelyOpen``, but waits a moment if the node is behind the control log, and throws if the node stays
    /// behind.
    func confirmOpen(acceptsOldRights: Bool) async throws(Failure) -> Bool {
        guard isOpen else { return false }
        return try await !policy(acceptsOldRights).hasUsers
    }

    /// Returns the admission that the connection already has, if that is still valid. This never waits.
    func known(_ header: String?, _ peer: ClientPeer, _ connection: ClientConnection?) -> Admission? {
        if isSurelyOpen { return Admission(anyoneAt: peer) }
        guard var last: Admission = connection?.admission.with({ $0 }), peer.isPrivate,
            last.proof == [header, peer.certificateName], WallClock.microseconds < last.expires,
            last.rights.map({ $0.policy === runtime.currentPolicy }) ?? true
        else { return nil }
        last.client.address = peer.address
        return last
    }

    /// Authenticates an HTTP request by its Authorization header or its client certificate.
    /// - Parameter acceptsOldRights: whether the policy that the node has last read will do, however old that is.
    func admit(
        _ header: String?, _ peer: ClientPeer, _ connection: ClientConnection?, acceptsOldRights: Bool
    ) async throws(Failure) -> Admission {
        if let known: Admission = known(header, peer, connection) { return known }
        guard header != nil || peer.certificateName != nil else {
            throw await refusal(peer, "", "this node asks for a log-in")
        }
        guard peer.isPrivate else {
            throw await refusal(
                peer, "", "a password or token from another machine needs TLS",
                hint: "Others may have read this one, so replace it. Use https, or name your proxy with --proxy.")
        }
        return try await admit(
            Credential(header, certificate: peer.certificateName), peer, connection,
            proof: [header, peer.certificateName], acceptsOldRights: acceptsOldRights)
    }

    /// Returns the SCRAM verifier of a user's password. A name that cannot log in gets a made-up verifier.
    func verifier(of name: String) async throws(Failure) -> PasswordVerifier {
        let role: Role? = await newest(try await policy(false), false).access[role: name]
        let madeUp = PasswordVerifier(madeUpFor: name, secret: adminToken.hash ?? ownSecret)
        return role?.verifier.flatMap { role?.canLogIn == true ? PasswordVerifier(text: $0) : nil } ?? madeUp
    }

    /// Whether this is still the token in the node's file.
    func isAdminToken(_ secret: String) -> Bool { adminToken.accepts(secret) }

    func admit(
        _ credential: Credential, _ peer: ClientPeer, _ connection: ClientConnection? = nil, proof: [String?] = [nil],
        acceptsOldRights: Bool = false
    ) async throws(Failure) -> Admission {
        let before: Admission? = connection?.admission.with { $0 }
        var admission: Admission = try await identify(
            credential, peer, verified: before?.proof == proof ? before?.verifier : nil, acceptsOldRights)
        let user: String = admission.rights?.user ?? Access.admin
        before?.release()
        admission.connection = use.share(.connections, admission.rights)
        if let reason: String = admission.connection?.set(1) {
            connection?.admission.with { $0 = nil }
            await runtime.audit(
                often: AuditEntry(admission.client, user: user, "log in", outcome: AuditEntry.refused, reason: reason))
            throw Failure(.overloaded, reason + "; close one, or try again soon")
        }
        admission.proof = proof
        connection?.admission.with { [admission] in $0 = admission }
        if before?.proof != proof { await runtime.audit(often: AuditEntry(admission.client, user: user, "log in")) }
        return admission
    }

    private func identify(
        _ credential: Credential, _ peer: ClientPeer, verified: String?, _ acceptsOldRights: Bool
    ) async throws(Failure) -> Admission {
        // The admin token needs no log, so it also works when the log is down.
        if case .bearer(let secret) = credential, adminToken.accepts(secret) {
            return Admission(
                client: Client(.admin, address: peer.address), expires: WallClock.microseconds + Self.adminTokenTime)
        }
        var policy: Policy = try await policy(acceptsOldRights)
        var signer: IdentityProvider?
        var (identity, verifier): (Identity?, String?) = (nil, nil)
        var (user, reason): (String, String) = ("", "the token is wrong, has expired or was revoked")
        var session = SessionFacts()
        switch credential {
        case .unreadable: reason = "the header Authorization must begin with Bearer or Basic"
        case .certificate(let name):
            (identity, user, reason) = (.user(name), name, "the certificate's name is not a user who may log in")
        case .password(let name, let fits):
            reason = "the user or the password is wrong"
            if verified == nil || verified != policy.access[role: name]?.verifier {
                policy = await newest(policy, acceptsOldRights)
            }
            let role: Role? = policy.access[role: name]
            // People type passwords in place of names, so an unknown name is not written down.
            (user, verifier) = (role == nil ? "" : name, role?.canLogIn == true ? role?.verifier : nil)
            var isRight: Bool = verified != nil && verified == verifier
            if !isRight {
                isRight = try await passwords.accepts(name, from: peer.address) { [verifier] in fits(verifier) }
            }
            if isRight { identity = .user(name) }
        case .bearer(let secret) where secret.hasPrefix(Token.prefix) || policy.access.providers.isEmpty:
            if policy.identity(ofToken: secret, now: WallClock.microseconds) == nil {
                policy = await newest(policy, acceptsOldRights)
            }
            identity = policy.identity(ofToken: secret, now: WallClock.microseconds)
        case .bearer(let secret):
            do throws(OpenIDRefusal) {
                let guest: OpenIDIdentity = try await providers.verify(secret, providers: policy.access.providers)
                identity = .guest(guest.user, provider: guest.provider, roles: guest.roles, expires: guest.expires)
                signer = policy.access.providers.first { $0.name == guest.provider }
                session.settings[SessionFacts.claims] = guest.claims
                reason =
                    "the token names no role that it can have; it must name a role that was made with CREATE ROLE and has no log-in of its own"
            } catch {
                reason = error.reason
            }
        }
        // The check of the credential may have taken long, so the policy is read again.
        policy = try await self.policy(acceptsOldRights)
        guard let identity,
            let rights: Rights = policy.rights(of: identity, now: WallClock.microseconds)?.with(session),
            verifier == nil || verifier == policy.access[role: user]?.verifier,
            signer.map(policy.access.providers.contains) != false
        else { throw await refusal(peer, user, reason) }
        if heldLogIns.with({ $0 })?.contains(identity, policy.access) == true {
            throw await refusal(
                peer, rights.user, Self.heldReason,
                hint:
                    "An operator logs in with the node's admin.token, revokes what must go, and runs `dataprism backup resume`."
            )
        }
        var client = Client(identity, address: peer.address, admittedBy: policy)
        client.session = session
        return Admission(client: client, rights: rights, verifier: verifier, expires: rights.expires)
    }

    private func policy(_ acceptsOldRights: Bool) async throws(Failure) -> Policy {
        if acceptsOldRights, let last: Policy = runtime.lastPolicy { return last }
        do throws(CoordinationError) { return try await runtime.policy() } catch { throw Failure(error) }
    }

    /// Returns the newest policy, because a user or a token may have been made on another node a moment ago.
    private func newest(_ known: Policy, _ acceptsOldRights: Bool) async -> Policy {
        if !acceptsOldRights { await runtime.readAccessUpdates() }
        return runtime.lastPolicy ?? known
    }

    /// Returns the error for a client that sends SQL but may only call named queries, and writes the refusal to the
    /// audit log.
    func refusal(ofSQL action: String, _ client: Client, _ rights: Rights) async -> SessionError {
        let reason: String =
            "permission denied: \"\(rights.login.user)\" has a NOSQL role, and can only call named queries"
        await runtime.audit(
            often: AuditEntry(client, user: rights.login.user, action, outcome: AuditEntry.refused, reason: reason))
        return SessionError(
            .statement, .insufficientPrivilege, reason, hint: "Use POST /queries/{name}, or the WebSocket at /live.")
    }

    func refusal(_ peer: ClientPeer, _ user: String, _ reason: String, hint: String = hint) async -> Failure {
        await runtime.audit(
            often: AuditEntry(
                Client(.user(user), address: peer.address), user: user, "log in", outcome: AuditEntry.refused,
                reason: reason))
        return Failure(.unauthenticated, reason, hint: hint)
    }
}

/// The proof of identity that a client has shown. An Authorization header takes precedence over a certificate.
enum Credential {
    case bearer(String)
    /// `fits` tells whether the password belongs to a verifier.
    case password(user: String, fits: @Sendable (String?) -> Bool)
    case certificate(String)
    case unreadable

    init(_ header: String?, certificate: String?) {
        let words: [Substring] = header?.split(separator: " ") ?? []
        self = header == nil ? certificate.map(Credential.certificate) ?? .unreadable : .unreadable
        guard words.count == 2 else { return }
        if words[0].lowercased() == "bearer" { self = .bearer(String(words[1])) }
        guard words[0].lowercased() == "basic", let bytes: Data = Data(base64Encoded: String(words[1])),
            let colon: Int = bytes.firstIndex(of: UInt8(ascii: ":"))
        else { return }
        let password: String = String(decoding: bytes[(colon + 1)...], as: UTF8.self)
        self = .password(user: String(decoding: bytes[..<colon], as: UTF8.self)) {
            PasswordVerifier.accepts(password, $0)
        }
    }
}
