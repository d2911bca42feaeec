internal import Coordination
internal import Dataflow
internal import Log
internal import SQL
internal import Session

/// PostgreSQL's functions that describe the session (`current_user`, `current_setting`), act on a session
/// (`set_config`, `pg_cancel_backend`), or test a user's rights (`has_table_privilege`). Dataprism has them because
/// PostgreSQL's clients and tools call them. In the closures, `seen` is the catalog as the client may see it, and
/// `given` has the call's arguments.
extension SystemFunction {
    static let ofSessions: [SystemFunction] =
        ["current_user", "current_role", "session_user", "user"].map { name in
            reading("\(name)() name") { seen, _ in
                name == "session_user" ? seen.title(ofRole: seen.context.rights?.login.user) : seen.user
            }
        } + facts + effects

    private static let facts: [SystemFunction] = [
        constant("current_database() name", .text(Catalogue.database)),
        constant("current_catalog() name", .text(Catalogue.database)),
        plain("current_schema() name") { context, _ in context.schemasInPath.first },
        plain("current_schemas(bool) name[]") { context, given in
            let named: [String] = context.schemasInPath
            return given[0].isTrue && !named.contains("pg_catalog") ? ["pg_catalog"] + named : named
        },
        plain("version() text") { context, _ in
            "PostgreSQL \(context.settings.text(of: "server_version") ?? "") on Linux, 64-bit"
        },
        plain("current_setting(text, bool?) text") { (context, given) throws(RowFailure) in
            let value: String? = context.changes.settings.text(of: given[0].string)
            guard value != nil || given.last?.isTrue == true else {
                throw RowFailure(
                    .undefinedObject, "unrecognized configuration parameter \"\(given[0].string.prefix(200))\"")
            }
            return value
        },
        plain("pg_backend_pid() int4") { context, _ in context.own.map { Int($0.pid) } },
        plain("inet_client_addr() text") { context, _ in context.own?.address },
        plain("inet_client_port() int4") { context, _ in context.own?.port },
        plain("inet_server_addr() text") { context, _ in context.own?.server.address },
        plain("inet_server_port() int4") { context, _ in context.own?.server.port },
        plain("pg_postmaster_start_time() timestamptz") { context, _ in context.sessions.start },
        SystemFunction(signature: signature("txid_current() int8")) {
            (context: SystemContext) async throws(SessionError) -> Body in
            let start: Int64 = await context.session.transactionStart
            return { (_: [Datum]) throws(RowFailure) -> any Cell in start }
        },
        constant("pg_is_in_recovery() bool", .boolean(false)),
        SystemFunction(signature: signature("pg_listening_channels() text[]")) {
            (context: SystemContext) async throws(SessionError) -> Body in
            let names: [String] = await context.session.channelNames
            return { (_: [Datum]) throws(RowFailure) -> any Cell in names }
        },
        constant("getdatabaseencoding() name", .text("UTF8")),
        plain("pg_encoding_to_char(int4) name") { _, given in
            given[0].whole == 6 ? "UTF8" : given[0].whole == 0 ? "SQL_ASCII" : ""
        },
        plain("pg_char_to_encoding(name) int4") { _, given in
            let numbers: [String: Int] = ["UTF8": 6, "UTF-8": 6, "SQL_ASCII": 0]
            return numbers[given[0].string.uppercased()] ?? -1
        },
    ]

    private static let effects: [SystemFunction] = [
        plain("set_config(text, text, bool) text", isStrict: false, isVolatile: true) {
            (context, given) throws(RowFailure) in
            try context.changes.add((given[0].string, given[1].isNull ? nil : given[1].string, given[2].isTrue))
        },
        plain("pg_cancel_backend(int8) bool", isVolatile: true) { (context, given) throws(RowFailure) in
            try context.ask(.cancel, of: given[0].whole)
        },
        plain("pg_terminate_backend(int8) bool", isVolatile: true) { (context, given) throws(RowFailure) in
            try context.ask(.terminate, of: given[0].whole)
        },
    ]

