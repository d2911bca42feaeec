package import Dataflow
package import Log

// The authorization check. An HTTP route or an SQL statement names the right that it needs as a `Demand`, and `Rights`
// decides whether a client meets that demand, so that all interfaces apply the same rules. `Rights` also tells which
// columns and rows a client may read, and which resource limits apply to it.
//
// A *relation* is a table, a view or a sink. A *release* (a deployed change of the pipeline's SQL) builds a new
// *version* of a relation beside the version that *serves* queries, and rights go by the version that serves. A token's
// *scope* is a list of roles that limits the token to a part of its user's rights.

/// A permission that an HTTP route or a statement needs.
package enum Demand: Hashable, Sendable {
    /// A log-in, and no more.
    case logIn
    case right(Right)
    /// To use the secret at this location.
    case secret(String)
    /// To find the relation in lists and hints.
    case see(RelationID)
    /// To read all rows and columns of the relation.
    case read(RelationID)
    /// To read this column, or all columns, in the rows that policies leave.
    case readSome(RelationID, column: String?)
    case readDeadLetters(RelationID)
    /// To read the relation's earlier rows, as far as the client may read its present rows.
    case history(RelationID)
    /// To call a function. Whoever may read a recorded function's answers may call it. To call a SQL function as a
    /// whole query, a client that may send no SQL needs EXECUTE.
    case call(RelationID)
    /// To append records. `deletes` says whether some of them delete rows.
    case write(topic: String, deletes: Bool)
    /// To insert, update or delete rows of one table, by a statement that does nothing else.
    case change(RelationID, Right)
    /// To change rows by a statement that gives values only to these columns.
    case changeColumns(RelationID, Right, [String])
    /// A `change` or `changeColumns` by a statement that itself tests its rows against the policies.
    indirect case withinPolicies(Demand)
    /// To make or revoke this grant by means of a grant option.
    case pass(Grant)
    /// To make any kind of change to the relation: insert, update or delete.
    case anyChange(RelationID)
    /// To change or drop the relation, and to grant rights on it.
    case own(RelationID)
    /// To own a release's sink that does not exist now, and would have this owner.
    case ownAs(String?)
    /// To put a relation into the schema with this name.
    case create(schema: String)
    /// To change or drop the schema, and to grant rights on it.
    case ownSchema(String)
    /// To name the connection in a table or sink.
    case useConnection(String)
    /// To make a recorded function of the plug-in's item with this key.
    case useCode(String)
    /// To change or drop the connection, and to grant its use.
    case ownConnection(String)
    /// To pause or resume the relation.
    case steer(RelationID)
    /// To give something to this role.
    case member(String)
    /// To change how this user logs in.
    case be(String)
}

