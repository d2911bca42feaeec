internal import Coordination
internal import Dataflow
internal import Log
internal import SQL
internal import Session

// The statements that manage ways to log in without a password: tokens, and identity providers, which vouch for users
// from outside Dataprism.

/// The statement `CREATE TOKEN`. The token's secret appears only in the statement's answer, and is never stored.
struct CreateToken: CustomStatement {
    static let columns: [(name: String, type: DataType)] = [("id", .text), ("token", .text), ("expires", .timestamptz)]
    static let form: String = "CREATE TOKEN [name] [FOR user] [WITH (scope = 'role, …', expires = '90 days')]"
    private static let day: Int64 = Timestamp.microsecondsPerDay
    private var name: String = ""
    private var user: String?
    private var scope: [String]?
    private var lifetime: Int64 = 90 * day

    init(_ parser: inout StatementParser) throws(Failure) {
        let location: Int = parser.location
        if !parser.isAtEnd, !parser.sees("FOR"), !parser.sees("WITH") { name = try parser.identifier() }
        guard name.utf8.count <= 200 else {
            throw Failure(.nameTooLong, "a token's name has 200 bytes at most", at: location)
        }
        if parser.take("FOR") { user = try parser.identifier() }
        guard parser.take("WITH") else { return }
        let given: [String: OptionSyntax] = try parser.options().values(among: ["scope", "expires"])
        if let option: OptionSyntax = given["scope"] {
            let names: Set<String> = Set(
                option.value.split(separator: ",").map { $0.split(separator: " ").joined(separator: " ") })
            guard (1...32).contains(names.count) else {
                throw option.refusal("1 to 32 roles, such as 'reader, writer'")
            }
            scope = names.sorted()
        }
        if let option: OptionSyntax = given["expires"] {
            guard Double(option.value) == nil, let lifetime: Int64 = OptionType.microseconds(option.value),
                (1...3_660 * Self.day).contains(lifetime)
            else {
                throw option.refusal("a time of up to 3660 days, such as '30 days' or '12 hours'")
            }
            self.lifetime = lifetime
        }
    }

    func bind(_ binder: StatementBinder) throws(Failure) -> BoundStatement {
        .access("CREATE TOKEN") { given in
            let context: Action.Context = given.withoutStoredRole
            if user == nil, case .guest = context.caller.client.identity {
                throw SessionError(
                    .statement, .insufficientPrivilege,
                    "permission denied: your tokens come from your identity provider")
            }
            let (secret, now): (String, Int64) = (Token.make(), WallClock.microseconds)
            // Except for administrators, a new token expires with the client's log-in. Otherwise a token could prolong
            // itself for ever.
            let expires: Int64 = min(
                now + lifetime, context.allows(.right(.admin)) ? .max : context.rights?.expires ?? .max)
            let token: Token = Token(
                secret, name: name, user: user ?? context.user, scope: scope, created: now, expires: expires)
            var result: StatementResult = try await context.change(
                [.createToken(token)], needs: [.be(token.user)], tag: "CREATE TOKEN")
            result.effect = .shown(
                Self.columns,
                [[.text(token.id), .text(secret), .timestamptz(token.expires)]])
            if context.caller.client.identity == .anyone {
                result.notice = "this node lets everybody in without a token, until there is a user: CREATE USER"
            }
            return result
        }
    }
}

struct DropToken: CustomStatement {
    static let form: String = "DROP TOKEN 'id'"
    private let id: String

    init(_ parser: inout StatementParser) throws(Failure) { id = try parser.string() }

    func bind(_ binder: StatementBinder) throws(Failure) -> BoundStatement {
        .access("DROP TOKEN") { given in
            let context: Action.Context = given.withoutStoredRole
            await context.services.readAccessUpdates()
            // Whoever knows a token's secret may drop the token.
            let isSecret: Bool = id.hasPrefix(Token.prefix)
            let tokens: [String: Token] = (try context.services.lastPolicy ?? context.policy).access.tokens
            let hash: String = Token.hash(of: id)
            guard let token: Token = isSecret ? tokens.values.first(where: { $0.hash == hash }) : tokens[id],
                isSecret || context.allows(.be(token.user)) || context.caller.client.identity == .token(token.id)
            else { throw SessionError(Access.unknownToken) }
            return try await context.change([.dropToken(token.id)], needs: [.logIn], tag: "DROP TOKEN")
        }
    }
}

