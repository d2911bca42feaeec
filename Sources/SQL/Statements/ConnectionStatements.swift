package import Dataflow

// The statements that create, replace, alter and drop connections. A connection is a named set of options for an
// external system, such as its address, which several sources and sinks can share.

struct CreateConnection: CustomStatement {
    static let form: String = "CREATE CONNECTION [IF NOT EXISTS] name WITH (connector = '…', …)"
    private let ifNotExists: Bool
    private let name: String
    private let location: Int
    private let options: [OptionSyntax]
    fileprivate var replaces: Bool = false

    init(_ parser: inout StatementParser) throws(Failure) {
        ifNotExists = parser.take("IF NOT EXISTS")
        (location, name) = (parser.location, try parser.identifier())
        try parser.expect("WITH")
        options = try parser.options()
    }

    func bind(_ binder: StatementBinder) throws(Failure) -> BoundStatement {
        let old: Connection? = binder.catalog.connections[name]
        if old != nil, !replaces {
            if ifNotExists { return .nothing(notice: "connection \"\(name)\" already exists, skipping") }
            throw Failure(
                .duplicateObject, "connection \"\(name)\" already exists", at: location,
                hint: "ALTER CONNECTION changes its options.")
        }
        guard old != nil || binder.catalog.connections.count < Connection.countMax else {
            throw Failure(
                .programLimitExceeded, "there can be \(Connection.countMax) connections at most", at: location)
        }
        let names: [String] = binder.connectors.filter { !$0.connection.isEmpty }.map(\.name)
        let given: OptionSyntax? = options.first { $0.name == "connector" }
        guard let given, names.contains(given.value) else {
            throw Failure(
                .invalidParameterValue,
                given.map { "connector \"\($0.value)\" has no connections" }
                    ?? "connection \"\(name)\" needs option \"connector\"", at: given?.location ?? location,
                hint: given.flatMap { Suggestion.hint(for: $0.value, among: names) }
                    ?? "These connectors have connections: \(names.joined(separator: ", ")).")
        }
        var new: Connection =
            old ?? Connection(name: name, number: binder.catalog.nextOperator, connector: given.value, options: [:])
        guard new.connector == given.value else {
            throw Failure(
                .invalidParameterValue, "connection \"\(name)\" is of the connector \"\(new.connector)\"",
                at: given.location, hint: "Create one with another name.")
        }
        new.options = [:]
        return try binder.set(
            options.filter { $0.name != "connector" }, of: new, at: location, tag: "CREATE CONNECTION")
    }
}

struct ReplaceConnection: CustomStatement {
    static let form: String = "CREATE OR REPLACE CONNECTION name WITH (connector = '…', …)"
    private var create: CreateConnection

    init(_ parser: inout StatementParser) throws(Failure) {
        create = try CreateConnection(&parser)
        create.replaces = true
    }

    func bind(_ binder: StatementBinder) throws(Failure) -> BoundStatement { try create.bind(binder) }
}

struct AlterConnection: CustomStatement {
    static let form: String = "ALTER CONNECTION name {SET (option = '…', …) | RESET (option, …) | OWNER TO role}"
    private let name: String
    private let location: Int
    private var options: [OptionSyntax] = []
    private var removed: [(location: Int, name: String)] = []
    private var owner: String?

    init(_ parser: inout StatementParser) throws(Failure) {
        (location, name) = (parser.location, try parser.identifier())
        if parser.take("OWNER TO") {
            owner = try parser.identifier()
        } else if parser.take("RESET") {
            try parser.expect("(")
            repeat {
                removed.append((parser.location, try parser.identifier(allowsKeywords: true)))
            } while parser.take(",")
            try parser.expect(")")
        } else {
            try parser.expect("SET")
            options = try parser.options()
        }
    }

    func bind(_ binder: StatementBinder) throws(Failure) -> BoundStatement {
        var connection: Connection = try binder.catalog.connection(name, at: location)
        connection.owner = owner ?? connection.owner
        for (location, option) in removed where connection.options.removeValue(forKey: option) == nil {
            throw Failure(.undefinedObject, "connection \"\(name)\" does not set option \"\(option)\"", at: location)
        }
        return try binder.set(options, of: connection, at: location, tag: "ALTER CONNECTION")
    }
}

struct DropConnection: CustomStatement {
    static let form: String = "DROP CONNECTION [IF EXISTS] name [CASCADE]"
    private let ifExists: Bool
    private let name: String
    private let location: Int
    private let cascades: Bool

    init(_ parser: inout StatementParser) throws(Failure) {
        ifExists = parser.take("IF EXISTS")
        (location, name) = (parser.location, try parser.identifier())
        cascades = !parser.take("RESTRICT") && parser.take("CASCADE")
    }

