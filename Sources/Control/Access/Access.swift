package import Dataflow

// The stored model of access control: roles, their grants, and the operations that change them, as `CREATE ROLE` or
// `GRANT` do. The operations are appended to the *control log*, the cluster's shared record of decisions. Every node
// builds the same `Access` value from that log, so a right or a log-in holds on all nodes.
//
// A *relation* is a table, a view or a sink. A *release* (a deployed change of the pipeline's SQL) builds a new
// *version* of a relation beside the version that *serves* queries, and then switches over. This file also carries
// grants and row policies over to such new versions.

/// A kind of right that a role can be granted. The raw values are a stored format.
package enum Right: String, Hashable, Sendable, Codable, CaseIterable {
    case select, insert, update, delete, execute
    /// The right to read a relation's earlier rows, as far as `select` shows them.
    case history
    case create, files, addresses, secrets
    // Only the built-in roles (see `Access.readyMade`) have the following rights.
    case monitor, operate, admin

    package static let ofRows: [Right] = [.select, .insert, .update, .delete]
    package static let ofRelations: [Right] = ofRows + [.execute, .history]
}

/// One right on one object, as a role holds it.
package struct Grant: Hashable, Sendable, Codable {
    package var right: Right
    /// The id of a relation or a schema, or the location of a secret. Nil stands for all objects; for `create`, that
    /// means `public` and new schemas.
    package var object: String?
    /// The column that the right is limited to, or nil for all columns.
    package var column: String?
    /// Set if this is not the right itself, but the option to grant it.
    package var isOption: Bool?
    /// The role that made this grant by its grant option, or nil if the owner or an administrator made it.
    package var grantor: String?

    package init(_ right: Right, on object: String? = nil, column: String? = nil) {
        (self.right, self.object, self.column) = (right, object, column)
    }

    /// The option to grant this right.
    package var option: Grant {
        var option: Grant = self
        option.isOption = true
        return option
    }

    package func given(by grantor: String?) -> Grant {
        var grant: Grant = self
        grant.grantor = grantor
        return grant
    }

    /// Whether the grant needs nodes of at least ``WireVersions/finerRights``.
    package var isFiner: Bool { column != nil || isOption != nil || grantor != nil }

    /// The grant options that allow a role to make this grant. One of them is enough.
    var neededOptions: [Grant] {
        [Grant(right, on: object, column: column).option, Grant(right, on: object).option]
    }
}

/// A limit on a resource that all members of a role together may use on one node.
package enum RoleLimit: String, Hashable, Sendable, Codable, CodingKeyRepresentable, CaseIterable {
    case connections, queries, memory
    case viewMemory = "view_memory"
    case viewDisk = "view_disk"
    case cpu

    package var isSize: Bool { [.memory, .viewMemory, .viewDisk].contains(self) }
    /// Whether the limit is part of a ``RoleShare``.
    var isShare: Bool { [.viewMemory, .viewDisk, .cpu].contains(self) }
}

/// A named set of rights and limits. A user is a role that can log in.
package struct Role: Hashable, Sendable, Codable {
    package var canLogIn: Bool = false
    /// See ``PasswordVerifier``.
    package var verifier: String?
    package var memberOf: Set<String> = []
    package var grants: Set<Grant> = []
    package var limits: [RoleLimit: Int] = [:]
    /// Set for a role with the attribute NOSQL: its members send no statements, and can only call named queries.
    package var sendsNoSQL: Bool?
    /// When the role was created, in microseconds since 1970, which tells it from a later role of the same name. It is
    /// nil for roles that earlier versions of Dataprism created.
    package internal(set) var created: Int64?
}

