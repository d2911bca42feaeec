internal import Coordination
internal import Dataflow
internal import SQL

struct GrantStatement: OwnStatement {
    static let form: String = "GRANT \(Granting.form) TO role, …"
    private let granting: Granting

    init(_ parser: inout StatementParser) throws(Failure) { granting = try Granting(isGranted: true, &parser) }

    func bind(_ binder: StatementBinder) throws(Failure) -> BoundStatement { try granting.bind(binder) }
}

struct RevokeStatement: OwnStatement {
    static let form: String = "REVOKE \(Granting.form) FROM role, …"
    private let granting: Granting

    init(_ parser: inout StatementParser) throws(Failure) { granting = try Granting(isGranted: false, &parser) }

    func bind(_ binder: StatementBinder) throws(Failure) -> BoundStatement { try granting.bind(binder) }
}

private struct Granting: Sendable {
    static let form: String =
        "{role, … | {SELECT | INSERT | UPDATE | DELETE | ALL}, … ON relation, … | CREATE ON SCHEMA name"
        + " | USAGE ON {FILES | ADDRESSES | SECRETS | SECRET '…' | CONNECTION name}}"

    private enum Subject {
        case roles([String])
        case relations([Right], [NameSyntax])
        /// All relations that these schemas have now.
        case members([Right], [String])
        /// CREATE on these schemas. Everybody may use every schema.
        case schemas([String], hasCreate: Bool)
        case others([Grant])
        case connection(String)
    }

    private let isGranted: Bool
    private let subject: Subject
    private let grantees: [String]

    init(isGranted: Bool, _ parser: inout StatementParser) throws(Failure) {
        self.isGranted = isGranted
        let location: Int = parser.location
        var words: [String] = []
        repeat { words.append(try parser.identifier(allowsKeywords: true)) } while parser.take(",")
        _ = words == ["all"] && parser.take("PRIVILEGES")
        if parser.sees("(") {
            throw .unsupported(
                "a right on columns", at: parser.location,
                hint: "Create a view of these columns, and grant SELECT on it.")
        }
        subject = parser.take("ON") ? try Self.subject(words, at: location, &parser) : .roles(words)
        try parser.expect(isGranted ? "TO" : "FROM")
        grantees = try parser.roles()
        if parser.sees("WITH") {
            throw .unsupported(
                "passing on the right to grant", at: parser.location,
                hint: "Owners and administrators grant. Several users can own a relation through one role.")
        }
        _ = !isGranted && (parser.take("CASCADE") || parser.take("RESTRICT"))
    }

    private static func subject(_ words: [String], at location: Int, _ parser: inout StatementParser) throws(Failure)
        -> Subject
    {
        func check(_ allowed: [String], _ object: String) throws(Failure) {
            guard let other: String = words.first(where: { $0 != "all" && !allowed.contains($0) }) else { return }
            throw Failure(
                .invalidParameterValue, "there is no right \(other.uppercased()) on \(object)", at: location,
                hint: "There is \(allowed.joined(separator: ", ").uppercased()).")
        }
        // Only after USAGE, because tables may have these names.
        if words == ["usage"], !parser.sees("SCHEMA") {
            if parser.take("CONNECTION") { return .connection(try parser.identifier()) }
            if parser.take("SECRET") {
                let (start, place): (Int, String) = (parser.location, try parser.string())
                if let wanted: String = OptionType.secret.refusal(of: place) {
                    throw Failure(.invalidParameterValue, "SECRET must say \(wanted)", at: start)
                }
                return .others([Grant(.secrets, on: place)])
            }
            var rights: [Right] = []
            repeat {
                guard let right: Right = [.files, .addresses, .secrets].first(where: { parser.take($0.rawValue) })
                else {
                    throw parser.unexpected()
                }
                rights.append(right)
            } while parser.take(",")
            return .others(rights.map { Grant($0) })
        }
        if words == ["execute"] || parser.sees("ALL FUNCTIONS") || parser.sees("FUNCTION") && words == ["all"] {
            throw .unsupported(
                "a right on a function", at: location,
                hint:
                    "Everybody may call a function. It reads with its caller's rights, so grant these on the relations."
            )
        }
        var ahead: StatementParser = parser
        if ahead.take("DATABASE"), !ahead.sees("TO"), !ahead.sees("FROM"), !ahead.sees(",") {
            throw .unsupported(
                "a right on a database", at: location,
                hint: "Every user may connect. Grant the roles reader, writer or deployer, or rights on relations.")
        }
        ahead = parser
        if ahead.take("SCHEMA"), !ahead.sees("TO"), !ahead.sees("FROM"), !ahead.sees(","), !ahead.sees(".") {
            parser = ahead
            try check(["create", "usage"], "a schema")
            return .schemas(try parser.roles(), hasCreate: words != ["usage"])
        }
        try check(Right.ofRelations.map(\.rawValue), "a relation")
        let rights: [Right] = Right.ofRelations.filter { words.contains("all") || words.contains($0.rawValue) }
        if parser.take("ALL TABLES") {
            try parser.expect("IN SCHEMA")
            return .members(rights, try parser.roles())
        }
        _ = parser.take("TABLE")
        var names: [NameSyntax] = []
        repeat { names.append(try parser.name()) } while parser.take(",")
        return .relations(rights, names)
    }

