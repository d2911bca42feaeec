internal import Coordination
internal import Dataflow
internal import SQL
internal import Session

// The statements of row-level security: `CREATE`, `ALTER` and `DROP POLICY`, and `ALTER TABLE … ENABLE ROW LEVEL
// SECURITY`. As in PostgreSQL, a policy is a condition that limits which rows a role may read or write.

struct CreatePolicy: CustomStatement {
    static let form: String = "CREATE POLICY name ON relation [AS RESTRICTIVE] [FOR command] \(PolicyClauses.form)"
    private var policy: RowPolicy
    private let relation: NameSyntax
    private let clauses: PolicyClauses

    init(_ parser: inout StatementParser) throws(Failure) {
        policy = RowPolicy(name: try parser.identifier())
        try parser.expect("ON")
        relation = try parser.name()
        policy.isRestrictive = !parser.take("AS PERMISSIVE") && parser.take("AS RESTRICTIVE")
        if !parser.take("FOR ALL"), parser.take("FOR") {
            policy.command = Right.ofRows.first { parser.take($0.rawValue) }
            if policy.command == nil { throw parser.unexpected() }
        }
        clauses = try PolicyClauses(&parser)
    }

    func bind(_ binder: StatementBinder) throws(Failure) -> BoundStatement {
        try binder.secure(relation, tag: "CREATE POLICY") {
            [catalog = binder.catalog, style = TextStyle.current ?? .standard] (relation, policies) throws(Failure) in
            try policies.checkFree(policy.name, on: relation)
            return [
                .policy(relation.id, name: policy.name, try clauses.applied(to: policy, on: relation, catalog, style))
            ]
        }
    }
}

struct AlterPolicy: CustomStatement {
    static let form: String = "ALTER POLICY name ON relation {RENAME TO name | \(PolicyClauses.form)}"
    private let name: String
    private let relation: NameSyntax
    private let newName: String?
    private let clauses: PolicyClauses?

    init(_ parser: inout StatementParser) throws(Failure) {
        name = try parser.identifier()
        try parser.expect("ON")
        relation = try parser.name()
        newName = parser.take("RENAME TO") ? try parser.identifier() : nil
        clauses = newName == nil ? try PolicyClauses(&parser) : nil
    }

    func bind(_ binder: StatementBinder) throws(Failure) -> BoundStatement {
        try binder.secure(relation, tag: "ALTER POLICY") {
            [catalog = binder.catalog, style = TextStyle.current ?? .standard] (relation, policies) throws(Failure) in
            var policy: RowPolicy = try policies.named(name, on: relation)
            if let newName { try policies.checkFree(newName, on: relation) }
            policy.name = newName ?? name
            return [
                .policy(
                    relation.id, name: name, try clauses?.applied(to: policy, on: relation, catalog, style) ?? policy)
            ]
        }
    }
}

struct DropPolicy: CustomStatement {
    static let form: String = "DROP POLICY [IF EXISTS] name ON relation"
    private let ifExists: Bool
    private let name: String
    private let relation: NameSyntax

    init(_ parser: inout StatementParser) throws(Failure) {
        ifExists = parser.take("IF EXISTS")
        name = try parser.identifier()
        try parser.expect("ON")
        relation = try parser.name()
        _ = parser.take("CASCADE") || parser.take("RESTRICT")
    }

    func bind(_ binder: StatementBinder) throws(Failure) -> BoundStatement {
        if ifExists, binder.catalog[relation] == nil {
            return .nothing(notice: "relation \"\(relation.text)\" does not exist, skipping")
        }
        return try binder.secure(relation, tag: "DROP POLICY") { (relation, policies) throws(Failure) in
            if ifExists, !policies.contains(where: { $0.name == name }) { return [] }
            return [.policy(relation.id, name: try policies.named(name, on: relation).name, nil)]
        }
    }
}

struct SetRowSecurity: CustomStatement {
    static let form: String = "ALTER {TABLE | VIEW | MATERIALIZED VIEW} name {ENABLE | DISABLE} ROW LEVEL SECURITY"
    private let kind: String
    private let ifExists: Bool
    private let name: NameSyntax
    private let isEnabled: Bool

    init(_ parser: inout StatementParser) throws(Failure) {
        guard let kind: String = ["TABLE", "VIEW", "MATERIALIZED VIEW"].first(where: { parser.take($0) }) else {
            throw parser.unexpected()
        }
        self.kind = kind
        ifExists = parser.take("IF EXISTS")
        _ = parser.take("ONLY")
        name = try parser.name()
        if parser.sees("FORCE ROW LEVEL SECURITY") {
            throw .unsupported(
                "FORCE ROW LEVEL SECURITY", at: parser.location,
                hint: "Policies never hold for the owner. Let programs log in as other users.")
        }
        isEnabled = parser.take("ENABLE ROW LEVEL SECURITY")
        if !isEnabled, !parser.take("DISABLE ROW LEVEL SECURITY") { throw parser.unexpected() }
    }

