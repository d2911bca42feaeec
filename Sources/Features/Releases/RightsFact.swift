internal import Coordination
internal import Dataflow
internal import SQL
internal import Session

/// One fact about access, such as "role `analyst` may read `orders`": a role, a membership, a grant or a row policy. A
/// deployed SQL file (a "release") may change rights, and the user must see and accept any change that opens data to
/// somebody. ``Releaser`` finds the changes by comparing the sets of these facts before and after the release. Each
/// fact can describe its change for the user, and can print the SQL that makes it true or false, which a rollback runs.
enum RightsFact: Hashable {
    case role(String)
    case noSQL(String)
    case member(String, of: String)
    case grant(Grant, to: String)
    case policy(RelationID, RowPolicy)
    case rowSecurity(RelationID)

    /// Returns all facts, except those about inactive versions.
    static func all(_ access: Access, _ catalog: Catalog) -> Set<RightsFact> {
        var facts: [RightsFact] = []
        for name in access.roleNames {
            guard let role: Role = access[role: name] else { continue }
            facts +=
                [.role(name)] + role.memberOf.map { .member(name, of: $0) }
                + role.grants.map { .grant($0.given(by: nil), to: name) }
            if role.sendsNoSQL == true { facts.append(.noSQL(name)) }
        }
        for (id, security) in access.rowSecurity ?? [:] {
            facts += security.policies.filter { !$0.roles.isEmpty }.map { .policy(RelationID(id), $0) }
            if security.isEnabled { facts.append(.rowSecurity(RelationID(id))) }
        }
        return Set(facts.filter { $0.relation.map { catalog.entry($0) != nil } != false })
    }

    var relation: RelationID? {
        switch self {
        case .role, .noSQL, .member: nil
        case .grant(let grant, _): Right.ofRelations.contains(grant.right) ? grant.object.map { RelationID($0) } : nil
        case .policy(let id, _), .rowSecurity(let id): id
        }
    }

    /// Returns the statement that makes the fact true, or false. No statement ends a role, which users may have joined,
    /// or its NOSQL, so the result is nil for these.
    func statement(holds: Bool, _ catalog: Catalog) -> String? {
        let name: String = relation.flatMap { catalog[$0] }.map { SQLText.typed($0) } ?? ""
        func granting(_ what: String, _ role: String) -> String {
            (holds ? "GRANT \(what) TO " : "REVOKE \(what) FROM ") + SQLText.typed(role)
        }
        switch self {
        case .role(let role): return holds ? "CREATE ROLE \(SQLText.typed(role))" : nil
        case .noSQL(let role): return holds ? "ALTER ROLE \(SQLText.typed(role)) NOSQL" : nil
        case .member(let role, let group): return granting(SQLText.typed(group), role)
        case .rowSecurity: return "ALTER TABLE \(name) \(holds ? "ENABLE" : "DISABLE") ROW LEVEL SECURITY"
        case .policy(_, let policy):
            return holds ? policy.statement(on: name) : "DROP POLICY IF EXISTS \(SQLText.typed(policy.name)) ON \(name)"
        case .grant(let grant, let role):
            let column: String = grant.column.map { " (\(SQLText.typed($0)))" } ?? ""
            let isOfFunction: Bool = grant.right == .execute
            let what: String =
                relation == nil
                ? Grant(grant.right, on: grant.object).text(catalog)
                : "\(grant.right.rawValue.uppercased())\(column) ON \(isOfFunction ? "FUNCTION" : "TABLE") \(name)"
            guard grant.isOption != nil else { return granting(what, role) }
            return holds ? granting(what, role) + " WITH GRANT OPTION" : granting("GRANT OPTION FOR " + what, role)
        }
    }

    /// Returns the effect of making the fact true or false. The effect needs consent if it opens data to somebody.
    /// `former` are the facts before the change: a new role has no members, and without row security all rows were
    /// open.
    func effect(holds: Bool, after former: Set<RightsFact>, _ catalog: Catalog) -> ReleaseEffect? {
        let name: String? = relation.map(catalog.name)
        let verb: String = holds ? "grant" : "revoke"
        let own: (id: String, opens: Bool) =
            switch self {
            case .role(let role): ("role:\(role)", false)
            case .noSQL(let role): ("nosql:\(role)", false)
            case .member(let role, let group): ("\(verb):\(role):\(group)", holds && former.contains(.role(role)))
            case .grant(let grant, let role):
                (
                    "\(verb):\(role):"
                        + (name.map { grant.right == .select ? $0 : "\($0):\(grant.right.rawValue)" }
                            ?? grant.right.rawValue),
                    holds && former.contains(.role(role))
                        // A sink has no rows to read.
                        && (grant.right != .select || relation.flatMap { catalog[$0] }?.kind != .sink)
                        && (grant.column == nil || grant.isOption != nil
                            || !former.contains(.grant(Grant(grant.right, on: grant.object), to: role)))
                )
            case .policy(let id, let policy):
                (
                    "policy:\(name ?? "").\(policy.name)",
                    holds != policy.isRestrictive && former.contains(.rowSecurity(id))
                )
            case .rowSecurity: ("policies:\(name ?? "")", !holds)
            }
        return statement(holds: holds, catalog).map { ReleaseEffect(own.id, $0, own.opens ? .blocked : .harmless) }
    }
}
