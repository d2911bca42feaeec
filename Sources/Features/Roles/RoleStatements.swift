internal import Coordination
internal import Dataflow
internal import SQL
internal import Session

// The statements that manage roles and ownership: `CREATE`, `ALTER` and `DROP ROLE`, `ALTER … OWNER TO` and `REASSIGN
// OWNED`. As in PostgreSQL, a user is a role that can log in.

/// The options that CREATE ROLE and ALTER ROLE share.
private struct RoleOptions {
    private(set) var operations: [AccessOperation] = []
    /// The password, which becomes a verifier when the statement is bound. An empty text stands for no password.
    private var password: (text: String, location: Int)?
    private let name: String

    static let form: String =
        "[PASSWORD '…' | PASSWORD NULL] [LOGIN | NOLOGIN] [SUPERUSER | NOSUPERUSER] [SQL | NOSQL] [IN ROLE role, …] [CONNECTION LIMIT n]"

    /// PostgreSQL's options that Dataprism lacks, each with a hint on what to do instead.
    private static let missing: [(words: String, hint: String)] = [
        ("VALID UNTIL", "Give the user no password, but a token that expires."),
        ("RENAME TO", "Create the new role, REASSIGN OWNED to it, and grant its rights."),
        ("CREATEROLE", "Only the role admin manages roles."),
        ("CREATEDB", "GRANT deployer lets a role create relations."),
        ("NOINHERIT", "A role always has the rights of its roles."),
    ]

    init(of name: String, _ parser: inout StatementParser) throws(Failure) {
        self.name = name
        _ = parser.take("WITH")
        while !parser.isAtEnd {
            if parser.take("PASSWORD") || parser.take("ENCRYPTED PASSWORD") {
                let location: Int = parser.location
                do throws(Failure) {
                    password = (parser.take("NULL") ? "" : try parser.string(), location)
                } catch {
                    throw Self.schemaMismatch(at: location)
                }
            } else if let word: String = ["LOGIN", "NOLOGIN"].first(where: { parser.take($0) }) {
                operations.append(.logIn(name, isAllowed: word == "LOGIN"))
            } else if let word: String = ["SUPERUSER", "NOSUPERUSER"].first(where: { parser.take($0) }) {
                operations.append(.member(name, of: Access.admin, isMember: word == "SUPERUSER"))
            } else if let word: String = ["SQL", "NOSQL"].first(where: { parser.take($0) }) {
                operations.append(.sql(name, isAllowed: word == "SQL"))
            } else if parser.take("IN ROLE") {
                operations += try parser.roles().map { .member(name, of: $0, isMember: true) }
            } else if parser.take("CONNECTION LIMIT") {
                let most: Int = Int(try parser.integer(in: -1...1_000_000))
                operations.append(.limit(name, .connections, most < 0 ? nil : most))
            } else if let (words, hint) = Self.missing.first(where: { parser.sees($0.words) }) {
                throw .unsupported(words, at: parser.location, hint: hint)
            } else if !["INHERIT", "NOCREATEDB", "NOCREATEROLE", "NOREPLICATION", "NOBYPASSRLS"].contains(where: {
                parser.take($0)
            }) {
                throw Self.schemaMismatch(at: parser.location)
            }
        }
    }

    /// Returns the error for an unknown option. Unlike a syntax error, it does not repeat the text, which may be a
    /// password.
    private static func schemaMismatch(at location: Int) -> Failure {
        Failure(
            .invalidParameterValue, "this is not an option of a role", at: location, hint: "The options are \(form)")
    }

    var onlySetsPassword: Bool { operations.isEmpty && password != nil }

    func bound() throws(Failure) -> [AccessOperation] {
        guard let (text, location) = password else { return operations }
        guard !text.isEmpty else { return operations + [.password(name, verifier: nil)] }
        guard !(text.hasPrefix("md5") && text.count == 35 && text.dropFirst(3).allSatisfy(\.isHexDigit)) else {
            throw .unsupported("an MD5 hash", at: location, hint: "Give the password, or its SCRAM-SHA-256 verifier.")
        }
        let isVerifier: Bool = text.hasPrefix(PasswordVerifier.prefix)
        guard text.utf8.count <= 1_000,
            let verifier: PasswordVerifier = isVerifier
                ? PasswordVerifier(text: text) : PasswordVerifier(password: text)
        else {
            throw Failure(
                .invalidParameterValue,
                isVerifier
                    ? "this is not a SCRAM-SHA-256 verifier of 4096 to 100000 rounds"
                    : "a password has 1000 bytes at most",
                at: location)
        }
        return operations + [.password(name, verifier: verifier.text)]
    }
}

struct CreateRole: CustomStatement {
    static let form: String = "CREATE {ROLE | USER} [IF NOT EXISTS] name " + RoleOptions.form
    private let isUser: Bool
    private let ifNotExists: Bool
    private let name: String
    private let options: RoleOptions

    init(_ parser: inout StatementParser) throws(Failure) {
        isUser = try parser.expectRoleOrUser()
        ifNotExists = parser.take("IF NOT EXISTS")
        name = try parser.identifier()
        options = try RoleOptions(of: name, &parser)
    }

    func bind(_ binder: StatementBinder) throws(Failure) -> BoundStatement {
        let operations: [AccessOperation] =
            [.createRole(name)] + (isUser ? [.logIn(name, isAllowed: true)] : []) + (try options.bound())
        return .access("CREATE ROLE") { context in
            let isThere: Bool = try ifNotExists && context.policy.access[role: name] != nil
            if isThere, operations.contains(.sql(name, isAllowed: false)),
                try context.policy.access[role: name]?.sendsNoSQL != true, context.allows(.right(.admin))
            {
                throw SessionError(
                    .statement, .duplicateObject, "role \"\(name)\" already exists, and may send SQL",
                    hint: "ALTER ROLE \(SQLText.typed(name)) NOSQL limits it to named queries.")
            }
            var result: StatementResult = try await context.change(
                isThere ? [] : operations, needs: [.right(.admin)], tag: "CREATE ROLE")
            if isThere { result.notice = "role \"\(name)\" already exists, skipping" }
            return result
        }
    }
}

