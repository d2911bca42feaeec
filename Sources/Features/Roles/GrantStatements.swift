internal import Coordination
internal import Dataflow
internal import SQL
internal import Session

// The statements `GRANT` and `REVOKE`, which give and take roles, and rights on relations, functions, schemas and
// connections. Both have nearly the same grammar, so `Granting` parses and runs them.

struct GrantStatement: RightsStatement {
    static let form: String = "GRANT \(Granting.form) TO role, … [WITH GRANT OPTION]"
    private let granting: Granting

    init(_ parser: inout StatementParser) throws(Failure) { granting = try Granting(isGranted: true, &parser) }

    func bind(_ binder: StatementBinder) throws(Failure) -> BoundStatement { try granting.bind(binder) }
}

struct RevokeStatement: RightsStatement {
    static let form: String = "REVOKE [GRANT OPTION FOR] \(Granting.form) FROM role, … [CASCADE]"
    private let granting: Granting

    init(_ parser: inout StatementParser) throws(Failure) { granting = try Granting(isGranted: false, &parser) }

    func bind(_ binder: StatementBinder) throws(Failure) -> BoundStatement { try granting.bind(binder) }
}

private struct Granting: Sendable {
    static let form: String =
        "{role, … | {SELECT | INSERT | UPDATE | DELETE | HISTORY | ALL} [(column, …)], … ON relation, … | CREATE ON SCHEMA name"
        + " | EXECUTE ON FUNCTION name, … | USAGE ON {FILES | ADDRESSES | SECRETS | SECRET '…' | CONNECTION name}}"

    private enum Subject {
        case roles([String])
        /// Rights on the named relations. The grants get their object when the statement is bound.
        case relations([Grant], [NameSyntax])
        case functions([FunctionName])
        /// All relations that these schemas have now.
        case members([Grant], [String])
        /// CREATE on these schemas. Everybody may use every schema.
        case schemas([String], hasCreate: Bool)
        case others([Grant])
        case connection(String)
    }

    private let isGranted: Bool
    private let subject: Subject
    private let grantees: [String]
    /// Whether the statement has WITH GRANT OPTION, or GRANT OPTION FOR.
    private let namesOption: Bool
    private let cascades: Bool

    init(isGranted: Bool, _ parser: inout StatementParser) throws(Failure) {
        self.isGranted = isGranted
        let revokesOption: Bool = !isGranted && parser.take("GRANT OPTION FOR")
        let location: Int = parser.location
        var items: [(word: String, columns: [String]?)] = []
        repeat {
            let word: String = try parser.identifier(allowsKeywords: true)
            _ = word == "all" && parser.take("PRIVILEGES")
            let columns: [String]? = parser.take("(") ? try parser.roles() : nil
            if columns != nil { try parser.expect(")") }
            items.append((word, columns))
        } while parser.take(",")
        subject = parser.take("ON") ? try Self.subject(items, at: location, &parser) : .roles(items.map(\.word))
        try parser.expect(isGranted ? "TO" : "FROM")
        grantees = try parser.roles()
        if case .roles = subject, revokesOption || parser.sees("WITH") {
            throw .unsupported(
                "passing on the right to grant a role", at: location, hint: "Administrators grant roles.")
        }
        namesOption = revokesOption || isGranted && parser.take("WITH GRANT OPTION")
        cascades = !isGranted && !parser.take("RESTRICT") && parser.take("CASCADE")
        if case .relations = subject { return }
        guard items.allSatisfy({ $0.columns == nil }) else {
            throw Failure(.invalidParameterValue, "a right on columns needs the name of a relation", at: location)
        }
    }

    private static func onlyRecorded(at location: Int) -> Failure {
        .unsupported(
            "a right on a function that is not recorded and returns no set", at: location,
            hint: "Everybody may call it. It reads with its caller's rights, so grant these on the relations.")
    }