    func bind(_ binder: StatementBinder) throws(Failure) -> BoundStatement {
        let catalog: Catalog = binder.catalog
        if ifExists, catalog.connections[name] == nil {
            return .nothing(notice: "connection \"\(name)\" does not exist, skipping")
        }
        _ = try catalog.connection(name, at: location)
        let users: [Relation] = catalog.state.users(ofConnection: name)
        var dropped: Set<RelationID> = Set(users.map(\.id))
        if let kept: Relation = users.first(where: { $0.inactive != nil }), !cascades,
            users.allSatisfy({ $0.inactive != nil }),
            let release: Release = catalog.releases.all.last(where: { release in
                release.members.contains { $0.old?.id == kept.id || $0.new?.id == kept.id }
            })
        {
            throw Failure(
                .dependentObjectsStillExist,
                "connection \"\(name)\" is used by \(kept.name), which release \(release.number) keeps for its "
                    + (release.state == .switched ? "rollback" : "switch"), at: location,
                hint: "Run \(release.isOpen ? "DISCARD" : "FINISH") RELEASE \(release.number) first.")
        }
        guard cascades || dropped.isEmpty else {
            throw Failure(
                .dependentObjectsStillExist,
                "connection \"\(name)\" is used by \(catalog.names(of: dropped).joined(separator: ", "))", at: location,
                hint: "Add CASCADE to drop these too, with all that reads them.")
        }
        for relation in catalog.ordered where !dropped.isDisjoint(with: relation.dependencies) {
            dropped.insert(relation.id)
        }
        let ids: [RelationID] = catalog.ordered.reversed().map(\.id).filter(dropped.contains)
        return .change((ids.isEmpty ? [] : [.drop(ids)]) + [.connection(name, nil)], tag: "DROP CONNECTION")
    }
}

extension StatementBinder {
    /// Returns the statement that adds these options to the connection, after checking them.
    fileprivate func set(
        _ options: [OptionSyntax], of connection: Connection, at location: Int, tag: String
    ) throws(Failure) -> BoundStatement {
        var connection: Connection = connection
        let description: ConnectorDescription? = connectors.first { $0.name == connection.connector }
        let known: [ConnectorOption] = description?.connection ?? []
        let others: [ConnectorOption] = (description?.source?.allOptions ?? []) + (description?.sink?.options ?? [])
        for option in options {
            if !known.contains(where: { $0.name == option.name }), others.contains(where: { $0.name == option.name }) {
                throw Failure(
                    .invalidParameterValue, "option \"\(option.name)\" is not an option of a connection",
                    at: option.location,
                    hint:
                        "Give it to the source or the sink. A connection has \(known.map(\.name).joined(separator: ", "))."
                )
            }
            try OptionCheck.check(option, among: known, [:], connector: connection.connector)
            connection.options[option.name] = option.value
        }
        if let missing: ConnectorOption = known.first(where: { $0.example != nil && connection.options[$0.name] == nil }
        ) {
            throw Failure(
                .invalidParameterValue, "connection \"\(connection.name)\" needs option \"\(missing.name)\"",
                at: location, hint: missing.example)
        }
        let former: [String: String]? = catalog.connections[connection.name]?.options
        try PlainPasswords.check(connection.options, connector: connection.connector, after: former, catalog)
        connection.options = CertificateDefault.completing(
            connection.options, connector: connection.connector, after: former)
        guard connection != catalog.connections[connection.name] else {
            return .nothing(notice: "connection \"\(connection.name)\" already has these options, skipping")
        }
        return .change([.connection(connection.name, connection)], tag: tag)
    }
}

extension Catalog {
    package func connection(_ name: String, at location: Int?) throws(Failure) -> Connection {
        guard let connection: Connection = connections[name] else {
            throw Failure(
                .undefinedObject, "connection \"\(name)\" does not exist", at: location,
                hint: Suggestion.hint(for: name, among: Array(connections.keys)) ?? "SHOW CONNECTIONS lists them.")
        }
        return connection
    }

    /// Returns the written options of a table or sink, plus the connector and the options of the connection that they
    /// name.
    ///
    /// The statement must not override an option of the connection. Otherwise a user who may only use the connection
    /// could change its host, and so send its password elsewhere.
    func connected(_ written: [OptionSyntax], _ connectors: [ConnectorDescription]) throws(Failure) -> [OptionSyntax] {
        guard let named: OptionSyntax = written.first(where: { $0.name == Connection.option }) else { return written }
        let connection: Connection = try connection(named.value, at: named.location)
        let own: [String] = connectors.first { $0.name == connection.connector }?.connection.map(\.name) ?? []
        for option in written {
            if option.name == "connector", option.value != connection.connector {
                throw Failure(
                    .invalidParameterValue,
                    "connection \"\(connection.name)\" is of the connector \"\(connection.connector)\"",
                    at: option.location, hint: "Leave the option out.")
            }
            guard own.contains(option.name) else { continue }
            throw Failure(
                .invalidParameterValue, "option \"\(option.name)\" belongs to connection \"\(connection.name)\"",
                at: option.location, hint: "Change it with ALTER CONNECTION, or create another connection.")
        }
        let added: [String: String] = connection.options.merging(["connector": connection.connector]) { $1 }
        return written
            + added.sorted { $0.key < $1.key }.map { OptionSyntax(name: $0, value: $1, location: named.location) }
    }

    /// Returns the options that a table or sink stores itself. It finds the others in its connection, which may change.
    func withoutConnection(_ options: [String: String]) -> [String: String] {
        guard options["storage"] != "virtual", let name: String = options[Connection.option] else { return options }
        return options.filter { connections[name]?.options[$0.key] == nil }
    }
}

extension Connection {
    /// The SQL that creates this connection, or with `replacing` gives an existing connection these options.
    package func statement(replacing: Bool = false) -> String {
        let all: [String] = ([("connector", connector)] + options.sorted { $0.key < $1.key }.map { ($0.key, $0.value) })
            .map { "\($0) = \(SQLText.literal($1))" }
        return
            "CREATE \(replacing ? "OR REPLACE " : "")CONNECTION \(SQLText.typed(name)) WITH (\(all.joined(separator: ", ")))"
    }
}