    func bind(_ binder: StatementBinder) throws(Failure) -> BoundStatement {
        var (operations, needs): ([AccessOperation], [Demand]) = ([], [.right(.admin)])
        func give(_ rights: [Right], on ids: [RelationID]) {
            let grants: [Grant] = ids.flatMap { id in rights.map { Grant($0, on: id.rawValue) } }
            (operations, needs) = (grantees.map { .grant(grants, to: $0, isGranted: isGranted) }, ids.map(Demand.own))
        }
        switch subject {
        case .roles(let groups):
            operations = grantees.flatMap { name in groups.map { .member(name, of: $0, isMember: isGranted) } }
        case .others(let grants): operations = grantees.map { .grant(grants, to: $0, isGranted: isGranted) }
        case .connection(let name):
            let grant: Grant = Grant(using: try binder.catalog.connection(name, at: nil))
            (operations, needs) = (
                grantees.map { .grant([grant], to: $0, isGranted: isGranted) }, [.ownConnection(name)]
            )
        case .relations(let rights, let names):
            give(rights, on: try names.map { name throws(Failure) in try binder.relation(name).id })
        case .members(let rights, let schemas):
            for name in schemas { _ = try binder.catalog.namespace(name, at: nil) }
            give(rights, on: binder.catalog.shown.filter { schemas.contains($0.schemaName) }.map(\.id))
        case .schemas(let names, let hasCreate):
            let grants: [Grant] = try names.map { name throws(Failure) in
                Grant(.create, on: name == Namespace.standard ? nil : try binder.catalog.namespace(name, at: nil).id)
            }
            operations = grantees.map { .grant(hasCreate ? grants : [], to: $0, isGranted: isGranted) }
            // CREATE on `public` also allows new schemas.
            needs = names.map { $0 == Namespace.standard ? .right(.admin) : .ownSchema($0) }
        }
        let tag: String = isGranted ? "GRANT" : "REVOKE"
        return .access(tag) { [operations, needs] context in
            let before: Policy = try context.policy
            var result: StatementResult = try await context.change(operations, needs: needs, tag: tag)
            if !isGranted { result.notice = result.notice ?? remark(context, needs, before) }
            return result
        }
    }

    /// What a REVOKE has not ended.
    private func remark(_ context: Action.Context, _ needs: [Demand], _ before: Policy) -> String? {
        guard let policy: Policy = context.coordinator.lastPolicy else { return nil }
        let catalog: Catalog = policy.catalog.limited(to: context.rights)
        let sinks: [RelationID] = catalog.ordered.filter {
            $0.kind == .sink && policy.ownerWhoCannotRead(below: $0.id, policy.catalog) != nil
                && before.ownerWhoCannotRead(below: $0.id, before.catalog) == nil
        }.map(\.id)
        if !sinks.isEmpty {
            return "these sinks go on, although their owners may not read their inputs: "
                + catalog.names(of: sinks).joined(separator: ", ")
        }
        let rights: [Right]
        switch subject {
        case .relations(let named, _), .members(let named, _): rights = named
        case .schemas(_, hasCreate: false): return "everybody may use every schema; revoke the rights on its relations"
        default: return nil
        }
        for name in grantees {
            for case .own(let id) in needs {
                guard let right: Right = rights.first(where: { policy.has(name, $0, on: id) }) else { continue }
                return
                    "\"\(name)\" still has \(Grant(right, on: id.rawValue).text(catalog)), as its owner or through a role"
            }
        }
        return nil
    }
}