    /// The functions that tell which rights a user has. A first argument may name another user than the session's.
    static let ofRights: [SystemFunction] = [
        onRelation("has_table_privilege", 2) { _, _ in [nil] },
        onRelation("has_sequence_privilege", 2) { _, _ in [nil] },
        onRelation("has_any_column_privilege", 2) { names, _ in names },
        onRelation("has_column_privilege", 3) { names, given in
            let named: [String] = names.enumerated().filter { $1 == given.string || $0 + 1 == given.givenOID }.map {
                $1
            }
            return named.isEmpty ? [nil] : named
        },
        right("has_schema_privilege", 2) { (seen, role, object, word) throws(RowFailure) in
            let oid: Int = try seen.oid(
                of: object.givenOID == nil ? .text(SQLText.identifier(object.string)) : object, as: "regnamespace")
            guard let schema: CatalogueObjects.Schema = seen.objects.schemas.first(where: { $0.oid == oid }) else {
                return nil
            }
            guard word == "CREATE" else { return try known(word, "USAGE") }
            return seen.objects.catalog.namespaces[schema.name].map { seen.may(role, createIn: $0) } ?? false
        },
        right("has_database_privilege", 2) { (seen, role, object, word) throws(RowFailure) in
            guard object.string == Catalogue.database || object.givenOID == Catalogue.databaseOID else {
                if object.givenOID != nil { return nil }
                throw RowFailure(.invalidCatalogName, "database \"\(object.string)\" does not exist")
            }
            if word == "TEMP" || word == "TEMPORARY" { return true }
            return word == "CREATE" ? seen.may(role, createIn: nil) : try known(word, "CONNECT")
        },
        right("has_function_privilege", 2) { (seen, role, object, word) throws(RowFailure) in
            let isKnown: Bool? = try known(word, "EXECUTE")
            guard let role, let rights: Rights = seen.policy.rights(of: .owner(role), now: 0), rights.sendsNoSQL else {
                return isKnown
            }
            let function: Relation? = seen.routine(try seen.oid(of: object, as: "regprocedure"))?.function
            return function.map { rights.allows(.call($0.id)) } ?? false
        },
        right("pg_has_role", 2) { (seen, role, object, word) throws(RowFailure) in
            let group: String? = try seen.role(object)
            _ = try known(word == "MEMBER" ? "USAGE" : word, "USAGE")
            guard let role else { return seen.context.allows(.member(group ?? Access.admin)) }
            return !seen.policy.access.closure(of: [role]).isDisjoint(with: [Access.admin, group ?? Access.admin])
        },
    ]

    /// Whether a role has a right on an object. The role nil is the client itself.
    private typealias Test =
        @Sendable (Catalogue, _ role: String?, _ object: Datum, _ word: String) throws(RowFailure) -> Bool?

    /// Makes a function that tests a right. `count` is the number of arguments without the user. The last argument
    /// lists rights, of which one is enough.
    private static func right(_ name: String, _ count: Int, _ test: @escaping Test) -> SystemFunction {
        right(name, count, choosing: { _, _ in test })
    }

    /// `choose` gets the argument before the last one, and whether the grant option is asked for.
    private static func right(_ name: String, _ count: Int, choosing choose: @escaping @Sendable (Datum, Bool) -> Test)
        -> SystemFunction
    {
        reading("\(name)(\(String(repeating: "any, ", count: count))any?) bool") { (seen, given) throws(RowFailure) in
            var role: String?
            if given.count > count {
                role = try seen.role(given[0])
                if role == nil { return Datum.null }
                if role == seen.context.rights?.user ?? Access.admin { role = nil }
                guard role.map({ $0 == Access.everybody || seen.context.allows(.member($0)) }) ?? true else {
                    throw RowFailure(
                        .insufficientPrivilege, "permission denied: only an administrator sees the rights of others")
                }
            }
            var isAllowed: Bool = false
            for part in given[given.count - 1].string.uppercased().split(
                separator: ",", omittingEmptySubsequences: false)
            {
                let word: String = String(part.split(separator: " ").first ?? "")
                let test: Test = choose(given[given.count - 2], part.split(separator: " ").last == "OPTION")
                guard let found: Bool = try test(seen, role, given[given.count - count], word) else {
                    return Datum.null
                }
                isAllowed = isAllowed || found
            }
            return isAllowed
        }
    }