    private static func subject(
        _ items: [(word: String, columns: [String]?)], at location: Int, _ parser: inout StatementParser
    ) throws(Failure) -> Subject {
        let words: [String] = items.map(\.word)
        func check(_ allowed: [String], _ object: String) throws(Failure) {
            guard let other: String = words.first(where: { $0 != "all" && !allowed.contains($0) }) else { return }
            throw Failure(
                .invalidParameterValue, "there is no right \(other.uppercased()) on \(object)", at: location,
                hint: "There is \(allowed.joined(separator: ", ").uppercased()).")
        }
        // CONNECTION, SECRET and the like are keywords only after USAGE, because tables may have these names.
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
            guard parser.take("FUNCTION") else {
                throw .unsupported(
                    "EXECUTE on anything but single functions", at: location,
                    hint: "Name each one: GRANT EXECUTE ON FUNCTION name, ….")
            }
            var names: [FunctionName] = []
            repeat { names.append(try FunctionName(&parser)) } while parser.take(",")
            return .functions(names)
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
        try check((Right.ofRows + [.history]).map(\.rawValue), "a relation")
        if let item = items.first(where: { ["delete", "history"].contains($0.word) && $0.columns != nil }) {
            throw Failure(
                .invalidParameterValue, "there is no right \(item.word.uppercased()) on a column", at: location)
        }
        // ALL means PostgreSQL's rights. It does not include HISTORY, which must be named.
        var rights: [Grant] = words.contains("history") ? [Grant(.history)] : []
        for right in Right.ofRows {
            for (word, columns) in items where word == right.rawValue || word == "all" {
                if columns != nil, right == .delete { continue }
                rights += columns?.map { Grant(right, column: $0) } ?? [Grant(right)]
            }
        }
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
        let tag: String = isGranted ? "GRANT" : "REVOKE"
        /// The grants to make, each with what the client needs in order to make it without a grant option.
        var wanted: [(grant: Grant, owning: Demand)] = []
        var needs: [Demand] = []
        func give(_ grants: [Grant], on relations: [Relation]) throws(Failure) {
            for relation in relations {
                for var grant in grants {
                    if let column: String = grant.column {
                        try binder.check(column: column, of: relation)
                    }
                    grant.object = relation.id.rawValue
                    wanted.append((grant, .own(relation.id)))
                }
            }
        }
        switch subject {
        case .roles(let groups):
            let operations: [AccessOperation] = grantees.flatMap { name in
                groups.map { .member(name, of: $0, isMember: isGranted) }
            }
            return .access(tag) { try await run(operations, needs: [.right(.admin)], [], tag, $0) }
        case .others(let grants): wanted = grants.map { ($0, .right(.admin)) }
        case .connection(let name):
            wanted = [(Grant(using: try binder.catalog.connection(name, at: nil)), .ownConnection(name))]
        case .relations(let grants, let names):
            try give(grants, on: try names.map { name throws(Failure) in try binder.relation(name) })
        case .functions(let names):
            for written in names {
                let isRecorded: Bool = binder.catalog[written.name]?.recorded != nil
                let function: Relation =
                    isRecorded ? try binder.relation(written.name) : try binder.catalog.function(written)
                guard isRecorded || function.function?.returnsSet == true else {
                    throw Self.onlyRecorded(at: written.name.location)
                }
                try give([Grant(.execute)], on: [function])
            }
        case .members(let grants, let schemas):
            for name in schemas { _ = try binder.catalog.namespace(name, at: nil) }
            try give(grants, on: binder.catalog.shown.filter { schemas.contains($0.schemaName) })
        case .schemas(let names, let hasCreate):
            for name in names {
                // CREATE on `public` also allows new schemas.
                let isPublic: Bool = name == Namespace.standard
                let grant: Grant = Grant(.create, on: isPublic ? nil : try binder.catalog.namespace(name, at: nil).id)
                let owning: Demand = isPublic ? .right(.admin) : .ownSchema(name)
                if hasCreate { wanted.append((grant, owning)) } else { needs.append(owning) }
            }
        }
        return .access(tag) { [wanted, needs] context in
            var needs: [Demand] = needs
            var grants: [Grant] = []
            for (grant, owning) in wanted {
                let grantor: String? =
                    context.allows(owning)
                    ? nil : context.rights.flatMap { $0.policy.grantor(of: grant, among: $0.roles) }
                needs.append(grantor == nil ? owning : .pass(grant))
                let own: Grant = grant.given(by: grantor)
                grants += !namesOption ? [own] : isGranted ? [own, own.option] : [own.option]
            }
            let operations: [AccessOperation] = grantees.map { .grant(grants, to: $0, isGranted: isGranted) }
            return try await run(operations, needs: needs, wanted.map(\.grant), tag, context)
        }
    }