/// One step of a change of ``Access``. This is a stored format.
package enum AccessOperation: Hashable, Sendable, Codable {
    case createRole(String)
    case dropRole(String)
    case logIn(String, isAllowed: Bool)
    case password(String, verifier: String?)
    case limit(String, RoleLimit, Int?)
    case member(String, of: String, isMember: Bool)
    case grant([Grant], to: String, isGranted: Bool)
    case createToken(Token)
    case dropToken(String)
    case createProvider(IdentityProvider)
    case dropProvider(String)
    /// Revokes all that was granted by options which are gone.
    case cascade
    /// Replaces the row policy with this name, or adds the policy if there is none. A nil policy drops the old one.
    case policy(RelationID, name: String, RowPolicy?)
    case rowSecurity(RelationID, isEnabled: Bool)
    indirect case defaults(RoleDefaults.Operation)
    /// Sets a role's attribute SQL, or NOSQL.
    case sql(String, isAllowed: Bool)

    /// Whether the operation needs nodes of at least ``WireVersions/finerRights``.
    var isFiner: Bool {
        switch self {
        case .grant(let grants, _, _): grants.contains(where: \.isFiner)
        case .cascade, .policy, .rowSecurity: true
        default: false
        }
    }
}

/// Why a change of roles or rights is refused.
package struct AccessError: Error, Hashable, Sendable {
    package let code: SQLState
    package let message: String
    package let hint: String?

    init(_ code: SQLState, _ message: String, hint: String? = nil) {
        (self.code, self.message, self.hint) = (code, message, hint)
    }
}

