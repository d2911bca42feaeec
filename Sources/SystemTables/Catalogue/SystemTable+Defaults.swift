internal import Coordination
internal import Dataflow
internal import Roles
internal import SQL
internal import Session

/// `ALTER DEFAULT PRIVILEGES` grants rights on objects that will be created later, and `ALTER ROLE … SET` stores
/// settings for a role's future sessions. PostgreSQL's tools read both from `pg_catalog`. This file provides the two
/// tables for that, `pg_default_acl` and `pg_db_role_setting`, and writes the grants in PostgreSQL's notation for
/// access lists.
extension SystemTable {
    static let ofDefaults: [SystemTable] = [
        catalogued("pg_db_role_setting", oid: 2964, "setdatabase oid, setrole oid, setconfig text[]") { seen in
            var rows: [[any Cell]] = []
            for role in seen.policy.access.defaults?.settings.keys.sorted() ?? [] {
                for isForDatabase in [false, true] {
                    guard let list: [String] = seen.settings(of: role, isForDatabase: isForDatabase) else { continue }
                    rows.append([isForDatabase ? Catalogue.databaseOID : 0, Catalogue.oid(ofRole: role), list])
                }
            }
            return rows
        },
        catalogued(
            "pg_default_acl", oid: 826,
            "oid oid, defaclrole oid, defaclnamespace oid, defaclobjtype char, defaclacl text[]"
        ) { $0.defaultAccessLists },
    ]
}

extension Catalogue {
    /// Returns a role's stored settings, such as `TimeZone=UTC`, or nil if there are none. A client sees only the
    /// settings of its own roles, and those for all roles.
    func settings(of role: String, isForDatabase: Bool = false) -> [String]? {
        guard context.rights.map({ $0.mayDoAll || $0.roles.contains(role) }) != false else { return nil }
        let own: [StoredSetting] = (policy.access.defaults?.settings[role] ?? []).filter {
            $0.isForDatabase == isForDatabase
        }
        return own.isEmpty ? nil : own.map { "\($0.name)=\($0.value)" }
    }

    /// PostgreSQL's letter for each kind of object, and the rights that the owner and everybody have without a grant.
    private static let defaultKinds: [DefaultGrant.Kind: (letter: String, owner: String, everybody: String)] = [
        .tables: ("r", "arwdDxt", ""), .sequences: ("S", "rwU", ""), .functions: ("f", "X", "X"),
        .types: ("T", "U", "U"), .schemas: ("n", "UC", ""),
    ]

    private static let privilegeLetters: [DefaultGrant.Privilege: Character] = [
        .insert: "a", .select: "r", .update: "w", .delete: "d", .execute: "X", .usage: "U", .create: "C",
    ]

    /// The rows of `pg_default_acl`. They leave out HISTORY and connections, for which PostgreSQL has no letters. `SHOW
    /// GRANTS` lists those too.
    fileprivate var defaultAccessLists: [[any Cell]] {
        let shown: [DefaultGrant] = policy.defaultGrants(shownTo: context.rights).filter { $0.privilege != .history }
        let groups: [String: [DefaultGrant]] = Dictionary(grouping: shown) {
            "default \($0.kind.rawValue) \($0.schema ?? "") of \($0.owner)"
        }
        var rows: [[any Cell]] = []
        for (key, grants) in groups.sorted(by: { $0.key < $1.key }) {
            let first: DefaultGrant = grants[0]
            let name: String? = policy.catalog.namespaces.values.first { $0.id == first.schema }?.name
            let schema: Int? = first.schema == nil ? 0 : objects.schemas.first { $0.name == name }?.oid
            guard let kind = Self.defaultKinds[first.kind], let schema else { continue }
            // An entry for all schemas takes the place of PostgreSQL's own defaults, so it repeats them.
            let standard: [String: String] =
                first.schema == nil ? [first.owner: kind.owner, Access.everybody: kind.everybody] : [:]
            let items: [String] = accessItems(standard, adding: grants, by: first.owner)
            guard items != accessItems(standard, adding: [], by: first.owner) else { continue }
            rows.append([CatalogueObjects.hashed(key), Self.oid(ofRole: first.owner), schema, kind.letter, items])
        }
        return rows
    }

    /// Returns the items of an access list, such as `ada=r*w/bob`.
    ///
    /// - Parameter standard: by role, the letters that it has without a grant.
    private func accessItems(_ standard: [String: String], adding grants: [DefaultGrant], by owner: String) -> [String]
    {
        let grantor: String = SQLText.typed(title(ofRole: owner))
        let byRole: [String: [DefaultGrant]] = Dictionary(grouping: grants, by: \.grantee)
        return Set(standard.keys).union(byRole.keys).compactMap { role -> String? in
            var letters: String = ""
            for letter in "arwdDxtXUC" {
                let own: [DefaultGrant] = (byRole[role] ?? []).filter { Self.privilegeLetters[$0.privilege] == letter }
                if !own.isEmpty || standard[role]?.contains(letter) == true { letters.append(letter) }
                if own.contains(where: \.isOption) { letters.append("*") }
            }
            let grantee: String = role == Access.everybody ? "" : SQLText.typed(title(ofRole: role))
            return letters.isEmpty ? nil : "\(grantee)=\(letters)/\(grantor)"
        }.sorted()
    }
}
