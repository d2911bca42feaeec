package import Dataflow

// Default privileges and stored settings of roles, as in PostgreSQL's `ALTER DEFAULT PRIVILEGES` and `ALTER ROLE …
// SET`. They let new objects get their grants, and new sessions their settings, without further statements.

/// One right that a role's future objects give to another role. This is a stored format.
package struct DefaultGrant: Hashable, Sendable, Codable {
    /// The kinds of objects, as `ALTER DEFAULT PRIVILEGES` names them.
    package enum Kind: String, Sendable, Codable, CaseIterable {
        case tables, sequences, functions, types, schemas, connections

        package var privileges: [Privilege] {
            switch self {
            case .tables: [.insert, .select, .update, .delete, .history]
            case .sequences: [.select, .update, .usage]
            case .functions: [.execute]
            case .types, .connections: [.usage]
            case .schemas: [.usage, .create]
            }
        }

        package var isInSchema: Bool { self != .schemas && self != .connections }
    }

    package enum Privilege: String, Sendable, Codable {
        case select, insert, update, delete, history, execute, usage, create
    }

    /// The role whose new objects give the right.
    package var owner: String
    /// The ``Namespace/id`` of the schema in which they must be created. nil for all schemas.
    package var schema: String?
    package var kind: Kind
    package var privilege: Privilege
    package var grantee: String
    /// Whether this is the option to grant the right. The right itself has an entry of its own.
    package var isOption: Bool

    package init(
        _ privilege: Privilege, on kind: Kind, of owner: String, in schema: String?, to grantee: String, isOption: Bool
    ) {
        self.privilege = privilege
        self.kind = kind
        self.owner = owner
        self.schema = schema
        self.grantee = grantee
        self.isOption = isOption
    }

    /// The rights that the grantee gets on a new object. Everybody may use all schemas and types, so that needs no
    /// grant.
    fileprivate var rights: [Right] {
        switch privilege {
        case .select: [.select]
        case .insert: [.insert]
        // `nextval` needs INSERT on a sequence. In PostgreSQL, both USAGE and UPDATE allow it.
        case .update: kind == .sequences ? [.update, .insert] : [.update]
        case .usage: kind == .sequences ? [.insert] : kind == .connections ? [.secrets] : []
        case .delete: [.delete]
        case .history: [.history]
        case .execute: [.execute]
        case .create: [.create]
        }
    }

    /// Describes the grant, as in `SELECT ON NEW TABLES OF ada IN SCHEMA sales`.
    package func text(_ catalog: CatalogState) -> String {
        let place: String? = catalog.namespaces.values.first { $0.id == schema }.map { " IN SCHEMA \($0.name)" }
        return (isOption ? "GRANT OPTION FOR " : "")
            + "\(privilege.rawValue.uppercased()) ON NEW \(kind.rawValue.uppercased()) OF \(owner)\(place ?? "")"
    }

    /// Whether a REVOKE of `revoked` takes this one away. A right takes its option with it, and SELECT takes HISTORY.
    fileprivate func ends(with revoked: DefaultGrant) -> Bool {
        owner == revoked.owner && schema == revoked.schema && kind == revoked.kind && grantee == revoked.grantee
            && (privilege == revoked.privilege || privilege == .history && revoked.privilege == .select)
            && (isOption || !revoked.isOption)
    }
}

/// The value with which a setting begins in a role's sessions. This is a stored format.
package struct StoredSetting: Hashable, Sendable, Codable {
    package var name: String
    package var value: String
    /// Whether the statement has named the database. There is only one, but such a value wins, as in PostgreSQL.
    package var isForDatabase: Bool

    package init(name: String, value: String, isForDatabase: Bool) {
        self.name = name
        self.value = value
        self.isForDatabase = isForDatabase
    }

    /// Whether the name is an application's own, such as `app.tenant`. Only such settings can be read by policies.
    package static func isOfApplication(_ name: String) -> Bool { name.contains(".") }
}

