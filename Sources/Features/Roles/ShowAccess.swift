package import Coordination
internal import Dataflow
internal import Log
internal import SQL
internal import Session

/// The statements `SHOW ACCESS`, `SHOW ROLES`, `SHOW USERS`, `SHOW GRANTS`, `SHOW TOKENS`, `SHOW PROVIDERS` and `SHOW
/// AUDIT`, with which users see who may do what, how they can log in, and what the audit log has recorded. Only
/// administrators see the entries of other users. The extension of `Policy` below selects the roles and grants that a
/// client may see.
struct ShowAccess: CustomStatement {
    static let form: String = "SHOW [ALL] {ACCESS | ROLES | USERS | GRANTS | TOKENS | PROVIDERS | AUDIT [LIMIT n]}"

    private enum List: String, CaseIterable { case access, roles, users, grants, tokens, providers, audit }

    private let list: List
    /// Whether the statement clearly means the list. Otherwise a relation with the list's name is shown, if there is
    /// one.
    private let meansList: Bool
    private var limit: Int = 100

    init(_ parser: inout StatementParser) throws(Failure) {
        let hasAll: Bool = parser.take("ALL")
        guard let list: List = List.allCases.first(where: { parser.take($0.rawValue) }) else {
            throw parser.unexpected()
        }
        let hasLimit: Bool = list == .audit && parser.take("LIMIT")
        if hasLimit { limit = Int(try parser.integer(in: 1...200_000)) }
        (self.list, meansList) = (list, hasAll || hasLimit)
    }

    func bind(_ binder: StatementBinder) throws(Failure) -> BoundStatement {
        if !meansList, binder.catalog.names.contains(list.rawValue) { return try binder.show(list.rawValue) }
        let need: Demand = list == .audit || list == .providers ? .right(.admin) : .logIn
        return .action("SHOW \(list.rawValue.uppercased())", needs: [need], isReadOnly: true) { context in
            StatementResult(try await rows(list == .tokens ? context.withoutStoredRole : context, try context.policy))
        }
    }

    private func rows(_ context: Action.Context, _ policy: Policy) async throws -> StatementResult.Effect {
        switch list {
        case .access:
            let token: String? = if case .token(let id) = context.caller.client.identity { id } else { nil }
            let roles: Set<String> = context.rights?.roles ?? [Access.admin]
            return .shown(
                [("user", .text), ("roles", .text), ("token", .text), ("scope", .text)],
                [
                    [
                        .text(context.user), Self.list(roles.subtracting([Access.everybody])), Self.text(token),
                        token.flatMap { policy.access.tokens[$0]?.scope }.map(Self.list) ?? .null,
                    ]
                ])
        case .roles, .users: return roles(context, policy)
        case .grants:
            return .shown(
                [("role", .text), ("right", .text)], policy.grants(shownTo: context.rights).map { $0.map(Datum.text) })
        case .tokens:
            let tokens: [Token] = policy.access.tokens.values.filter {
                $0.expires > WallClock.microseconds
                    && (context.allows(.be($0.user)) || context.caller.client.identity == .token($0.id))
            }
            return .shown(
                [
                    ("id", .text), ("name", .text), ("user", .text), ("scope", .text), ("created", .timestamptz),
                    ("expires", .timestamptz),
                ],
                tokens.sorted { $0.created < $1.created }.map {
                    [
                        .text($0.id), .text($0.name), .text($0.user), $0.scope.map(Self.list) ?? .null,
                        .timestamptz($0.created), .timestamptz($0.expires),
                    ]
                })
        case .providers:
            return .shown(
                ["name", "issuer", "audience", "user_claim", "roles_claim", "role", "key"].map { ($0, .text) },
                policy.access.providers.map { provider in
                    let texts: [String?] = [
                        provider.name, provider.issuer, provider.audience, provider.userClaim,
                        provider.role == nil ? provider.rolesClaim : nil, provider.role,
                        provider.key.map { $0.publicKey ?? $0.secrets.joined(separator: ", ") },
                    ]
                    return texts.map { Self.text($0 == "" ? nil : $0) }
                })
        case .audit:
            return .shown(
                [("time", .timestamptz)]
                    + ["node", "user", "token", "address", "action", "outcome", "reason"].map { ($0, .text) }
                    + [("count", .bigint)],
                try await context.services.auditEntries(limit).map { entry in
                    let texts: [String?] = [
                        entry.node, entry.user, entry.token, entry.address, entry.action, entry.outcome, entry.reason,
                    ]
                    return [.timestamptz(entry.time)] + texts.map(Self.text) + [.bigint(Int64(entry.count))]
                })
        }
    }

    private func roles(_ context: Action.Context, _ policy: Policy) -> StatementResult.Effect {
        .shown(
            [("name", .text), ("login", .boolean), ("password", .boolean), ("member_of", .text)]
                + RoleLimit.allCases.map { ($0.rawValue, .bigint) } + [("nosql", .boolean)],
            policy.roles(shownTo: context.rights).filter { list == .roles || $0.role.canLogIn }.map { name, role in
                let limits: [Datum] = RoleLimit.allCases.map { role.limits[$0].map { .bigint(Int64($0)) } ?? .null }
                return [.text(name), .boolean(role.canLogIn), .boolean(role.verifier != nil), Self.list(role.memberOf)]
                    + limits + [.boolean(role.sendsNoSQL == true)]
            })
    }

    private static func text(_ text: String?) -> Datum { text.map(Datum.text) ?? .null }

    private static func list(_ names: some Sequence<String>) -> Datum { .text(names.sorted().joined(separator: ", ")) }
}

extension Policy {
    package func roles(shownTo rights: Rights?) -> [(name: String, role: Role)] {
        access.roleNames.filter { rights?.allows(.right(.admin)) != false || rights?.roles.contains($0) == true }
            .compactMap { name in access[role: name].map { (name, $0) } }
    }

    /// Returns the default grants that the client's roles give or receive.
    package func defaultGrants(shownTo rights: Rights?) -> [DefaultGrant] {
        (access.defaults?.grants ?? []).filter { grant in
            rights.map { $0.mayDoAll || $0.roles.contains(grant.owner) || $0.roles.contains(grant.grantee) } ?? true
        }
    }

    /// Pairs of a role and a right: what the client's roles have, and who has what on the client's relations and
    /// schemas.
    package func grants(shownTo rights: Rights?) -> [[String]] {
        let catalog = Catalog(self.catalog).limited(to: rights)
        let own: Set<String> = Set(roles(shownTo: rights).map(\.name))
        var rows: [[String]] = catalog.shown.map { [$0.owner ?? Access.admin, "OWNER OF \($0.name)"] }
        for name in access.roleNames {
            for grant in access[role: name]?.grants ?? [] {
                let owning: Demand? =
                    Right.ofRelations.contains(grant.right)
                    ? .own(RelationID(grant.object ?? ""))
                    : catalog.namespaces.values.first { $0.id == grant.object }.map { .ownSchema($0.name) }
                if own.contains(name) || owning.map({ rights?.allows($0) != false }) == true {
                    rows.append([name, grant.text(catalog)])
                }
            }
        }
        rows += defaultGrants(shownTo: rights).map { [$0.grantee, $0.text(self.catalog)] }
        return rows.sorted { $0.lexicographicallyPrecedes($1) }
    }
}