/// The cluster's roles, their rights, and the ways to log in.
///
/// It is part of the ``ControlState``, so it is the same on every node, and it changes only through accepted control
/// records: by ``AccessOperation`` steps, and when relations come and go. It only stores rights; ``Policy`` and
/// ``Rights`` decide what a client may do. It holds no secrets, only hashes and verifiers.
package struct Access: Hashable, Sendable, Codable {
    /// The role that may do everything, and owns what nobody else owns.
    package static let admin: String = "admin"
    /// The role of which everybody who has logged in is a member.
    package static let everybody: String = "public"
    package static let readyMade: [String: Set<Right>] = [
        admin: [.admin], everybody: [], "reader": [.select], "writer": [.insert, .update, .delete],
        "deployer": [.create], "operator": [.operate, .monitor], "monitor": [.monitor],
    ]

    private static let rolesMax: Int = 1_000
    private static let grantsMax: Int = 10_000
    private static let tokensMax: Int = 2_000
    /// The most tokens of one user, so that one user cannot use up the tokens of all.
    private static let userTokensMax: Int = 200
    private static let providersMax: Int = 16
    private static let policiesMax: Int = 1_000

    /// The roles by name. A built-in role has an entry only once it has been changed.
    private var roles: [String: Role] = [:]
    /// The tokens, by id.
    package private(set) var tokens: [String: Token] = [:]
    package private(set) var providers: [IdentityProvider] = []
    /// By topic, who owned its last table. The topic's records stay when the table is dropped.
    package private(set) var formerOwners: [String: String] = [:]
    /// The row policies by the relation's id, or nil until a relation has any.
    package private(set) var rowSecurity: [String: RowSecurity]?
    /// The default privileges and settings of roles, or nil until a role has had any.
    package private(set) var defaults: RoleDefaults?
    /// Set once an application's provider was dropped. Its pages may still be open, and must not find a node without
    /// log-ins.
    private var hasServedApplication: Bool?

    package init() {}

    package subscript(role name: String) -> Role? {
        roles[name] ?? (Self.readyMade[name] == nil ? nil : Role(canLogIn: name == Self.admin))
    }

    package var roleNames: [String] { Set(roles.keys).union(Self.readyMade.keys).sorted() }

    /// Whether anybody can log in. If so, every client must.
    package var hasUsers: Bool {
        !providers.isEmpty || hasServedApplication == true
            || roles.contains { $0.key == Self.admin ? $0.value.verifier != nil : $0.value.canLogIn }
    }

    /// Returns these roles, and all roles that they are members of, directly or indirectly.
    package func closure(of names: [String]) -> Set<String> {
        var (found, open): (Set<String>, [String]) = ([], names)
        while let name: String = open.popLast() {
            if let role: Role = self[role: name], found.insert(name).inserted { open += role.memberOf }
        }
        return found
    }

    /// Applies all steps of one change. `time` is the record's append time, in microseconds since 1970.
    package mutating func apply(_ operations: [AccessOperation], _ catalog: CatalogState, time: Int64)
        throws(AccessError)
    {
        for operation in operations { try apply(operation, catalog, time: time) }
        guard let (name, grant) = abandoned.min(by: { $0.role < $1.role }) else { return }
        throw AccessError(
            .dependentObjectsStillExist,
            "dependent privileges exist: \"\(name)\" has \(Grant(grant.right, on: grant.object, column: grant.column).text(catalog)) by the grant option of \"\(grant.grantor ?? "")\"",
            hint: "REVOKE … CASCADE takes these away, too.")
    }

    /// The grants whose grantor has no grant option that goes back to an owner or an administrator.
    package var abandoned: [(role: String, grant: Grant)] {
        var open: [(role: String, grant: Grant)] = roles.flatMap { name, role in
            role.grants.filter { $0.grantor != nil }.map { (name, $0) }
        }
        var reached: [String: Set<Grant>] = [:]
        while true {
            let count: Int = open.count
            open.removeAll { name, grant in
                let grantor: String = grant.grantor ?? ""
                let isBacked: Bool = grant.neededOptions.contains {
                    roles[grantor]?.grants.contains($0) == true || reached[grantor]?.contains($0) == true
                }
                if isBacked { reached[name, default: []].insert(grant.given(by: nil)) }
                return isBacked
            }
            if open.count == count { return open }
        }
    }

    private mutating func apply(_ operation: AccessOperation, _ catalog: CatalogState, time: Int64) throws(AccessError)
    {
        switch operation {
        case .createRole(let name): try create(name, time: time)
        case .dropRole(let name): try drop(name, catalog)
        case .logIn(let name, let isAllowed):
            if name != Self.admin || !isAllowed { try checkOwn(name) }
            try update(name) { $0.canLogIn = isAllowed }
        case .sql(let name, let isAllowed):
            try checkOwn(name)
            try update(name) { $0.sendsNoSQL = isAllowed ? nil : true }
        case .password(let name, let verifier):
            if name != Self.admin { try checkOwn(name) }
            try update(name) { $0.verifier = verifier }
        case .limit(let name, let limit, let value):
            guard name != Self.admin else {
                throw AccessError(.reservedName, "role \"admin\" has no limits, so that it can always fix others")
            }
            try update(name) { $0.limits[limit] = value }
        case .member(let name, let group, let isMember): try set(name, in: group, isMember)
        case .grant(let grants, let name, let isGranted): try set(grants, of: name, isGranted, catalog)
        case .createToken(let token): try add(token, time: time)
        case .dropToken(let id):
            guard tokens.removeValue(forKey: id) != nil else { throw Self.unknownToken }
        case .createProvider(let provider): try add(provider)
        case .dropProvider(let name):
            guard let place: Int = providers.firstIndex(where: { $0.name == name }) else {
                throw AccessError(.undefinedObject, "identity provider \"\(name)\" does not exist")
            }
            if providers.remove(at: place).key != nil { hasServedApplication = true }
        case .cascade: for (name, grant) in abandoned { roles[name]?.grants.remove(grant) }
        case .policy(let id, let name, let policy):
            for name in policy?.roles ?? [] { _ = try role(name) }
            try secure(id, catalog) { security in
                security.policies.removeAll { $0.name == name || $0.name == policy?.name }
                if let policy { security.policies.append(policy) }
            }
            guard policy != nil else { return }
            try Self.check(rowSecurity?.values.reduce(0) { $0 + $1.policies.count } ?? 0, Self.policiesMax, "policies")
        case .rowSecurity(let id, let isEnabled): try secure(id, catalog) { $0.isEnabled = isEnabled }
        case .defaults(let operation):
            for name in operation.roles { _ = try role(name) }
            var changed: RoleDefaults = defaults ?? RoleDefaults()
            try changed.apply(operation, catalog)
            defaults = changed
        }
    }

    private mutating func give(_ grants: [RoleDefaults.Given]) {
        for given in grants {
            if roles[given.role] == nil { roles[given.role] = self[role: given.role] }
            roles[given.role]?.grants.insert(given.grant)
        }
    }

    /// Ends a change that ``follow(_:_:)`` has begun: its new schemas and connections get their default grants.
    mutating func finish(_ operations: [CatalogOperation], before: CatalogState, after: CatalogState)
        throws(AccessError)
    {
        guard let given: [RoleDefaults.Given] = defaults?.grants(onNewObjectsOf: operations, before), !given.isEmpty
        else { return }
        let existing: Set<String?> = Set(after.namespaces.values.map(\.id) + after.connections.values.map(\.id))
        give(given.filter { !Right.ofRelations.contains($0.grant.right) && existing.contains($0.grant.object) })
        try Self.check(
            roles.values.reduce(0) { $0 + $1.grants.count }, Self.grantsMax, "grants, with those by default privileges,"
        )
    }

    private mutating func secure(_ id: RelationID, _ catalog: CatalogState, _ change: (inout RowSecurity) -> Void)
        throws(AccessError)
    {
        // Switching to a version that does not serve yet would overwrite that version's policies.
        guard catalog[id] != nil, catalog.serving(for: id) == id else {
            throw AccessError(.undefinedTable, "this version of \"\(id.label)\" does not serve; name the one that does")
        }
        var all: [String: RowSecurity] = rowSecurity ?? [:]
        change(&all[id.rawValue, default: RowSecurity()])
        rowSecurity = all
    }

    /// Gives new relations their default grants. A relation that replaces another gets that relation's grants and
    /// policies. `catalog` is the catalog before the change.
    package mutating func follow(_ operations: [CatalogOperation], _ catalog: CatalogState) {
        let given: [RoleDefaults.Given] = defaults?.grants(onNewObjectsOf: operations, catalog) ?? []
        give(given.filter { Right.ofRelations.contains($0.grant.right) })
        let created: [Deployment] = operations.deployments
        let successors: [(from: RelationID, to: RelationID)] = created.compactMap { new in
            new.succeeds.map { ($0, new.relation.id) }
        }
        for (old, new) in successors + operations.handovers {
            let versions: [Relation] = [old, new].compactMap { id in
                catalog[id] ?? created.first { $0.relation.id == id }?.relation
            }
            let names: [String: String] = versions.count == 2 ? versions[0].columnNames(in: versions[1]) : [:]
            for (name, role) in roles {
                var grants: Set<Grant> = role.grants.filter {
                    $0.object != new.rawValue || !Right.ofRelations.contains($0.right)
                }
                for var grant in role.grants
                where grant.object == old.rawValue && Right.ofRelations.contains(grant.right) {
                    if let column: String = grant.column {
                        guard let successor: String = names[column] else { continue }
                        grant.column = successor
                    }
                    grant.object = new.rawValue
                    grants.insert(grant)
                }
                roles[name]?.grants = grants
            }
            let security: RowSecurity? = rowSecurity?[old.rawValue]?.renaming(names)
            rowSecurity?[new.rawValue] = security
        }
    }

    /// Carries rights across the time in which a release rebuilds a relation, and the relation has no version. The
    /// grants and policies go to the new version, or are removed if the release is not kept.
    mutating func follow(_ release: Release, _ catalog: CatalogState) {
        let still: [Int: Relation] = release.absentRelations
        let before: [Int: Relation] = catalog.releases[release.number]?.absentRelations ?? [:]
        for (place, old) in before.sorted(by: { $0.key < $1.key }) where still[place] == nil {
            defer { forget([old]) }
            guard release.isKept, let new: RelationID = release.standing(release.members[place])?.id else { continue }
            for (name, role) in roles {
                for var grant in role.grants
                where grant.object == old.id.rawValue && Right.ofRelations.contains(grant.right) {
                    grant.object = new.rawValue
                    roles[name]?.grants.insert(grant)
                }
            }
            let security: RowSecurity? = rowSecurity?[old.id.rawValue]
            rowSecurity?[new.rawValue] = security
        }
    }

    /// Returns the operations that remove all grants and policies from these relations.
    package func clearing(_ ids: Set<String>) -> [AccessOperation] {
        var steps: [AccessOperation] = roles.keys.sorted().compactMap { name in
            let own = roles[name]?.grants.filter {
                Right.ofRelations.contains($0.right) && ids.contains($0.object ?? "")
            }
            return own?.isEmpty == false ? .grant(Array(own ?? []), to: name, isGranted: false) : nil
        }
        for (id, security) in rowSecurity ?? [:] where ids.contains(id) {
            steps += security.policies.map { .policy(RelationID(id), name: $0.name, nil) }
            steps.append(.rowSecurity(RelationID(id), isEnabled: false))
        }
        return steps
    }

    /// Removes the grants and policies of dropped relations, and remembers who owned their topics.
    mutating func forget(_ relations: [Relation]) {
        let ids: Set<String> = Set(relations.map(\.id.rawValue))
        for name in roles.keys {
            let kept = roles[name]?.grants.filter { $0.right == .secrets || !ids.contains($0.object ?? "") }
            roles[name]?.grants = kept ?? []
        }
        for relation in relations {
            rowSecurity?[relation.id.rawValue] = nil
            guard let schema: TableSchema = relation.schema, schema.options["storage"] != "virtual" else { continue }
            formerOwners[schema.topic] = relation.owner
        }
    }

    mutating func forget(topics: [String]) {
        for name in topics { formerOwners[name] = nil }
    }

    /// Removes the grants on schemas that no longer exist.
    mutating func forgetSchemas(besides ids: [String]) {
        defaults?.forgetSchemas(besides: ids)
        for (name, role) in roles {
            roles[name]?.grants = role.grants.filter { $0.right != .create || $0.object.map(ids.contains) != false }
        }
    }

    /// Removes the grants on connections that no longer exist.
    mutating func forgetConnections(besides ids: [String]) {
        for (name, role) in roles {
            roles[name]?.grants = role.grants.filter { !$0.isOfConnection || ids.contains($0.object ?? "") }
        }
    }

    /// The error for an unknown token. It does not repeat the given id, which may be a secret.
    package static let unknownToken: AccessError = AccessError(
        .undefinedObject, "there is no token with this id", hint: "SHOW TOKENS lists the ids.")

    private func role(_ name: String) throws(AccessError) -> Role {
        guard let role: Role = self[role: name] else {
            throw AccessError(.undefinedObject, "role \"\(name)\" does not exist", hint: "SHOW ROLES lists them.")
        }
        return role
    }

    private mutating func update(_ name: String, _ change: (inout Role) -> Void) throws(AccessError) {
        var role: Role = try role(name)
        change(&role)
        roles[name] = role
    }

    private func checkOwn(_ name: String) throws(AccessError) {
        guard Self.readyMade[name] != nil else { return }
        throw AccessError(
            .reservedName, "role \"\(name)\" is ready-made, and cannot be changed in this way",
            hint: "Create a role of your own, and GRANT \(name) TO it.")
    }

    private static func check(_ count: Int, _ most: Int, _ what: String) throws(AccessError) {
        guard count > most else { return }
        throw AccessError(.programLimitExceeded, "there can be \(most) \(what) at most; remove some first")
    }

    private mutating func create(_ name: String, time: Int64) throws(AccessError) {
        guard self[role: name] == nil else {
            let hint: String? = name == Self.admin ? "ALTER USER admin PASSWORD '…' gives it a password." : nil
            throw AccessError(.duplicateObject, "role \"\(name)\" already exists", hint: hint)
        }
        // HTTP ends a user's name at a colon, and the users of identity providers have one.
        guard (1...63).contains(name.utf8.count), !name.utf8.contains(where: { $0 < 0x20 || $0 == 0x7F || $0 == 0x3A })
        else {
            throw AccessError(.invalidName, "a role's name has 1 to 63 bytes, without colons and control characters")
        }
        try Self.check(roles.count + 1, Self.rolesMax, "roles")
        roles[name] = Role(created: time)
    }

    private mutating func drop(_ name: String, _ catalog: CatalogState) throws(AccessError) {
        _ = try role(name)
        try checkOwn(name)
        let owned: [String] =
            catalog.ordered.filter { $0.owner == name }.map(\.name)
            + catalog.namespaces.values.filter { $0.owner == name }.map { "schema \($0.name)" }.sorted()
            + catalog.connections.values.filter { $0.owner == name }.map { "connection \($0.name)" }.sorted()
        guard owned.isEmpty else {
            throw AccessError(
                .dependentObjectsStillExist,
                "role \"\(name)\" cannot be dropped, because it owns \(owned.prefix(10).joined(separator: ", "))"
                    + (owned.count > 10 ? " and \(owned.count - 10) more" : ""),
                hint: "REASSIGN OWNED BY \(name) TO admin gives them another owner.")
        }
        if let provider: IdentityProvider = providers.first(where: { $0.role == name }) {
            throw AccessError(
                .dependentObjectsStillExist,
                "role \"\(name)\" cannot be dropped, because the identity provider \"\(provider.name)\" gives it to its users",
                hint: "Run DROP IDENTITY PROVIDER \(provider.name) first.")
        }
        // A later role with this name inherits nothing.
        roles[name] = nil
        defaults?.forget(role: name)
        for other in roles.keys { roles[other]?.memberOf.remove(name) }
        tokens = tokens.filter { $0.value.user != name }
        for id in tokens.keys { tokens[id]?.scope?.removeAll { $0 == name } }
        formerOwners = formerOwners.filter { $0.value != name }
        for (id, security) in rowSecurity ?? [:] {
            for place in security.policies.indices { rowSecurity?[id]?.policies[place].roles.removeAll { $0 == name } }
        }
    }

    private mutating func set(_ name: String, in group: String, _ isMember: Bool) throws(AccessError) {
        _ = try role(group)
        guard name != Self.everybody, group != Self.everybody else {
            throw AccessError(.reservedName, "PUBLIC has no members and is no member", hint: "Name a role.")
        }
        try checkOwn(name)
        guard !isMember || !closure(of: [group]).contains(name) else {
            throw AccessError(.invalidParameterValue, "role \"\(group)\" is a member of role \"\(name)\"")
        }
        try update(name) { if isMember { $0.memberOf.insert(group) } else { $0.memberOf.remove(group) } }
    }

    private mutating func set(_ grants: [Grant], of name: String, _ isGranted: Bool, _ catalog: CatalogState)
        throws(AccessError)
    {
        for grant in grants where Right.ofRelations.contains(grant.right) {
            let id: RelationID = RelationID(grant.object ?? "")
            guard catalog[id] != nil else {
                throw AccessError(.undefinedTable, "relation \"\(id.label)\" does not exist")
            }
        }
        guard !isGranted || name != Self.everybody || grants.allSatisfy({ $0.isOption == nil }) else {
            throw AccessError(.invalidParameterValue, "grant options can only be granted to roles, not to PUBLIC")
        }
        // Revoking a right also revokes its grant option, and the same right on single columns. Revoking SELECT also
        // revokes HISTORY.
        var named: Set<Grant> = Set(grants + (isGranted ? [] : grants.map(\.option)))
        for var grant in named where !isGranted && grant.right == .select {
            grant.right = .history
            named.insert(grant)
        }
        try update(name) { role in
            role.grants =
                isGranted
                ? role.grants.union(named)
                : role.grants.filter { held in
                    var whole: Grant = held
                    whole.column = nil
                    return !named.contains(held) && !named.contains(whole)
                }
        }
        try Self.check(roles.values.reduce(0) { $0 + $1.grants.count }, Self.grantsMax, "grants")
    }

    private mutating func add(_ token: Token, time: Int64) throws(AccessError) {
        for name in token.scope ?? [] { _ = try role(name) }
        guard try role(token.user).canLogIn else {
            throw AccessError(
                .objectNotInPrerequisiteState, "role \"\(token.user)\" cannot log in",
                hint: "A token belongs to a user. Create one with CREATE USER, and GRANT this role to it.")
        }
        tokens = tokens.filter { $0.value.expires > time }
        guard tokens.updateValue(token, forKey: token.id) == nil else {
            throw AccessError(.duplicateObject, "a token with the same id exists; try again")
        }
        try Self.check(tokens.count, Self.tokensMax, "tokens")
        try Self.check(tokens.values.count { $0.user == token.user }, Self.userTokensMax, "tokens of one user")
    }

    private mutating func add(_ provider: IdentityProvider) throws(AccessError) {
        if let name: String = provider.role, try role(name).canLogIn || name == Self.everybody {
            throw AccessError(
                .invalidParameterValue, "the bearers of a provider's tokens cannot get \"\(name)\" as their role",
                hint: "Name a role of CREATE ROLE, which cannot log in.")
        }
        // Applications with keys of their own need no issuer.
        if let other: IdentityProvider = providers.first(where: {
            $0.name == provider.name || $0.issuer == provider.issuer && ($0.key == nil || provider.key == nil)
        }) {
            throw AccessError(.duplicateObject, "identity provider \"\(other.name)\" has this name or issuer already")
        }
        providers.append(provider)
        try Self.check(providers.count, Self.providersMax, "identity providers")
    }
}