/// What roles begin with: the grants on their new objects, and the settings of their new sessions.
package struct RoleDefaults: Hashable, Sendable, Codable {
    /// A change of the defaults. This is a stored format. The role `public` stands for all roles.
    package enum Operation: Hashable, Sendable, Codable {
        case grant([DefaultGrant], isGranted: Bool)
        case set(StoredSetting, role: String)
        case reset(name: String, role: String, isForDatabase: Bool)
        case resetAll(role: String, isForDatabase: Bool, keepsApplicationSettings: Bool)

        /// The roles that must exist.
        var roles: [String] {
            switch self {
            case .grant(let grants, _): grants.flatMap { [$0.owner, $0.grantee] }
            case .set(_, let role), .reset(_, let role, _), .resetAll(let role, _, _): [role]
            }
        }

        /// Describes the operation for the audit log. The text omits the values of settings, because applications keep
        /// secrets in them.
        func text(_ catalog: CatalogState) -> String {
            switch self {
            case .grant(let grants, let isGranted):
                (isGranted ? "grant " : "revoke ")
                    + grants.map { "\($0.text(catalog)) \(isGranted ? "to" : "from") \($0.grantee)" }
                    .joined(separator: ", ")
            case .set(let setting, let role): "set \(setting.name) for \(role)"
            case .reset(let name, let role, _): "reset \(name) for \(role)"
            case .resetAll(let role, _, _): "reset all settings for \(role)"
            }
        }
    }

    /// A grant on a new object, and who gets it.
    package struct Given: Hashable, Sendable {
        package let grant: Grant
        package let role: String
    }

    /// The limits apply to each role, so that one user cannot use up the room of all.
    private static let grantsMax: Int = 2_000
    private static let settingBytesMax: Int = 16 << 10

    package private(set) var grants: Set<DefaultGrant> = []
    /// Each role's settings, in the order in which they were first set.
    package private(set) var settings: [String: [StoredSetting]] = [:]

    mutating func apply(_ operation: Operation, _ catalog: CatalogState) throws(AccessError) {
        switch operation {
        case .grant(let named, isGranted: true): try add(named, catalog)
        case .grant(let named, isGranted: false): grants = grants.filter { !named.contains(where: $0.ends) }
        case .set(let setting, let role):
            var own: [StoredSetting] = settings[role] ?? []
            if let index: Int = own.firstIndex(where: {
                $0.name == setting.name && $0.isForDatabase == setting.isForDatabase
            }) {
                own[index] = setting
            } else {
                own.append(setting)
            }
            let bytes: Int = own.reduce(0) { $0 + $1.name.utf8.count + $1.value.utf8.count }
            guard bytes <= Self.settingBytesMax, own.count <= 100 else {
                throw AccessError(
                    .programLimitExceeded,
                    "role \"\(role)\" would have \(own.count) settings with \(bytes) bytes; the limit is 100 with \(Self.settingBytesMax) bytes"
                )
            }
            settings[role] = own
        case .reset(let name, let role, let isForDatabase):
            removeSettings(of: role) { $0.name == name && $0.isForDatabase == isForDatabase }
        case .resetAll(let role, let isForDatabase, let keepsApplicationSettings):
            removeSettings(of: role) {
                $0.isForDatabase == isForDatabase
                    && !(keepsApplicationSettings && StoredSetting.isOfApplication($0.name))
            }
        }
    }

    private mutating func add(_ named: [DefaultGrant], _ catalog: CatalogState) throws(AccessError) {
        let schemas: Set<String> = Set(catalog.namespaces.values.map(\.id))
        guard named.allSatisfy({ $0.schema.map(schemas.contains) != false }) else {
            throw AccessError(.invalidSchemaName, "the schema of these default privileges was dropped meanwhile")
        }
        guard !named.contains(where: { $0.isOption && $0.grantee == Access.everybody }) else {
            throw AccessError(.invalidParameterValue, "grant options can only be granted to roles, not to PUBLIC")
        }
        grants.formUnion(named)
        for owner in Set(named.map(\.owner)).sorted() where grants.count(where: { $0.owner == owner }) > Self.grantsMax
        {
            throw AccessError(
                .programLimitExceeded, "role \"\(owner)\" can have \(Self.grantsMax) default privileges at most",
                hint: "Grant them to a role, and make the others its members.")
        }
    }

    private mutating func removeSettings(of role: String, where isRemoved: (StoredSetting) -> Bool) {
        settings[role]?.removeAll(where: isRemoved)
        if settings[role]?.isEmpty == true { settings[role] = nil }
    }

    mutating func forget(role: String) {
        grants = grants.filter { $0.owner != role && $0.grantee != role }
        settings[role] = nil
    }

    mutating func forgetSchemas(besides ids: [String]) {
        let kept: Set<String> = Set(ids)
        grants = grants.filter { $0.schema.map(kept.contains) != false }
    }

    // MARK: New objects

    /// The grants on the objects that a change brings into use for the first time. A new version of a relation gets the
    /// grants of the old version instead. A relation that a release (a deployed change of the pipeline's SQL) adds
    /// counts as new when the release is first switched to.
    ///
    /// - Parameter catalog: the catalog before the change.
    package func grants(onNewObjectsOf operations: [CatalogOperation], _ catalog: CatalogState) -> [Given] {
        guard !grants.isEmpty else { return [] }
        var schemas: [String: String] = catalog.namespaces.mapValues(\.id)
        var knownIDs: Set<String> = Set(schemas.values).union(catalog.connections.values.map(\.id))
        var given: [Given] = []
        func add(_ relation: Relation, in schema: String) {
            guard let kind: DefaultGrant.Kind = relation.kindOfDefaultGrants else { return }
            given += grants(on: relation.id.rawValue, kind, of: relation.owner, in: schemas[schema])
        }
        for operation in operations {
            switch operation {
            case .create(let new) where new.succeeds == nil && new.relation.inactive == nil:
                add(new.relation, in: new.relation.schemaName)
            case .job(.release(let release))
            where release.state == .switched && catalog.releases[release.number]?.isOpen == true:
                for member in release.members where member.change == .added {
                    guard let version: Release.Version = member.new, let id: RelationID = version.id,
                        let relation: Relation = catalog[id]
                    else { continue }
                    add(relation, in: version.schema)
                }
            case .setSchema(let namespace):
                schemas[namespace.name] = namespace.id
                // Only the schemas for the inactive versions of releases are created with a comment.
                guard knownIDs.insert(namespace.id).inserted, namespace.comment == nil else { continue }
                given += grants(on: namespace.id, .schemas, of: namespace.owner, in: nil)
            case .connection(_, let connection?):
                guard knownIDs.insert(connection.id).inserted else { continue }
                given += grants(on: connection.id, .connections, of: connection.owner, in: nil)
            default: continue
            }
        }
        return given
    }

    private func grants(on object: String, _ kind: DefaultGrant.Kind, of owner: String?, in schema: String?) -> [Given]
    {
        let owner: String = owner ?? Access.admin
        var given: [Given] = []
        for entry in grants
        where entry.owner == owner && entry.kind == kind && entry.grantee != owner
            && (entry.schema == nil || entry.schema == schema)
        {
            for right in entry.rights {
                let grant = Grant(right, on: object)
                given.append(Given(grant: entry.isOption ? grant.option : grant, role: entry.grantee))
            }
        }
        return given
    }
}