/// What one client may do now.
///
/// A ``Policy`` makes this value from the client's identity. Routes and statements say what they need as a ``Demand``,
/// and ``refusal(of:in:)`` is the one function that decides. A token with a scope may do only what both its user and
/// its scope may. The value reflects one policy, so a caller that keeps it must check ``hold(under:as:now:)`` before
/// using it again.
package struct Rights: Sendable {
    package let policy: Policy
    package let user: String
    /// All roles whose rights the client has.
    package let roles: Set<String>
    /// All roles that the token's scope covers, or nil if there is no scope.
    package let scope: Set<String>?
    /// When the log-in expires, in microseconds since 1970.
    package let expires: Int64
    package let mayDoAll: Bool
    /// Whether the client's user or one of its roles has any limit.
    package private(set) var hasLimits: Bool = false
    private let given: [String]
    /// Who has logged in, whatever role the session has taken.
    package private(set) var login: (user: String, roles: Set<String>)
    package private(set) var session = SessionFacts()

    init(_ policy: Policy, user: String, roles: [String], scope: [String]? = nil, expires: Int64 = .max) {
        (self.policy, self.user, self.expires, given) = (policy, user, expires, roles)
        self.roles = policy.access.closure(of: roles + [Access.everybody])
        self.scope = scope.map(policy.access.closure)
        mayDoAll = self.roles.contains(Access.admin) && self.scope?.contains(Access.admin) != false
        login = (user, self.roles)
        hasLimits = !mayDoAll && self.roles.union([user]).contains { policy.access[role: $0]?.limits.isEmpty == false }
    }

    /// Whether a session that has taken this role still has these rights, apart from its settings.
    package func hold(under present: Policy?, as role: String?, now: Int64) -> Bool {
        policy === present && now < expires && session.role == role
    }

    /// Whether the client can only call named queries, because one of its roles has the attribute NOSQL. That holds
    /// whatever role its session has taken, and also for the scope of its token. It never holds for an administrator.
    package var sendsNoSQL: Bool {
        func isLimited(_ roles: Set<String>) -> Bool {
            roles.contains { policy.access[role: $0]?.sendsNoSQL == true } && !roles.contains(Access.admin)
        }
        return isLimited(login.roles) || scope.map(isLimited) == true
    }

    /// Returns the rights in a session with this role and these settings, or nil if the client may not take the role.
    package func with(_ session: SessionFacts) -> Rights? {
        var rights: Rights = self
        if let role: String = session.role {
            guard policy.access[role: role] != nil, role != Access.everybody, roles.contains(role) || mayDoAll else {
                return nil
            }
            rights = Rights(policy, user: role, roles: [role], scope: scope.map(Array.init), expires: expires)
            rights.login = login
            rights.hasLimits =
                !rights.mayDoAll && (rights.hasLimits || policy.access[role: login.user]?.limits.isEmpty == false)
        }
        rights.session.role = session.role
        rights.take(settings: session.settings)
        return rights
    }

    /// Adopts the session's settings after they have changed.
    package mutating func take(settings: [String: String]) {
        // Only policies read the settings. Without policies they are ignored, because a change discards cached plans.
        if policy.access.rowSecurity != nil { session.settings = settings }
    }

    /// Returns why a demand is refused, or nil if it is allowed. `catalog` is the statement's own catalog, if it has
    /// one.
    package func refusal(of demand: Demand, in catalog: (any CatalogView)? = nil) -> String? {
        if mayDoAll { return nil }
        let catalog: any CatalogView = catalog ?? policy.catalog
        if let lack: String = lack(demand, of: Holder(roles: roles, canOwn: true), catalog) {
            return "\"\(user)\" lacks \(lack)"
        }
        if let scope {
            let holder: Holder = Holder(roles: scope, canOwn: holds(Grant(.create), scope), isScope: true)
            if let lack: String = lack(demand, of: holder, catalog) { return "the scope of this token lacks \(lack)" }
        }
        switch demand {
        case .read(let id), .readDeadLetters(let id), .readSome(let id, _):
            if let lack: String = policy.lackOfOwner(below: id, catalog.state) {
                return "\"\(catalog.name(of: id))\" gets its rows with the rights of an owner, and \(lack)"
            }
            let readsAll: Bool = holds(Grant(.select), roles)
            guard !readsAll || policy.access.rowSecurity != nil,
                let owner: String = policy.ownerWhoCannotRead(below: id, catalog.state, onlyByPolicies: readsAll)
            else { return nil }
            return "\"\(catalog.name(of: id))\" reads with the rights of \"\(owner)\", which lacks SELECT on an input"
                + (policy.access.rowSecurity == nil ? "" : ", or on some of its rows")
        case .history(let id):
            return policy.ownerWithoutHistory(below: id, catalog.state).map {
                "\"\(catalog.name(of: id))\" reads with the rights of \"\($0)\", which lacks HISTORY on an input"
            }
        default: return nil
        }
    }

    package func allows(_ demand: Demand, in catalog: (any CatalogView)? = nil) -> Bool {
        refusal(of: demand, in: catalog) == nil
    }

    /// Returns the columns and rows of a relation that the client's queries may read, or nil if they may read nothing.
    package func restriction(on id: RelationID, in catalog: CatalogState) -> Restriction? {
        var part: Restriction = restriction(to: nil)
        if !allows(.readSome(id, column: nil), in: catalog) {
            part.columns = Set(
                grantable(columnsOf: id, catalog).filter { allows(.readSome(id, column: $0), in: catalog) })
            if part.columns?.isEmpty == true { return nil }
        }
        guard let security: RowSecurity = security(of: id, catalog) else { return nil }
        part.rows = security.rows(.select, for: roles)
        return part
    }

    /// The rows of a table that policies allow in a write. nil for all.
    package func restriction(on id: RelationID, for write: Restriction.Write, in catalog: CatalogState) -> Restriction?
    {
        guard let security: RowSecurity = security(of: id, catalog) else {
            return restriction(to: Restriction.Rows(any: [], all: []))
        }
        let rows: Restriction.Rows? =
            switch write {
            case .inserted: security.rows(.insert, isNew: true, for: roles)
            case .beforeUpdate: security.rows(.update, for: roles)
            case .afterUpdate: security.rows(.update, isNew: true, for: roles)
            case .deleted: security.rows(.delete, for: roles)
            }
        return rows.map(restriction)
    }

    private func restriction(to rows: Restriction.Rows?) -> Restriction {
        var part = Restriction(user: user, columns: nil, rows: rows)
        part.roles = roles
        part.settings = session.settings
        part.login = login.user
        return part
    }

    /// Returns the names of a relation's columns if any of them has a grant, and otherwise an empty list.
    private func grantable(columnsOf id: RelationID, _ catalog: CatalogState) -> [String] {
        policy.withColumnGrants.contains(id.rawValue) ? catalog[id]?.columns.map(\.name) ?? [] : []
    }

    /// The policies that hold for the user. nil if they are not known for this version of the relation.
    private func security(of id: RelationID, _ catalog: CatalogState) -> RowSecurity? {
        guard let all: [String: RowSecurity] = policy.access.rowSecurity,
            !owns(id, Holder(roles: roles, canOwn: true), catalog)
        else { return RowSecurity() }
        let serving: RelationID = policy.catalog.serving(for: catalog.serving(for: id))
        guard policy.catalog[serving] != nil else { return nil }
        guard let own: RowSecurity = all[serving.rawValue], own.isEnabled else { return RowSecurity() }
        return own == all[id.rawValue] ? own : nil
    }

    /// The role that owns what the client creates, where nil stands for `admin`. A provider's user has no role of its
    /// own, so the first of its roles that may create is the owner.
    package var owner: String? {
        let name: String? = given.first { $0 == user || holds(Grant(.create), policy.access.closure(of: [$0])) }
        return name == Access.admin ? nil : name ?? Access.everybody
    }

    /// Returns the part of a frontier (the offsets read in each topic) that these relations are computed from. The rest
    /// would reveal the names and record counts of other topics.
    package func part(of frontier: Frontier, below relations: [RelationID]) -> Frontier {
        var open: [RelationID] = relations
        var seen: [RelationID] = []
        var topics: [String] = [SystemTopic.clock.topic]
        while let id: RelationID = open.popLast() {
            guard !seen.contains(id) else { continue }
            seen.append(id)
            if let owner: String = id.ownerOfDeadLetters {
                if let topic: ControlState.Topic = policy.topics[owner] { topics.append(topic.frontierName) }
                open.append(RelationID(owner))
            } else if let relation: Relation = policy.catalog[id] {
                if let schema: TableSchema = relation.schema {
                    topics.append(policy.topics[schema.topic]?.frontierName ?? "")
                }
                open += relation.dependencies
            }
        }
        return frontier.part(of: topics)
    }

    /// Returns the limits that apply to the client, each with the role that it belongs to. The user's own limits still
    /// apply after `SET ROLE`.
    package func limits(_ limit: RoleLimit) -> [(role: String, most: Int)] {
        if mayDoAll { return [] }
        return roles.union([login.user]).compactMap { name in
            policy.access[role: name]?.limits[limit].map { (name, $0) }
        }
    }

    private struct Holder {
        let roles: Set<String>
        /// Whether the holder may act as an owner. A token's scope may if it has the right to create, and only for
        /// objects that the token's user owns.
        let canOwn: Bool
        var isScope: Bool = false
        var testsRows: Bool = false
    }

    private func holds(_ grant: Grant, _ roles: Set<String>) -> Bool { policy.holds(grant, roles) }

    private func owns(as owner: String?, _ holder: Holder) -> Bool {
        let owner: String = owner ?? Access.admin
        return holder.roles.contains(owner) || holder.roles.contains(Access.admin)
            || holder.isScope && holder.canOwn && roles.contains(owner)
    }

    /// All versions of a relation belong to the owner of the one that serves.
    private func owns(_ id: RelationID, _ holder: Holder, _ catalog: CatalogState) -> Bool {
        owns(as: catalog[catalog.serving(for: id)]?.owner, holder)
    }

    /// Whether a release has made this version only to follow changed relations that the holder owns. The version then
    /// has the same statement as the version that serves.
    private func leads(_ id: RelationID, _ holder: Holder, _ catalog: CatalogState) -> Bool {
        let release: Release? = catalog.releases.all.last { release in
            release.isKept
                && release.members.contains { $0.change == .follows && [$0.old?.id, $0.new?.id].contains(id) }
        }
        return release?.ownership(in: catalog).allSatisfy { lack($0, of: holder, catalog) == nil } == true
    }

    /// Returns what the holder lacks for a demand, or nil if it lacks nothing.
    private func lack(_ demand: Demand, of holder: Holder, _ view: any CatalogView) -> String? {
        let catalog: CatalogState = view.state
        func need(_ grant: Grant) -> String? {
            if holds(grant, holder.roles) { return nil }
            return [.monitor, .operate, .admin].contains(grant.right)
                ? "the role \(grant.text(view))" : grant.text(view)
        }
        func isGranted(_ right: Right, _ column: String?, on id: RelationID) -> Bool {
            holds(Grant(right, on: id.rawValue), holder.roles)
                || column != nil && holds(Grant(right, on: id.rawValue, column: column), holder.roles)
        }
        /// Row policies do not count here.
        func need(_ right: Right, column: String?, on id: RelationID) -> String? {
            if catalog.standsBy(id), !owns(id, holder, catalog), !leads(id, holder, catalog) {
                return "the ownership of \(view.name(of: id)), which is a version that does not serve"
            }
            let serving: RelationID = catalog.serving(for: id)
            // A transaction may go on with a version that no longer serves. A REVOKE must hold for it too.
            let successor: RelationID = policy.catalog.serving(for: serving)
            let isAllowed: Bool =
                (owns(serving, holder, catalog) || isGranted(right, column, on: serving))
                && (successor == serving || owns(successor, holder, policy.catalog)
                    || isGranted(right, column, on: successor))
            return isAllowed ? nil : Grant(right, on: serving.rawValue, column: column).text(view)
        }
        func hasAny(_ rights: [Right], on id: RelationID) -> Bool {
            rights.contains { right in
                need(right, column: nil, on: id) == nil
                    || grantable(columnsOf: id, catalog).contains { need(right, column: $0, on: id) == nil }
            }
        }
        /// Policies go by the user's roles, whatever the scope.
        func needAllRows(_ right: Right, of id: RelationID) -> String? {
            if holder.isScope { return nil }
            if let own: RowSecurity = security(of: id, catalog), holder.testsRows || own.allowsAll(right, for: roles) {
                return nil
            }
            return "a policy that allows \(right.rawValue.uppercased()) on all rows of \(view.name(of: id))"
        }
        func need(_ right: Right, on id: RelationID) -> String? {
            need(right, column: nil, on: id) ?? needAllRows(right, of: id)
        }
        /// Checks a right on the records of a topic, which all versions of its tables share.
        func need(_ right: Right, onServing given: RelationID) -> String? {
            let id: RelationID = catalog.serving(for: given)
            return owns(id, holder, catalog) ? nil : need(Grant(right, on: id.rawValue)) ?? needAllRows(right, of: id)
        }
        switch demand {
        case .logIn: return nil
        case .right(let right): return need(Grant(right))
        case .secret(let place): return need(Grant(.secrets, on: place))
        // A function reads with the rights of its caller, so everybody may call it.
        case .see(let id) where catalog.servesFunction(id), .read(let id) where catalog.servesFunction(id),
            .history(let id) where catalog.servesFunction(id):
            return nil
        case .see(let id):
            let isSeen: Bool =
                holds(Grant(.operate), holder.roles) || hasAny(Right.ofRelations, on: id)
            return isSeen ? nil : "a right on \(view.name(of: id))"
        case .read(let id): return need(.select, on: id)
        case .history(let id): return need(.history, column: nil, on: id)
        case .call(let id) where catalog.servesFunction(id):
            return sendsNoSQL ? need(.execute, column: nil, on: id) : nil
        case .call(let id): return need(.select, on: id) == nil ? nil : need(.execute, column: nil, on: id)
        case .readSome(let id, let column): return need(.select, column: column, on: id)
        case .changeColumns(let id, let right, let columns):
            guard need(right, column: nil, on: id) != nil, hasAny([right], on: id) else { return need(right, on: id) }
            for column in columns { if let lack: String = need(right, column: column, on: id) { return lack } }
            return needAllRows(right, of: id)
        case .withinPolicies(let change):
            var tester: Holder = holder
            tester.testsRows = true
            return lack(change, of: tester, view)
        case .pass(let grant):
            let mayPass: Bool = holder.isScope && holder.canOwn || policy.grantor(of: grant, among: holder.roles) != nil
            return mayPass ? nil : grant.option.text(view)
        case .readDeadLetters(let id):
            // A view's dead letters show values of its inputs, which the view may be there to hide.
            if let lack: String = need(.select, on: id) { return lack }
            let inputs: [RelationID] = policy.sources(ofDeadLettersOf: id, catalog)
            guard inputs.allSatisfy({ need(.select, onServing: $0) == nil }) else {
                return "SELECT on all that the dead letters of \(view.name(of: id)) come from"
            }
            // A view's dead letters go with their rows. Those of a table or a sink stay when the row is corrected or
            // deleted, so reading them needs HISTORY.
            guard catalog[id]?.isQueryable != true else { return nil }
            let kept: [RelationID] = [id] + (catalog[id]?.schema == nil ? [] : inputs.map(catalog.serving))
            return kept.lazy.compactMap { need(.history, column: nil, on: $0) }.first
        case .change(let id, let right): return need(right, on: id)
        case .anyChange(let id):
            return hasAny([.insert, .update, .delete], on: id)
                ? nil : "UPDATE, DELETE and INSERT ON \(view.name(of: id))"
        case .write(let topic, let deletes):
            // A statement's catalog may have tables that are still to be created.
            let tables: [TableSchema] =
                policy.topics[topic]?.tables.map(\.schema)
                ?? catalog.ordered.compactMap(\.schema).filter { $0.topic == topic }
            guard !tables.isEmpty else {
                return holds(Grant(.insert), holder.roles) ? nil : "INSERT on a table of topic \"\(topic.prefix(249))\""
            }
            for table in tables {
                // A record with a key replaces the row that has it.
                let rights: [Right] = table.primaryKey.isEmpty ? [.insert] : [.insert, .update]
                for right in rights + (deletes ? [.delete] : []) {
                    if let lack: String = need(right, onServing: table.id) { return lack }
                }
            }
            return nil
        case .own(let id): return owns(id, holder, catalog) ? nil : "the ownership of \(view.name(of: id))"
        case .ownAs(let owner): return owns(as: owner, holder) ? nil : "the role \(owner ?? Access.admin)"
        case .create(let name):
            let namespace: Namespace? = catalog.namespaces[name]
            if holder.roles.contains(namespace?.owner ?? Access.admin) { return nil }
            // A scope that may create does so wherever its user may.
            if name == Namespace.standard || holder.isScope && holder.canOwn { return need(Grant(.create)) }
            let grant: Grant = Grant(.create, on: namespace?.id ?? "")
            let isGranted: Bool = holder.roles.contains {
                $0 == Access.admin || policy.was($0, granted: grant)
            }
            return isGranted ? nil : "CREATE ON SCHEMA \(name)"
        case .ownSchema(let name):
            let owner: String = catalog.namespaces[name]?.owner ?? Access.admin
            let owns: Bool =
                holder.roles.contains(owner) || holder.roles.contains(Access.admin) || holder.isScope && holder.canOwn
            return owns ? nil : "the ownership of schema \(name)"
        case .useConnection(let name):
            guard let connection: Connection = catalog.connections[name] else { return nil }
            let grant: Grant = Grant(using: connection)
            let isGranted: Bool = holder.roles.contains { policy.was($0, granted: grant) }
            return isGranted || lack(.ownConnection(name), of: holder, catalog) == nil ? nil : grant.text(view)
        case .useCode(let key):
            // The first function that uses the code guards it, in all its versions. The statement's own function does
            // not count.
            let guards: [Relation] = policy.catalog.entries(with: .recorded).filter {
                $0.recorded?.code?.prefix { $0 != "@" } == key.prefix { $0 != "@" }
            }
            guard let first: Relation = guards.first,
                guards.allSatisfy({ lack(.read($0.id), of: holder, policy.catalog) != nil })
            else { return nil }
            return "SELECT ON \(first.name), which runs the same code"
        case .ownConnection(let name):
            let owner: String = catalog.connections[name]?.owner ?? Access.admin
            let owns: Bool =
                holder.roles.contains(owner) || holder.roles.contains(Access.admin) || holder.isScope && holder.canOwn
            return owns ? nil : "the ownership of connection \(name)"
        case .steer(let id):
            return owns(id, holder, catalog) || holds(Grant(.operate), holder.roles)
                ? nil : "the ownership of \(view.name(of: id)), or the role operator"
        case .member(let role):
            return holder.isScope || holder.roles.contains(role) || holder.roles.contains(Access.admin)
                ? nil : "the role \(role)"
        case .be(let name):
            // A token with a scope must not be able to create a log-in without a scope.
            return !holder.isScope && name == user && name == login.user || holder.roles.contains(Access.admin)
                ? nil : "the role admin"
        }
    }
}