struct CreateIdentityProvider: CustomStatement {
    static let form: String =
        "CREATE IDENTITY PROVIDER name WITH ({issuer = '…', audience = '…' [, client_secret = 'env:…'] | secret = 'env:…' | public_key = '…'}"
        + " [, user_claim = 'sub', roles_claim = 'roles', role = '…'])"
    private var provider: IdentityProvider

    init(_ parser: inout StatementParser) throws(Failure) {
        let (location, name): (Int, String) = (parser.location, try parser.identifier())
        try parser.expect("WITH")
        var given: [String: OptionSyntax] = try parser.options().values(among: [
            "issuer", "audience", "user_claim", "roles_claim", "role", "client_secret", "secret", "public_key",
        ])
        let key: SigningKey? = try SigningKey(options: given)
        given["public_key"] = nil
        guard key != nil || given["issuer"] != nil && given["audience"] != nil else {
            throw Failure(
                .invalidParameterValue,
                "an identity provider needs an issuer and an audience, or else a secret or a public_key", at: location,
                hint: Self.form)
        }
        let clientSecret: String? = try given["client_secret"]?.placeOfSecret()
        if let odd: OptionSyntax = given.values.first(where: { !(1...1_000).contains($0.value.utf8.count) }) {
            throw odd.refusal("1 to 1000 bytes long")
        }
        if key == nil, let issuer: OptionSyntax = given["issuer"] { try Self.check(issuer: issuer) }
        if key != nil, let secret: OptionSyntax = given["client_secret"] {
            throw Failure(
                .invalidParameterValue, "option \"client_secret\" is only for a provider of OpenID Connect",
                at: secret.location, hint: "Leave it out. The console cannot log in with an application's key.")
        }
        if given["role"] != nil, let claim: OptionSyntax = given["roles_claim"] {
            throw Failure(
                .invalidParameterValue, "an identity provider cannot have both a role and a roles_claim",
                at: claim.location, hint: "Give all bearers one role, or let a claim name their roles.")
        }
        if key != nil, given["role"] == nil, given["roles_claim"] == nil {
            throw Failure(
                .invalidParameterValue, "an identity provider with a key needs a role or a roles_claim", at: location,
                hint: "Give all users one role with role = 'web', or let a claim name it with roles_claim = 'role'.")
        }
        provider = IdentityProvider(
            name: name, issuer: given["issuer"]?.value ?? "", audience: given["audience"]?.value ?? "",
            userClaim: given["user_claim"]?.value ?? "sub",
            rolesClaim: given["roles_claim"]?.value ?? "roles")
        provider.clientSecret = clientSecret
        provider.key = key
        provider.role = given["role"]?.value
    }

    private static func check(issuer: OptionSyntax) throws(Failure) {
        let host: Substring = issuer.value.dropFirst("http://".count).prefix { $0 != "/" }
        let isLocal: Bool = ["127.0.0.1", "localhost", "[::1]"].contains { host == $0 || host.hasPrefix($0 + ":") }
        guard !host.contains("@"), issuer.value.hasPrefix("https://") || issuer.value.hasPrefix("http://") && isLocal
        else {
            throw issuer.refusal("an https address, exactly as the claim iss has it")
        }
    }

    func bind(_ binder: StatementBinder) throws(Failure) -> BoundStatement {
        let tag: String = "CREATE IDENTITY PROVIDER"
        return .access(tag) { context in
            var created: IdentityProvider = provider
            created.key?.created = WallClock.microseconds
            return try await context.change([.createProvider(created)], needs: [.right(.admin)], tag: tag)
        }
    }
}

