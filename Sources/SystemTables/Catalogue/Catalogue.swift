internal import Actors
internal import Coordination
internal import Dataflow
internal import Roles
internal import SQL
internal import Session
internal import Synchronization

/// Tools such as `psql` and `pg_dump` discover tables by querying `pg_catalog` and `information_schema`, which
/// Dataprism imitates. A `Catalogue` is the source of those tables' rows for one client during one query. It is not the
/// `Catalog`, Dataprism's own list of definitions, but a translation of that list into PostgreSQL's terms.
///
/// The translated objects (``CatalogueObjects``) are shared by all clients. This type hides the relations, roles and
/// grants that the client may not see, resolves names by the client's search path, and writes out the definitions of
/// views, indexes and constraints.
struct Catalogue: Sendable {
    typealias Class = CatalogueObjects.Class

    static let database: String = "dataprism"
    static let databaseOID: Int = 5
    /// The OID of the role `admin`.
    static let firstRole: Int = 10

    let context: SystemContext
    let objects: CatalogueObjects
    let policy: Policy
    /// The relations that the client may not see.
    private let hidden: Set<RelationID>
    /// Where names without a schema are looked up.
    let path: [String]
    /// The roles that the client may know of, by OID: its own roles and the owners of what it sees. An administrator
    /// knows all.
    let roles: [Int: String]
    /// The sizes of relations, by their names. It is empty unless the query has asked for sizes.
    var sizes: [String: ViewShard.Size] = [:]

    fileprivate init(_ context: SystemContext, _ policy: Policy) {
        let (catalog, objects): (Catalog, CatalogueObjects) = (context.catalog, .of(context.catalog))
        (self.context, self.objects, self.policy) = (context, objects, policy)
        let named: [String] = context.schemasInPath
        path = catalog.withTemporarySchema(named.contains("pg_catalog") ? named : ["pg_catalog"] + named)
        var names: Set<String> = Set(policy.access.roleNames)
        if let rights: Rights = context.rights, !rights.mayDoAll {
            let shown: [Relation] = catalog.shown
            hidden = catalog.ids.subtracting(shown.map(\.id))
            names = rights.roles.union(shown.compactMap(\.owner)).union(objects.schemas.compactMap(\.owner))
            names.formUnion(policy.defaultGrants(shownTo: rights).map(\.owner))
        } else {
            hidden = []
        }
        names = names.union([Access.admin, context.rights?.user ?? Access.admin]).subtracting([Access.everybody])
        roles = Dictionary(names.sorted().map { (Self.oid(ofRole: $0), $0) }) { first, _ in first }
    }

    // MARK: Relations

    func shows(_ found: Class) -> Bool { hidden.isEmpty || found.relation.map { !hidden.contains($0.id) } ?? true }

    /// Whether the schema is listed. `dataprism` is hidden from `pg_dump`, which would take it for a user's schema.
    func lists(_ schema: CatalogueObjects.Schema) -> Bool { !context.settings.isDump || schema.name != Self.database }

    var classes: [Class] {
        hidden.isEmpty && !context.settings.isDump
            ? objects.classes : objects.classes.filter { shows($0) && lists($0.schema) }
    }

    /// The constraints that the client may see. A foreign key is left out if its target is hidden.
    var rules: [CatalogueObjects.Rule] { objects.rules.filter(shows) }

    func shows(_ rule: CatalogueObjects.Rule) -> Bool {
        shows(rule.table) && rule.constraint.target.map(hidden.contains) != true
    }

    /// Whether rows can bypass the constraint or the unique index with this name, although its statement does not say
    /// so.
    func isBypassed(_ name: String, of relation: Relation?) -> Bool {
        relation.map { objects.catalog.unenforcedRules(of: $0)[name] != nil } ?? false
    }

    func isBypassed(_ rule: CatalogueObjects.Rule) -> Bool { isBypassed(rule.constraint.name, of: rule.table.relation) }

    /// What `pg_get_constraintdef` gives.
    func definition(of rule: CatalogueObjects.Rule, isPretty: Bool) -> String? {
        guard shows(rule), let table: Relation = rule.table.relation else { return nil }
        var constraint: Constraint = rule.constraint
        if !isPretty { constraint.check = constraint.check.map { "(\($0))" } }
        var ending: String = ""
        if isBypassed(rule) {
            if constraint.kind == .foreignKey {
                constraint.isEnforced = nil
            } else if context.settings.isDump {
                // A dump must load, and no statement takes NOT ENFORCED here.
                constraint.isNotValid = true
            } else {
                ending = " NOT ENFORCED"
            }
        }
        return constraint.definition(of: table, in: objects.catalog) + ending
    }

    subscript(oid oid: Int) -> Class? { objects.byOID[oid].flatMap { shows($0) ? $0 : nil } }

    subscript(id id: RelationID?) -> Class? { id.flatMap { objects.byID[$0] }.flatMap { shows($0) ? $0 : nil } }

    func find(_ name: String, in schema: String?) -> Class? {
        for schema in schema.map({ [$0] }) ?? path {
            let found: Class? = objects.byName[schema].flatMap { $0[name] ?? $0[DerivedName.fitting(name)] }
            if let found, shows(found) { return found }
        }
        return nil
    }

    func isVisible(_ found: Class) -> Bool { find(found.name, in: nil) === found }