struct AlterRole: CustomStatement {
    static let form: String =
        "ALTER {ROLE | USER} name {PASSWORD '…' | … | SET (connections = n, queries = n, memory = '…', view_memory = '…', view_disk = '…', cpu = percent) | RESET (limit, …)}"
    private let name: String
    private var options: RoleOptions?
    private var limits: [AccessOperation] = []

    init(_ parser: inout StatementParser) throws(Failure) {
        _ = try parser.expectRoleOrUser()
        name = try parser.identifier()
        if parser.take("SET") {
            let given: [String: OptionSyntax] = try parser.options().values(among: RoleLimit.allCases.map(\.rawValue))
            for limit in RoleLimit.allCases {
                guard let option: OptionSyntax = given[limit.rawValue] else { continue }
                if limit == .cpu, !(1...100).contains(Int(option.value) ?? 0) {
                    throw option.refusal("a percentage from 1 to 100, such as 25")
                }
                guard let most: Int = limit.isSize ? ByteSize.bytes(option.value) : Int(option.value), most >= 0
                else {
                    throw option.refusal(limit.isSize ? "a size, such as '256MB'" : "a whole number from 0")
                }
                limits.append(.limit(name, limit, most))
            }
        } else if parser.take("RESET") {
            try parser.expect("(")
            repeat {
                guard let limit: RoleLimit = RoleLimit.allCases.first(where: { parser.take($0.rawValue) }) else {
                    throw parser.unexpected()
                }
                limits.append(.limit(name, limit, nil))
            } while parser.take(",")
            try parser.expect(")")
        } else if parser.isAtEnd {
            throw parser.unexpected()
        } else {
            options = try RoleOptions(of: name, &parser)
        }
    }

    func bind(_ binder: StatementBinder) throws(Failure) -> BoundStatement {
        let operations: [AccessOperation] = try options?.bound() ?? limits
        return .access("ALTER ROLE") { context in
            // A program's token must not give its user a password, which would outlive it.
            let isOwn: Bool =
                try options?.onlySetsPassword == true && context.policy.access[role: name]?.verifier != nil
            return try await context.change(operations, needs: [isOwn ? .be(name) : .right(.admin)], tag: "ALTER ROLE")
        }
    }
}

struct DropRole: CustomStatement {
    static let form: String = "DROP {ROLE | USER} [IF EXISTS] name, …"
    private let ifExists: Bool
    private let names: [String]

    init(_ parser: inout StatementParser) throws(Failure) {
        _ = try parser.expectRoleOrUser()
        ifExists = parser.take("IF EXISTS")
        names = try parser.roles()
    }

    func bind(_ binder: StatementBinder) throws(Failure) -> BoundStatement {
        .access("DROP ROLE") { context in
            let access: Access = try context.policy.access
            let dropped: [String] = names.filter { !ifExists || access[role: $0] != nil }
            return try await context.change(dropped.map { .dropRole($0) }, needs: [.right(.admin)], tag: "DROP ROLE")
        }
    }
}

/// Gives a relation to another role, of which the client must be a member.
struct AlterOwner: CustomStatement {
    static let form: String = "ALTER {TABLE | VIEW | MATERIALIZED VIEW | SINK} name OWNER TO role"
    private let name: NameSyntax
    private let kind: AlteredKind
    private let owner: String
    private let ifExists: Bool

    init(_ parser: inout StatementParser) throws(Failure) {
        kind = try AlteredKind(&parser)
        ifExists = parser.take("IF EXISTS")
        _ = parser.take("ONLY")
        name = try parser.name()
        try parser.expect("OWNER TO")
        owner = try parser.identifier()
    }

    func bind(_ binder: StatementBinder) throws(Failure) -> BoundStatement {
        if ifExists, binder.catalog[name] == nil {
            return .nothing(notice: "relation \"\(name.text)\" does not exist, skipping")
        }
        let relation: Relation = try kind.relation(name, binder)
        return .change([.own(relation.id, owner: owner == Access.admin ? nil : owner)], tag: kind.tag)
    }
}

struct ReassignOwned: CustomStatement {
    static let form: String = "REASSIGN OWNED BY role, … TO role"
    private let former: [String]
    private let owner: String

    init(_ parser: inout StatementParser) throws(Failure) {
        former = try parser.roles()
        try parser.expect("TO")
        owner = try parser.identifier()
    }

    func bind(_ binder: StatementBinder) throws(Failure) -> BoundStatement {
        var operations: [CatalogOperation] =
            (binder.catalog.shown + binder.catalog.state.functions + binder.catalog.relations(with: .type)).filter {
                former.contains($0.owner ?? Access.admin)
            }
            .map { .own($0.id, owner: owner == Access.admin ? nil : owner) }
        for var schema in binder.catalog.namespaces.values where former.contains(schema.owner ?? Access.admin) {
            schema.owner = owner
            operations.append(.setSchema(schema))
        }
        for var connection in binder.catalog.connections.values where former.contains(connection.owner ?? Access.admin)
        {
            connection.owner = owner
            operations.append(.connection(connection.name, connection))
        }
        return operations.isEmpty
            ? .nothing(notice: "no relation has this owner, skipping") : .change(operations, tag: "REASSIGN OWNED")
    }
}