extension CatalogState {
    fileprivate func servesFunction(_ id: RelationID) -> Bool {
        self[id]?.isDefinition == true && !standsBy(id)
    }
}

extension Release {
    /// Returns the demands to own everything that the release changes, as things are now. What others have built on
    /// these relations follows without a check, as with CASCADE.
    package func ownership(in catalog: CatalogState) -> [Demand] {
        members.filter { $0.change != .follows }.map { member in
            let (serving, other): (Version?, Version?) =
                state == .switched ? (member.new, member.old) : (member.old, member.new)
            // Only a sink that serves is known by its name. Anybody may have taken another name meanwhile.
            let sink: Relation? = serving.flatMap { $0.id == nil ? catalog[named: $0.name] : nil }
            let found: Relation? = sink ?? [serving, other].compactMap { $0?.id.flatMap { catalog[$0] } }.first
            if let found, sink == nil || found.kind == .sink { return .own(found.id) }
            return .ownAs((serving ?? other)?.owner)
        }
    }
}

extension Policy {
    fileprivate func holds(_ grant: Grant, _ roles: Set<String>) -> Bool {
        roles.contains { name in
            if name == Access.admin || Access.readyMade[name]?.contains(grant.right) == true { return true }
            return was(name, granted: grant) || was(name, granted: Grant(grant.right))
        }
    }