    /// Returns the relation's name as a statement of this session would have to write it.
    func name(of found: Class, isQualified: Bool = false) -> String {
        let name: String = SQLText.typed(found.name)
        return !isQualified && isVisible(found) ? name : "\(SQLText.typed(found.schema.name)).\(name)"
    }

    /// The query of a view, as `pg_get_viewdef` gives it. The query may reveal what the view hides, so the client needs
    /// the same rights as for SHOW CREATE.
    func query(of view: Class) -> LateCell {
        LateCell { [objects, context] in
            guard view.isView, let relation: Relation = view.relation, context.allows(.steer(relation.id)) else {
                return nil
            }
            return " \(SQLText.query(of: relation, in: objects.catalog));"
        }
    }

    func definition(of index: Class, isQualified: Bool) -> String? {
        guard let described: CatalogueObjects.Index = index.index, let table: Class = self[oid: index.partner] else {
            return nil
        }
        return "CREATE \(described.isUnique ? "UNIQUE " : "")INDEX \(SQLText.typed(index.name)) "
            + "ON \(name(of: table, isQualified: isQualified)) \(described.definition)"
    }

    /// For each foreign key, the key of its target that has the same columns.
    var referencedKeys: [Int: CatalogueObjects.Rule] {
        let keys: [RelationID?: [CatalogueObjects.Rule]] = Dictionary(grouping: rules.filter { $0.index != 0 }) {
            $0.table.relation?.id
        }
        var found: [Int: CatalogueObjects.Rule] = [:]
        for rule in rules where rule.kind == .foreignKey {
            let wanted: Set<Int> = Set(rule.constraint.targetColumns)
            found[rule.oid] = keys[rule.constraint.target]?.first { Set($0.constraint.columns) == wanted }
        }
        return found
    }

    func size(of found: Class) -> ViewShard.Size? {
        found.hasRows ? found.relation.flatMap { sizes[$0.name] } : nil
    }

    // MARK: Roles

    /// Returns the OID of a role. A nil name stands for `admin`.
    static func oid(ofRole name: String?) -> Int {
        guard let name, name != Access.admin else { return firstRole }
        return name == Access.everybody ? 0 : CatalogueObjects.hashed("role \(name)")
    }

    /// Returns the name under which a role is shown. On a node without users, `admin` is shown as `dataprism`, which is
    /// the name that clients have there.
    func title(ofRole name: String?) -> String {
        let name: String = name ?? Access.admin
        let isRenamed: Bool = name == Access.admin && !policy.hasUsers && policy.access[role: Self.database] == nil
        return isRenamed ? Self.database : name
    }

    var user: String { title(ofRole: context.rights?.user) }

    func role(titled title: String) -> String? { roles.values.first { self.title(ofRole: $0) == title } }

    /// The grants on relations that the client may see: the grants to its own roles, and all grants on relations that
    /// it owns.
    var shownGrants: [(role: String, grant: Grant)] {
        policy.access.roleNames.flatMap { name -> [(role: String, grant: Grant)] in
            let isOwn: Bool = context.rights?.roles.contains(name) ?? true
            return (policy.access[role: name]?.grants ?? []).filter { Right.ofRows.contains($0.right) }.compactMap {
                grant in
                var present: Grant = grant
                present.object = grant.object.map { context.successors[RelationID($0)]?.rawValue ?? $0 }
                if context.settings.isDump, isDumpedWithoutSecurity(RelationID(grant.object ?? "")) { return nil }
                return isOwn || context.allows(.own(RelationID(present.object ?? ""))) ? (name, present) : nil
            }
        }
    }

    /// Whether the relation is a view with row security. `pg_dump` writes row security only for tables, so dumping the
    /// grants on such a view would expose all its rows in the restored database.
    private func isDumpedWithoutSecurity(_ id: RelationID) -> Bool {
        policy.access.rowSecurity?[id.rawValue]?.isEnabled == true && policy.catalog[id]?.schema == nil
    }

    func security(of own: Class) -> RowSecurity? {
        own.hasRows ? own.relation.flatMap { policy.access.rowSecurity?[$0.id.rawValue] } : nil
    }

    /// For each relation's id, who was granted what on all its columns.
    var grants: [String: [String: [Right]]] {
        var grants: [String: [String: [Right]]] = [:]
        for (name, grant) in shownGrants where grant.column == nil {
            guard let id: String = grant.object, grants[id]?[name]?.contains(grant.right) != true else { continue }
            grants[id, default: [:]][name, default: []].append(grant.right)
        }
        return grants
    }
}

extension SystemContext {
    func catalogue(withSizes: Bool = false) async throws(SessionError) -> Catalogue {
        var catalogue: Catalogue
        if let known: Catalogue = memo.value as? Catalogue {
            catalogue = known
        } else if let rights {
            catalogue = Catalogue(self.apart, rights.policy)
        } else {
            do throws(CoordinationError) {
                catalogue = Catalogue(self.apart, try await runtime.policy())
            } catch { throw SessionError(error) }
        }
        if withSizes, catalogue.sizes.isEmpty {
            let status: PipelineStatus = await runtime.status()
            catalogue.sizes = status.tables ?? [:]
            for (name, view) in status.views {
                catalogue.sizes[name] = ViewShard.Size(rows: view.rows, bytes: view.bytes)
            }
        }
        memo.value = catalogue
        return catalogue
    }

    /// A copy of this context with an empty memo, so that the memo can hold the copy without a reference cycle.
    private var apart: SystemContext {
        var copy: SystemContext = self
        copy.memo = QueryMemo()
        return copy
    }
}