/// The statement `ALTER IDENTITY PROVIDER`, which gives a provider another signing key. Its users keep their names.
struct AlterIdentityProvider: CustomStatement {
    static let form: String =
        "ALTER IDENTITY PROVIDER name SET ({secret = 'env:…' [, former_secret = 'env:…'] | public_key = '…'})"
    private let name: String
    private let key: SigningKey

    init(_ parser: inout StatementParser) throws(Failure) {
        name = try parser.identifier()
        try parser.expect("SET")
        let location: Int = parser.location
        let given: [String: OptionSyntax] = try parser.options().values(among: [
            "secret", "former_secret", "public_key",
        ])
        guard let key = try SigningKey(options: given) else {
            throw Failure(
                .invalidParameterValue, "the new key needs a secret or a public_key", at: location, hint: Self.form)
        }
        self.key = key
    }

    func bind(_ binder: StatementBinder) throws(Failure) -> BoundStatement {
        let tag: String = "ALTER IDENTITY PROVIDER"
        return .access(tag) { context in
            try await context.caller.require([.right(.admin)], context.rights, for: "alter identity provider \(name)")
            await context.services.readAccessUpdates()
            let providers: [IdentityProvider] = (try context.services.lastPolicy ?? context.policy).access.providers
            guard var provider: IdentityProvider = providers.first(where: { $0.name == name }) else {
                throw SessionError(.statement, .undefinedObject, "identity provider \"\(name)\" does not exist")
            }
            guard let former: SigningKey = provider.key else {
                throw SessionError(
                    .statement, .wrongObjectType, "identity provider \"\(name)\" gets its keys from its issuer")
            }
            provider.key = key
            // A key may be taken away because it was stolen, so the sessions end then.
            provider.key?.created = key.includes(former) ? former.created : WallClock.microseconds
            return try await context.change(
                [.dropProvider(name), .createProvider(provider)], needs: [.right(.admin)], tag: tag)
        }
    }
}

struct DropIdentityProvider: CustomStatement {
    static let form: String = "DROP IDENTITY PROVIDER name"
    private let name: String

    init(_ parser: inout StatementParser) throws(Failure) { name = try parser.identifier() }

    func bind(_ binder: StatementBinder) throws(Failure) -> BoundStatement {
        let tag: String = "DROP IDENTITY PROVIDER"
        return .access(tag) { try await $0.change([.dropProvider(name)], needs: [.right(.admin)], tag: tag) }
    }
}

extension SigningKey {
    private static let publicKeyBytesMax: Int = 16 << 10

    /// Fails if the options have neither a secret nor a public key.
    fileprivate init?(options: [String: OptionSyntax]) throws(Failure) {
        let secret: String? = try options["secret"]?.placeOfSecret()
        let formerSecret: String? = try options["former_secret"]?.placeOfSecret()
        guard let publicKey: OptionSyntax = options["public_key"] else {
            guard secret != nil else { return nil }
            self.init(secret: secret, formerSecret: formerSecret, publicKey: nil)
            return
        }
        guard secret == nil, formerSecret == nil else {
            throw Failure(
                .invalidParameterValue, "an identity provider cannot have both a secret and a public_key",
                at: publicKey.location, hint: "Create a provider for each of them.")
        }
        // The message must not show a private key that stands here by mistake.
        guard publicKey.value.utf8.count <= Self.publicKeyBytesMax, Self.publicKeys(in: publicKey.value) != nil else {
            throw Failure(
                .invalidParameterValue, "option \"public_key\" must be \(Self.publicKeyForms)",
                at: publicKey.location, hint: "`openssl pkey -pubout` prints the public key of a private one.")
        }
        self.init(secret: nil, formerSecret: nil, publicKey: publicKey.value)
    }
}

extension OptionSyntax {
    /// Returns the option's value, which must say where a secret is. The error must not show a secret that stands here
    /// by mistake.
    fileprivate func placeOfSecret() throws(Failure) -> String {
        guard let allowed: String = OptionType.secret.refusal(of: value) else { return value }
        throw Failure(.invalidParameterValue, "option \"\(name)\" must be \(allowed)", at: location)
    }
}