    func bind(_ binder: StatementBinder) throws(Failure) -> BoundStatement {
        if ifExists, binder.catalog[name] == nil {
            return .nothing(notice: "relation \"\(name.text)\" does not exist, skipping")
        }
        return try binder.secure(name, tag: "ALTER \(kind)") { relation, _ in
            [.rowSecurity(relation.id, isEnabled: isEnabled)]
        }
    }
}

private struct PolicyClauses: Sendable {
    static let form: String =
        "[TO role, …] [USING (condition) [IN TIME ZONE 'zone' [DAY FIRST]]] [WITH CHECK (condition) …]"
    private static let bytesMax: Int = 4_096

    private let roles: [String]?
    private let using: Condition?
    private let check: Condition?

    /// The text of a condition, and the settings that follow it.
    private struct Condition: Sendable {
        let text: String
        /// The settings under which the condition is read, or nil for those of the session.
        let style: TextStyle?

        init(_ parser: inout StatementParser) throws(Failure) {
            text = try parser.storedCondition()
            guard parser.take("IN TIME ZONE") else {
                style = nil
                return
            }
            let location: Int = parser.location
            let name: String = try parser.string()
            guard let zone: TimeZone = TimeZones.setting(name) else {
                throw Failure(
                    .invalidParameterValue, "time zone \"\(name)\" not recognized", at: location,
                    hint: "Name it as SET TimeZone does, such as 'Europe/Berlin'.")
            }
            style = TextStyle(zone: zone.isUTC ? nil : zone, readsDayFirst: parser.take("DAY FIRST"))
        }
    }

    init(_ parser: inout StatementParser) throws(Failure) {
        roles = parser.take("TO") ? try parser.roles() : nil
        using = parser.take("USING") ? try Condition(&parser) : nil
        check = parser.take("WITH CHECK") ? try Condition(&parser) : nil
        guard (using?.text.utf8.count ?? 0) + (check?.text.utf8.count ?? 0) > Self.bytesMax else { return }
        throw Failure(.programLimitExceeded, "the conditions of a policy can have \(Self.bytesMax) bytes at most")
    }

    func applied(to given: RowPolicy, on relation: Relation, _ catalog: Catalog, _ style: TextStyle) throws(Failure)
        -> RowPolicy
    {
        var policy: RowPolicy = given
        policy.roles = roles ?? given.roles
        if let using { policy.using = try RowCondition(using.text, on: relation, catalog, style: using.style ?? style) }
        if let check { policy.check = try RowCondition(check.text, on: relation, catalog, style: check.style ?? style) }
        if check != nil, policy.command == .select || policy.command == .delete {
            throw Failure(.syntaxError, "WITH CHECK cannot be applied to SELECT or DELETE")
        }
        if using != nil, policy.command == .insert {
            throw Failure(.syntaxError, "only WITH CHECK expression allowed for INSERT")
        }
        return policy
    }
}

extension [RowPolicy] {
    fileprivate func named(_ name: String, on relation: Relation) throws(Failure) -> RowPolicy {
        guard let policy: RowPolicy = first(where: { $0.name == name }) else {
            throw Failure(.undefinedObject, "policy \"\(name)\" for table \"\(relation.localName)\" does not exist")
        }
        return policy
    }

    fileprivate func checkFree(_ name: String, on relation: Relation) throws(Failure) {
        guard contains(where: { $0.name == name }) else { return }
        throw Failure(.duplicateObject, "policy \"\(name)\" for table \"\(relation.localName)\" already exists")
    }
}

extension StatementBinder {
    /// Binds a statement that only the relation's owner may run. `make` gets the relation and its policies, and returns
    /// the changes.
    fileprivate func secure(
        _ name: NameSyntax, tag: String,
        _ make: @escaping @Sendable (Relation, [RowPolicy]) throws(Failure) -> [AccessOperation]
    ) throws(Failure) -> BoundStatement {
        let relation: Relation = try self.relation(name, "table or view") { $0.kind != .sink && !$0.isDefinition }
        return .access(tag) { [catalog] context in
            try await context.caller.require(
                [.own(relation.id)], context.rights, in: catalog, for: "\(tag): \(relation.name)")
            await context.services.readAccessUpdates()
            let before: Policy = try context.services.lastPolicy ?? context.policy
            let security: RowSecurity? = (context.held?.access ?? before.access).rowSecurity?[relation.id.rawValue]
            // In a release, a policy replaces the one of its name.
            let policies: [RowPolicy] =
                context.held?.access != nil && tag == "CREATE POLICY" ? [] : security?.policies ?? []
            let operations: [AccessOperation]
            do throws(SQLError) {
                operations = try await SQLCompiler.binding { () throws(Failure) -> [AccessOperation] in
                    try make(relation, policies)
                }
            } catch { throw SessionError(error) }
            var result: StatementResult = try await context.change(operations, needs: [.own(relation.id)], tag: tag)
            var notes: [String?] = [context.sinksThatPause(since: before)]
            for case .policy(_, _, _?) in operations where security?.isEnabled != true {
                notes.append("it holds after ALTER TABLE \(SQLText.typed(relation)) ENABLE ROW LEVEL SECURITY")
            }
            let notice: String = notes.compactMap { $0 }.joined(separator: "; ")
            result.notice = notice.isEmpty ? nil : notice
            return result
        }
    }
}