    /// Whether a role has a right on a relation, in any way.
    package func has(_ role: String, _ right: Right, on id: RelationID, column: String? = nil) -> Bool {
        let roles: Set<String> = access.closure(of: [role, Access.everybody])
        if roles.contains(catalog[catalog.serving(for: id)]?.owner ?? Access.admin) { return true }
        guard !catalog.standsBy(id) else { return roles.contains(Access.admin) }
        return [nil, column].contains { holds(Grant(right, on: id.rawValue, column: $0), roles) }
    }

    /// Returns the owner of the relation, or of a view below it, who has lost the right to read an input. A view reads
    /// with its owner's rights.
    package func ownerWhoCannotRead(below id: RelationID, _ catalog: CatalogState, onlyByPolicies: Bool = false)
        -> String?
    {
        var (open, seen): ([RelationID], Set<RelationID>) = ([id], [])
        while let next: RelationID = open.popLast() {
            guard let view: Relation = catalog[next], !view.dependencies.isEmpty, view.function == nil,
                let owner: String = view.owner,
                seen.insert(next).inserted
            else { continue }
            let roles: Set<String> = access.closure(of: [owner, Access.everybody])
            if roles.contains(Access.admin) || access.rowSecurity == nil && holds(Grant(.select), roles) { continue }
            for input in catalog.inputs(of: view) {
                let serving: RelationID = catalog.serving(for: input)
                let isOwn: Bool = catalog[serving]?.owner.map(roles.contains) == true
                let isGranted: Bool = onlyByPolicies || holds(Grant(.select, on: serving.rawValue), roles)
                let hasAllRows: Bool =
                    access.rowSecurity?[self.catalog.serving(for: serving).rawValue]?.rows(.select, for: roles) == nil
                let mayCall: Bool = view.onlyCalls == true && holds(Grant(.execute, on: serving.rawValue), roles)
                guard isOwn || isGranted && hasAllRows || mayCall else { return owner }
                open.append(input)
            }
        }
        return nil
    }