extension AccessOperation {
    /// Describes the operation for the history and the audit log. The text has no verifier and no hash.
    package func text(_ catalog: any CatalogView) -> String {
        switch self {
        case .createRole(let name): "create role \(name)"
        case .dropRole(let name): "drop role \(name)"
        case .logIn(let name, let isAllowed): "\(isAllowed ? "allow" : "forbid") \(name) to log in"
        case .sql(let name, let isAllowed): "\(isAllowed ? "allow" : "forbid") \(name) to send SQL"
        case .password(let name, let verifier): "\(verifier == nil ? "remove" : "set") the password of \(name)"
        case .limit(let name, let limit, let value):
            value.map { "limit \(limit.rawValue) of \(name) to \($0)" }
                ?? "remove the limit on \(limit.rawValue) of \(name)"
        case .member(let name, let group, let isMember):
            isMember ? "grant \(group) to \(name)" : "revoke \(group) from \(name)"
        case .grant(let grants, let name, let isGranted):
            (isGranted ? "grant " : "revoke ") + grants.map { $0.text(catalog) }.joined(separator: ", ")
                + (isGranted ? " to " : " from ") + name
        case .createToken(let token): "create token \(token.id) for \(token.user)"
        case .dropToken(let id): "drop token \(id)"
        case .createProvider(let provider): "create identity provider \(provider.name)"
        case .dropProvider(let name): "drop identity provider \(name)"
        case .cascade: "cascade"
        case .policy(let id, let name, let policy):
            "\(policy == nil ? "drop" : "set") policy \(name) on \(catalog.name(of: id))"
        case .rowSecurity(let id, let isEnabled):
            "\(isEnabled ? "enable" : "disable") row level security on \(catalog.name(of: id))"
        case .defaults(let operation): operation.text(catalog.state)
        }
    }
}

