/// Keeps revoked log-ins from coming back to life when a cluster is restored from a backup, or its data is copied.
///
/// The backup contains the users, tokens and identity providers of its time, and any of them may have been revoked in
/// the original since. So this value lists them all, and they are *held*: they do not work until an operator resumes
/// them. Log-ins that are created later work at once. This is a stored format.
package struct HeldLogIns: Sendable, Equatable, Codable {
    /// When each user was created, by name. That tells it from a later user of the same name.
    private var users: [String: Int64] = [:]
    /// The user of each token, by the token's id.
    private var tokens: [String: String]
    private var providers: [String]

    /// Holds every log-in that `access` has. Fails if nobody can log in.
    package init?(_ access: Access) {
        for name in access.roleNames {
            guard let role: Role = access[role: name], role.canLogIn, name != Access.admin || role.verifier != nil
            else { continue }
            users[name] = role.created ?? 0
        }
        tokens = access.tokens.mapValues(\.user)
        providers = access.providers.map(\.name)
        if names.isEmpty { return nil }
    }

    /// What an operator calls them: `user:NAME` for a user with its tokens, and `provider:NAME`.
    package var names: [String] {
        Set(users.keys).union(tokens.values).sorted().map { "user:" + $0 } + providers.sorted().map { "provider:" + $0 }
    }

    /// The ``names``, each user's with the ids of its tokens.
    package var descriptions: [String] {
        names.map { name in
            let ids: [String] = tokens.filter { "user:" + $0.value == name }.keys.sorted()
            return ids.isEmpty ? name : "\(name) (\(ids.count == 1 ? "token" : "tokens") \(ids.joined(separator: " ")))"
        }
    }

    package func contains(_ identity: Identity, _ access: Access) -> Bool {
        switch identity {
        case .user(let name): users[name] == access[role: name]?.created ?? 0
        case .token(let id): tokens[id] != nil
        case .guest(_, let provider, _, _): providers.contains(provider)
        case .node, .anyone, .admin, .owner: false
        }
    }

    /// Returns the log-ins that stay off after those named in `resumed` are resumed, or nil if none is left.
    package func without(_ resumed: [String]) -> HeldLogIns? {
        var rest: HeldLogIns = self
        rest.users = users.filter { !resumed.contains("user:" + $0.key) }
        rest.tokens = tokens.filter { !resumed.contains("user:" + $0.value) }
        rest.providers = providers.filter { !resumed.contains("provider:" + $0) }
        return rest.names.isEmpty ? nil : rest
    }

    /// Returns the held log-ins that still exist, or nil if none does.
    package func remaining(among present: HeldLogIns?) -> HeldLogIns? {
        var rest: HeldLogIns = self
        rest.users = users.filter { present?.users[$0.key] == $0.value }
        rest.tokens = tokens.filter { present?.tokens[$0.key] != nil }
        rest.providers = providers.filter { present?.providers.contains($0) == true }
        return rest.names.isEmpty ? nil : rest
    }
}