extension Relation {
    /// The kind of default privileges that apply to the relation, or nil if none do. A sink has no rows, and everybody
    /// may use types and SQL functions.
    fileprivate var kindOfDefaultGrants: DefaultGrant.Kind? {
        switch kind {
        case .table, .view, .materializedView, .expectation, .alert: .tables
        case .sequence: .sequences
        case .recordedFunction: .functions
        case .sink, .function, .type: nil
        }
    }
}

extension Policy {
    /// Returns the stored settings with which a client's sessions begin. Of two settings with the same name, the later
    /// wins. As in PostgreSQL, the settings of the roles that the user is a member of do not count, and a `role` that
    /// the user cannot take is left out.
    package func storedSettings(for client: Client, now: Int64) -> [StoredSetting] {
        guard let all: [String: [StoredSetting]] = access.defaults?.settings, !all.isEmpty,
            let rights: Rights = rights(of: client.identity, now: now)
        else { return [] }
        let ordered: [StoredSetting] = [Access.everybody, rights.user].flatMap { role -> [StoredSetting] in
            let own: [StoredSetting] = all[role] ?? []
            return own.filter { !$0.isForDatabase } + own.filter(\.isForDatabase)
        }
        return ordered.filter { setting in
            guard setting.name == "role", setting.value != "none" else { return true }
            var facts = SessionFacts()
            facts.role = setting.value
            return rights.with(facts) != nil
        }
    }
}