extension Grant {
    /// The right to use a connection.
    package init(using connection: Connection) { self.init(.secrets, on: connection.id) }

    var isOfConnection: Bool { right == .secrets && object?.hasPrefix("connection ") == true }

    /// Describes the grant in the words of a GRANT statement.
    package func text(_ catalog: any CatalogView) -> String {
        (isOption == nil ? "" : "GRANT OPTION FOR ") + subject(catalog) + (grantor.map { " GRANTED BY \($0)" } ?? "")
    }

    private func subject(_ catalog: any CatalogView) -> String {
        switch right {
        case .select, .insert, .update, .delete, .history:
            "\(right.rawValue.uppercased())\(column.map { " (\($0))" } ?? "") ON \(object.map { catalog.name(of: RelationID($0)) } ?? "all relations")"
        case .execute: "EXECUTE ON FUNCTION \(catalog.name(of: RelationID(object ?? "")))"
        case .create:
            "CREATE ON SCHEMA \(catalog.state.namespaces.values.first { $0.id == object }?.name ?? Namespace.standard)"
        case .secrets where isOfConnection:
            "USAGE ON CONNECTION \(catalog.state.connections.values.first { $0.id == object }?.name ?? "")"
        case .files, .addresses, .secrets:
            "USAGE ON " + (object.map { "SECRET '\($0)'" } ?? right.rawValue.uppercased())
        case .monitor: "monitor"
        case .operate: "operator"
        case .admin: "admin"
        }
    }
}
