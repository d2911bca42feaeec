internal import Actors
package import Dataflow
internal import Synchronization

// Turns a logged-in client into its current rights. A `Client` records only who has logged in, and a `Policy` looks the
// rights up for each statement, so a change of rights also reaches connections that are already open.

/// Who a client has proved to be. The rights of an identity are looked up anew for each statement.
package enum Identity: Hashable, Sendable {
    /// The node's own work, such as the pipeline that it is started with.
    case node
    /// Any client of a node that asks for no log-in.
    case anyone
    /// Whoever has the token in the node's file.
    case admin
    /// A user who logged in with a password or a certificate.
    case user(String)
    /// The bearer of the token with this id.
    case token(String)
    /// The role that owns an alert. Only the node itself acts so.
    case owner(String)
    /// A user of an identity provider, until `expires`.
    case guest(String, provider: String, roles: [String], expires: Int64)
}

/// The role and the settings of a session, which decide which rows the session gets.
package struct SessionFacts: Hashable, Sendable {
    /// The role that `SET ROLE` has chosen.
    package var role: String?
    /// The application's own settings, such as `app.tenant`.
    package var settings: [String: String] = [:]

    /// The setting that has the claims of the client's JSON Web Token. Only the node sets it.
    package static let claims: String = "request.jwt.claims"

    package init() {}

    /// Values are compared by their bytes. Swift's own `==` takes some different texts for equal, and so one tenant for
    /// another.
    package static func == (first: SessionFacts, second: SessionFacts) -> Bool {
        first.role == second.role && first.settings.count == second.settings.count
            && first.settings.allSatisfy { second.settings[$0.key]?.utf8.elementsEqual($0.value.utf8) == true }
    }
}

/// A connected client: who it has proved to be, where it connects from, and what its session has set.
package struct Client: Hashable, Sendable {
    package static let node: Client = Client(.node, address: "")

    package var identity: Identity
    package var address: String
    package var session = SessionFacts()
    /// Set by the routes that run only named queries for the client. Without it, a client that may send no SQL has no
    /// rights.
    package var callsNamedQuery: Bool = false
    /// When the user, or the application's signing key, that the client logged in with was created.
    fileprivate var userCreated: Int64?

    package init(_ identity: Identity, address: String) { (self.identity, self.address) = (identity, address) }

    /// Makes a client that has logged in under this policy.
    package init(_ identity: Identity, address: String, admittedBy policy: Policy) {
        self.init(identity, address: address)
        userCreated = policy.creation(of: identity)
    }
}

