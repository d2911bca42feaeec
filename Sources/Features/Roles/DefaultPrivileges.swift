internal import Coordination
internal import Dataflow
internal import SQL
internal import Session

/// The statement `ALTER DEFAULT PRIVILEGES`, which sets the rights that others get on the objects that a role creates
/// from now on.
struct AlterDefaultPrivileges: RightsStatement {
    static let form: String =
        "ALTER DEFAULT PRIVILEGES [FOR ROLE role, …] [IN SCHEMA name, …] {GRANT | REVOKE [GRANT OPTION FOR]} {right, … | ALL}"
        + " ON {TABLES | SEQUENCES | FUNCTIONS | TYPES | SCHEMAS | CONNECTIONS} {TO | FROM} role, … [WITH GRANT OPTION]"
    private static let tag: String = "ALTER DEFAULT PRIVILEGES"

    /// The roles after FOR ROLE. An empty list stands for the role that owns what the client creates.
    private var owners: [RoleName] = []
    private var schemas: [String] = []
    private let isGranted: Bool
    private let privileges: [DefaultGrant.Privilege]
    private let kind: DefaultGrant.Kind
    private let grantees: [RoleName]
    /// Whether the statement has WITH GRANT OPTION, or GRANT OPTION FOR.
    private let namesOption: Bool

    init(_ parser: inout StatementParser) throws(Failure) {
        while true {
            if owners.isEmpty, parser.take("FOR ROLE") || parser.take("FOR USER") {
                owners = try RoleName.list(&parser)
            } else if schemas.isEmpty, parser.take("IN SCHEMA") {
                schemas = try parser.roles()
            } else {
                break
            }
        }
        isGranted = parser.take("GRANT")
        if !isGranted { try parser.expect("REVOKE") }
        let revokesOption: Bool = !isGranted && parser.take("GRANT OPTION FOR")
        let location: Int = parser.location
        let words: [String]? = try Self.words(&parser)
        try parser.expect("ON")
        let named: DefaultGrant.Kind? =
            parser.take("ROUTINES") ? .functions : DefaultGrant.Kind.allCases.first { parser.take($0.rawValue) }
        guard let named else { throw parser.unexpected() }
        kind = named
        try parser.expect(isGranted ? "TO" : "FROM")
        grantees = try RoleName.list(&parser)
        namesOption = revokesOption || isGranted && parser.take("WITH GRANT OPTION")
        // Nobody can have passed on a right on an object that does not exist yet.
        if !isGranted, !parser.take("RESTRICT") { _ = parser.take("CASCADE") }
        privileges = try Self.privileges(words, on: named, at: location)
        guard named.isInSchema || schemas.isEmpty else {
            throw Failure(
                .invalidGrantOperation,
                "cannot use IN SCHEMA clause when using GRANT/REVOKE ON \(named.rawValue.uppercased())", at: location)
        }
    }

    /// Parses the list of privileges. Returns nil for ALL.
    private static func words(_ parser: inout StatementParser) throws(Failure) -> [String]? {
        if parser.take("ALL PRIVILEGES") || parser.take("ALL") { return nil }
        var words: [String] = []
        repeat {
            words.append(try parser.identifier(allowsKeywords: true))
            guard !parser.sees("(") else {
                throw Failure(
                    .invalidGrantOperation, "default privileges cannot be set for columns", at: parser.location)
            }
        } while parser.take(",")
        return words
    }

    private static func privileges(_ words: [String]?, on kind: DefaultGrant.Kind, at location: Int) throws(Failure)
        -> [DefaultGrant.Privilege]
    {
        // As in GRANT, ALL does not include HISTORY. That right must be named.
        guard let words else { return kind.privileges.filter { $0 != .history } }
        return try words.map { word throws(Failure) in
            if let found: DefaultGrant.Privilege = kind.privileges.first(where: { $0.rawValue == word }) {
                return found
            }
            throw Failure(
                .invalidGrantOperation, "there is no right \(word.uppercased()) on \(kind.rawValue)", at: location,
                hint: "There is \(kind.privileges.map { $0.rawValue.uppercased() }.joined(separator: ", ")).")
        }
    }

    func bind(_ binder: StatementBinder) throws(Failure) -> BoundStatement {
        let ids: [String?] = try schemas.map { name throws(Failure) in try binder.catalog.namespace(name, at: nil).id }
        return .access(Self.tag) { context in
            let owners: [String] = try ownerNames(context)
            let grantees: [String] = try grantees.map { try $0.resolved(context) }
            guard owners.count * max(ids.count, 1) * grantees.count <= 10_000 else {
                throw SessionError(
                    .statement, .programLimitExceeded, "the statement names too many roles and schemas; split it")
            }
            var grants: [DefaultGrant] = []
            for owner in owners {
                for schema in ids.isEmpty ? [nil] : ids {
                    grants += grantees.flatMap { self.grants(of: owner, in: schema, to: $0) }
                }
            }
            var result: StatementResult = try await context.change(
                [.defaults(.grant(grants, isGranted: isGranted))], needs: owners.map(Demand.ownAs), tag: Self.tag)
            if !isGranted, !namesOption { result.notice = result.notice ?? remark(onRevoking: grants, context) }
            return result
        }
    }

    private func ownerNames(_ context: Action.Context) throws(SessionError) -> [String] {
        var names: [String] = []
        for owner in owners { names.append(try owner.resolved(context)) }
        if owners.isEmpty { names = [context.rights?.owner ?? Access.admin] }
        guard !names.contains(Access.everybody) else {
            throw SessionError(
                .statement, .undefinedObject, "role \"public\" does not exist",
                hint: "After FOR ROLE, name the role that will own the new objects.")
        }
        return names
    }

    private func grants(of owner: String, in schema: String?, to grantee: String) -> [DefaultGrant] {
        let options: [Bool] = !namesOption ? [false] : isGranted ? [false, true] : [true]
        return privileges.flatMap { privilege in
            options.map { DefaultGrant(privilege, on: kind, of: owner, in: schema, to: grantee, isOption: $0) }
        }
    }

    /// Returns a notice if the grantee keeps the right in spite of the REVOKE.
    private func remark(onRevoking grants: [DefaultGrant], _ context: Action.Context) -> String? {
        let left: Set<DefaultGrant> = context.services.lastPolicy?.access.defaults?.grants ?? []
        for var grant in grants {
            if grant.schema.take() != nil {
                guard left.contains(grant), context.held == nil else { continue }
                return "\"\(grant.grantee)\" still gets this right by the default for all schemas"
            }
            if grant.grantee == grant.owner { return "an owner keeps all rights on its objects" }
            guard grant.grantee == Access.everybody else { continue }
            if kind == .types { return "everybody may use every type" }
            if kind == .functions {
                return "everybody may still call functions that are not recorded; they read with their caller's rights"
            }
        }
        return nil
    }
}