    /// The owner of the relation, or of a view below it, who may not read the past of an input. Without this check,
    /// anybody could read the past of a table through a view of their own.
    fileprivate func ownerWithoutHistory(below id: RelationID, _ catalog: CatalogState) -> String? {
        var open: [RelationID] = [id]
        var seen: Set<RelationID> = []
        while let next: RelationID = open.popLast() {
            guard let view: Relation = catalog[next], view.schema == nil, view.function == nil,
                let owner: String = view.owner, seen.insert(next).inserted
            else { continue }
            let roles: Set<String> = access.closure(of: [owner, Access.everybody])
            if roles.contains(Access.admin) { continue }
            for input in catalog.inputs(of: view) {
                let serving: RelationID = catalog.serving(for: input)
                let isOwn: Bool = catalog[serving]?.owner.map(roles.contains) == true
                let isCalled: Bool = view.onlyCalls == true && catalog[input]?.recorded != nil
                guard isOwn || isCalled || holds(Grant(.history, on: serving.rawValue), roles) else { return owner }
                open.append(input)
            }
        }
        return nil
    }

    /// The other tables of a table's topic, or all that a view reads directly.
    fileprivate func sources(ofDeadLettersOf id: RelationID, _ catalog: CatalogState) -> [RelationID] {
        guard let schema: TableSchema = catalog[id]?.schema else {
            // Inlined views are part of the view that reads them.
            var (open, found): ([RelationID], Set<RelationID>) = (catalog[id]?.dependencies ?? [], [])
            while let next: RelationID = open.popLast() {
                if found.insert(next).inserted, catalog[next]?.isInlined == true {
                    open += catalog[next]?.dependencies ?? []
                }
            }
            return Array(found)
        }
        return topics[schema.topic]?.tables.map(\.schema.id) ?? []
    }
}