/// Everything that decides who may do what, at one version of the control log.
///
/// A policy is made from the ``ControlState`` and never changes, so a change of rights needs a new policy. It turns
/// tokens into identities, and identities into ``Rights``.
package final class Policy: Sendable {
    private static let lastSerial: Atomic<Int> = Atomic(0)

    /// No other policy of the process has this number.
    package let serial: Int = Policy.lastSerial.add(1, ordering: .relaxed).newValue
    package let access: Access
    package let catalog: CatalogState
    /// See ``Access/hasUsers``.
    package let hasUsers: Bool
    package let topics: SortedMap<String, ControlState.Topic>
    /// For each role, the grants that it has received through another role's grant option, with the grantor left out.
    private let passedOn: [String: Set<Grant>]
    /// The ids of the relations with grants on columns.
    let withColumnGrants: Set<String>
    let connectors: ConnectorRegistry
    /// The cached ``closedRelations``, or nil until somebody asks for them.
    private let knownClosedRelations: Mutex<[RelationID: String]?> = Mutex(nil)

    package convenience init(_ state: ControlState) {
        self.init(state.access, state.catalog, state.topics, state.connectors)
    }

    /// The policy that would hold after a change that leaves these rights and relations.
    package func with(_ access: Access, _ catalog: CatalogState) -> Policy {
        Policy(access, catalog, topics, connectors)
    }

    private init(
        _ access: Access, _ catalog: CatalogState, _ topics: SortedMap<String, ControlState.Topic>,
        _ connectors: ConnectorRegistry
    ) {
        self.access = access
        self.catalog = catalog
        self.topics = topics
        hasUsers = access.hasUsers
        var passedOn: [String: Set<Grant>] = [:]
        var withColumnGrants: Set<String> = []
        for name in access.roleNames {
            for grant in access[role: name]?.grants ?? [] where grant.isFiner {
                if grant.grantor != nil { passedOn[name, default: []].insert(grant.given(by: nil)) }
                if grant.column != nil { withColumnGrants.insert(grant.object ?? "") }
            }
        }
        self.passedOn = passedOn
        self.withColumnGrants = withColumnGrants
        self.connectors = connectors
    }

    /// The relations that go on getting rows although their owners lack a right for that, each with the reason. Only
    /// administrators may read them.
    var closedRelations: [RelationID: String] {
        if let known: [RelationID: String] = knownClosedRelations.withLock({ $0 }) { return known }
        let found: [RelationID: String] = findClosedTables().merging(findClosedViews()) { first, _ in first }
        knownClosedRelations.withLock { $0 = found }
        return found
    }

    /// Whether the role itself, and not a role that it is a member of, has exactly this grant from any grantor.
    func was(_ role: String, granted grant: Grant) -> Bool {
        access[role: role]?.grants.contains(grant) == true || passedOn[role]?.contains(grant) == true
    }

    /// Returns a role among `roles` that has the option to make this grant, or nil if there is none.
    package func grantor(of grant: Grant, among roles: Set<String>) -> String? {
        roles.filter { role in grant.neededOptions.contains { was(role, granted: $0) } }.min()
    }

    /// Returns the identity that a token's secret proves, or nil if the token is unknown or has expired.
    package func identity(ofToken secret: String, now: Int64) -> Identity? {
        let hash: String = Token.hash(of: secret)
        guard let token: Token = access.tokens[Token.id(ofHash: hash)], token.hash == hash, now < token.expires else {
            return nil
        }
        return .token(token.id)
    }

    /// Returns a client's rights, or nil if its log-in is no longer valid. A connection may outlive its user, and a new
    /// user may have the same name.
    ///
    /// The result is also nil for a client that may send no SQL, unless it calls a named query. Such a client thus has
    /// no other way to any row.
    package func rights(ofClient client: Client, now: Int64) -> Rights? {
        guard creation(of: client.identity) == client.userCreated,
            let rights: Rights = rights(of: client.identity, now: now)?.with(client.session)
        else { return nil }
        if case .owner = client.identity { return rights }
        return client.callsNamedQuery || !rights.sendsNoSQL ? rights : nil
    }

    /// Returns the creation time of the user who has the identity's name now, or of the signing key of its provider.
    fileprivate func creation(of identity: Identity) -> Int64? {
        switch identity {
        case .user(let name): access[role: name]?.created
        case .guest(_, let provider, _, _): access.providers.first { $0.name == provider }?.key?.created
        case .node, .anyone, .admin, .token, .owner: nil
        }
    }

    /// Returns an identity's rights, or nil if it cannot log in.
    package func rights(of identity: Identity, now: Int64) -> Rights? {
        let rights: Rights
        switch identity {
        case .node, .anyone, .admin: return Rights(self, user: Access.admin, roles: [Access.admin])
        case .user(let name):
            guard access[role: name]?.canLogIn == true else { return nil }
            return Rights(self, user: name, roles: [name])
        case .owner(let name): return Rights(self, user: name, roles: [name])
        case .token(let id):
            guard let token: Token = access.tokens[id], access[role: token.user]?.canLogIn == true else { return nil }
            rights = Rights(self, user: token.user, roles: [token.user], scope: token.scope, expires: token.expires)
        case .guest(let name, let provider, let roles, let expires):
            guard let source: IdentityProvider = access.providers.first(where: { $0.name == provider }) else {
                return nil
            }
            // A claim names groups. It cannot make its bearer another user.
            var groups: [String] = roles.filter { $0 == Access.admin || access[role: $0]?.canLogIn == false }
            // An application has its own idea of an "admin" or a "reader".
            if source.key != nil, source.role == nil {
                groups.removeAll { Access.readyMade[$0] != nil || access.closure(of: [$0]).contains(Access.admin) }
            }
            // Without a role, the user of an application would not have the limits of its role either.
            guard !groups.isEmpty || source.key == nil && source.role == nil else { return nil }
            rights = Rights(self, user: "\(provider):\(name)", roles: groups, expires: expires)
        }
        return now < rights.expires ? rights : nil
    }
}