    private func run(
        _ operations: [AccessOperation], needs: [Demand], _ named: [Grant], _ tag: String, _ context: Action.Context
    ) async throws -> StatementResult {
        await context.services.readAccessUpdates()
        let before: Policy = try context.services.lastPolicy ?? context.policy
        // Nodes with older software may be in the cluster as long as nobody has a grant option. So `.cascade` is sent
        // only if somebody has one.
        let hasOptions: Bool = before.access.roleNames.contains { name in
            before.access[role: name]?.grants.contains { $0.isOption != nil } == true
        }
        var result: StatementResult = try await context.change(
            operations + (cascades && hasOptions ? [.cascade] : []), needs: needs, tag: tag)
        if !isGranted, context.held == nil {
            result.notice = result.notice ?? remark(context, namesOption ? [] : named, before)
        }
        return result
    }

    /// Returns a notice if sinks pause because of the REVOKE, or if a grantee keeps the right in spite of it.
    private func remark(_ context: Action.Context, _ named: [Grant], _ before: Policy) -> String? {
        guard let policy: Policy = context.services.lastPolicy else { return nil }
        let catalog = Catalog(policy.catalog).limited(to: context.rights)
        if let sinks: String = context.sinksThatPause(since: before) { return sinks }
        if case .schemas(_, hasCreate: false) = subject {
            return "everybody may use every schema; revoke the rights on its relations"
        }
        for name in grantees {
            for grant in named where Right.ofRelations.contains(grant.right) {
                guard policy.has(name, grant.right, on: RelationID(grant.object ?? ""), column: grant.column) else {
                    continue
                }
                return "\"\(name)\" still has \(grant.text(catalog)), as its owner or through a role or another grant"
            }
        }
        return nil
    }
}

extension StatementBinder {
    fileprivate func check(column: String, of relation: Relation) throws(Failure) {
        // Whoever has no right on it must not learn its columns. The statement is refused anyway.
        guard catalog.refusal?(.see, relation.id) == nil, !relation.columns.contains(where: { $0.name == column })
        else {
            return
        }
        throw Failure(.undefinedColumn, "column \"\(column)\" of relation \"\(relation.localName)\" does not exist")
    }
}

extension Action.Context {
    /// Names the sinks that have just stopped writing because of their owners' rights. nil if there are none.
    func sinksThatPause(since before: Policy) -> String? {
        guard let policy: Policy = services.lastPolicy else { return nil }
        let catalog = Catalog(policy.catalog).limited(to: rights)
        var refused: [RelationID] = []
        var outdated: [RelationID] = []
        for sink in policy.catalog.relations(with: .sink) where sink.owner != nil {
            guard let former: Relation = before.catalog[sink.id], before.authorization(ofSink: former) == .allowed
            else {
                continue
            }
            switch policy.authorization(ofSink: sink) {
            case .allowed: break
            case .refused: refused.append(sink.id)
            case .outdated: outdated.append(sink.id)
            }
        }
        let notes: [String] = [
            ("these sinks pause, because their owners lack a right: ", refused),
            ("these sinks pause until they follow the policies that hold for their owners: ", outdated),
        ].filter { !$1.isEmpty }.map { $0 + catalog.names(of: $1).joined(separator: ", ") }
        return notes.isEmpty ? nil : notes.joined(separator: "; ")
    }
}