    private static func known(_ word: String, _ wanted: String) throws(RowFailure) -> Bool {
        guard word == wanted else {
            throw RowFailure(.invalidParameterValue, "unrecognized privilege type: \"\(word)\"")
        }
        return true
    }

    /// Makes a function that tests a right on a relation. `columns` picks the columns to test, where nil stands for the
    /// whole relation. A right on one of them is enough.
    private static func onRelation(
        _ name: String, _ count: Int, columns: @escaping @Sendable ([String], Datum) -> [String?]
    ) -> SystemFunction {
        right(
            name, count,
            choosing: { given, asksOption in
                { (seen, role, object, word) throws(RowFailure) in
                    try has(seen, role, object, word, asksOption: asksOption) { columns($0, given) }
                }
            })
    }

    private static func has(
        _ seen: Catalogue, _ role: String?, _ object: Datum, _ word: String, asksOption: Bool,
        columns: ([String]) -> [String?]
    )
        throws(RowFailure) -> Bool?
    {
        guard let found: Catalogue.Class = try seen.relation(object) else { return nil }
        let rights: [String: Right] = [
            "SELECT": .select, "USAGE": .insert, "INSERT": .insert, "UPDATE": .update, "DELETE": .delete,
            "TRUNCATE": .delete,
        ]
        let right: Right? = rights[word]
        if right == nil, word != "TRIGGER" { _ = try known(word, "REFERENCES") }
        guard let relation: Relation = found.relation else { return right == .select }
        let roles: Set<String> =
            role.map { seen.policy.access.closure(of: [$0]) } ?? seen.context.rights?.roles ?? [Access.admin]
        let owns: Bool =
            role == nil
            ? seen.context.allows(.own(relation.id))
            : !roles.isDisjoint(with: [Access.admin, relation.owner ?? Access.admin])
        guard let right else { return owns }
        guard right == .select || relation.schema != nil else { return false }
        return owns
            || columns(relation.columns.map(\.name)).contains { column in
                if asksOption {
                    return seen.policy.grantor(of: Grant(right, on: relation.id.rawValue, column: column), among: roles)
                        != nil
                }
                if let role { return seen.policy.has(role, right, on: relation.id, column: column) }
                if right == .select { return seen.context.allows(.readSome(relation.id, column: column)) }
                return seen.context.allows(
                    .withinPolicies(
                        column.map { .changeColumns(relation.id, right, [$0]) } ?? .change(relation.id, right)))
            }
    }
}

extension SystemContext {
    /// The schemas of the search path that exist.
    var schemasInPath: [String] {
        var seen: Set<String> = []
        return catalog.searchPath.filter {
            (catalog.namespaces[$0] != nil || Namespace.system.contains($0)) && seen.insert($0).inserted
        }
    }

    /// Passes a request to the session with this process id. Returns false if this node has no such session.
    fileprivate func ask(_ request: OpenSession.Request, of pid: Int) throws(RowFailure) -> Bool {
        guard let session: OpenSession = Int32(exactly: pid).flatMap({ sessions[pid: $0] }) else { return false }
        guard allows(.be(session.user)) || allows(.right(.operate)) else {
            throw RowFailure(
                .insufficientPrivilege,
                "permission denied: the session is another user's, and this needs the role operator")
        }
        session.ask(request)
        return true
    }
}

extension Catalogue {
    /// The role with a name or an OID. nil if no role has that OID.
    fileprivate func role(_ given: Datum) throws(RowFailure) -> String? {
        if case .bigint(let oid) = given { return roles[Int(oid)] }
        guard let found: String = given.string == Access.everybody ? Access.everybody : role(titled: given.string)
        else {
            throw RowFailure(.undefinedObject, "role \"\(given.string)\" does not exist")
        }
        return found
    }

    /// Whether the role may create relations in the schema. If `schema` is nil, whether it may create schemas.
    fileprivate func may(_ role: String?, createIn schema: Namespace?) -> Bool {
        let demand: Demand = schema.map { .create(schema: $0.name) } ?? .right(.create)
        guard let role else { return context.allows(demand) }
        return policy.rights(of: .user(role), now: 0)?.allows(demand) ?? false
    }
}
