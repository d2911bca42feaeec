internal import Actors
package import Coordination
package import Dataflow
package import SQL

// Decides which rights each kind of statement needs, and refuses a client that lacks them. It also makes the client the
// owner of what a statement creates. The binder has already checked the rights on the relations that a statement reads
// or inserts into.

extension Caller {
    /// Throws if the client may not run the statement. Otherwise returns the statement with an owner for each object
    /// that it creates, and the rights that it has needed.
    package func permit(
        _ bound: BoundStatement, _ rights: Rights, _ catalog: Catalog
    ) async throws(SessionError) -> (BoundStatement, [Demand]) {
        var (bound, demands, action): (BoundStatement, [Demand], String) = (bound, [], "statement")
        switch bound {
        case .query, .analyze, .explain, .show, .nothing: break
        case .write(var plan):
            demands = plan.targets.flatMap { Self.write(plan, to: $0) }
            for place in plan.operations.indices {
                demands += try await change(&plan.operations[place], rights, catalog)
            }
            (bound, action) = (.write(plan), plan.verb.rawValue.lowercased())
        case .create(var deployment, let ifNotExists):
            demands = try await create(&deployment, rights, catalog)
            (bound, action) = (.create(deployment, ifNotExists: ifNotExists), "create \(deployment.relation.name)")
        case .drop(let ids):
            (demands, action) = (Self.drop(ids, catalog), CatalogOperation.drop(ids).text(catalog))
        case .change(var operations, let tag):
            let own: Set<String> = operations.schemasOfRelease(catalog)
            let carried: Set<RelationID> = operations.carriedByRelease(catalog)
            for place in operations.indices {
                switch operations[place] {
                case .setSchema(let namespace) where own.contains(namespace.name): continue
                case .dropSchema(let name) where own.contains(name): continue
                case .move(_, let schema, _, _) where own.contains(schema): continue
                case .create(let new) where catalog[named: new.relation.name].map({ carried.contains($0.id) }) == true:
                    _ = try await change(&operations[place], rights, catalog)
                default: demands += try await change(&operations[place], rights, catalog)
                }
            }
            demands.removeAll { if case .own(let id) = $0 { carried.contains(id) } else { false } }
            (bound, action) = (.change(operations, tag: tag), operations.text(catalog))
        case .action(let own):
            let own: Action? = own as? Action
            (demands, action) = (own?.needs ?? [.right(.admin)], own?.text(catalog) ?? action)
        }
        try await require(demands, rights, in: catalog, for: action)
        return (bound, demands)
    }

    private static func write(_ plan: WritePlan, to target: WriteTarget) -> [Demand] {
        var rights: [Right]
        switch plan.verb {
        case .create: return []
        case .update: rights = [.update]
        case .delete, .truncate: rights = [.delete]
        case .insert, .copy: rights = [.insert]
        }
        // The written records may have other effects on the other tables of the same topic.
        if target.tables.count > 1 { return [.write(topic: target.schema.topic, deletes: rights != [.insert])] }
        if case .update = plan.conflict { rights.append(.update) }
        var demands: [Demand] = rights.map { .change(target.schema.id, $0) }
        if rights == [.insert] || rights == [.update], let assigned: [Int] = plan.rewrite?.assigned {
            demands = [.changeColumns(target.schema.id, rights[0], assigned.map { target.schema.columns[$0].name })]
        }
        return plan.isUnderPolicies ? demands.map(Demand.withinPolicies) : demands
    }

    private func change(
        _ operation: inout CatalogOperation, _ rights: Rights, _ catalog: Catalog
    ) async throws(SessionError) -> [Demand] {
        switch operation {
        case .create(var deployment):
            defer { operation = .create(deployment) }
            guard let former: Relation = catalog[named: deployment.relation.name] else {
                return try await create(&deployment, rights, catalog)
            }
            var demands: [Demand] = [.own(former.id)]
            if let table: TableSchema = deployment.relation.schema, table.topic != former.schema?.topic {
                // Another topic needs the rights of a new table.
                demands += try await create(&deployment, rights, catalog)
            } else {
                demands += reach(of: deployment, after: former) + Self.sway(of: deployment, catalog)
            }
            // A relation that takes another's place gets that relation's owner.
            deployment.relation.owner = former.owner
            return demands
        case .drop(let ids): return Self.drop(ids, catalog)
        case .dismiss(let id, _), .index(let id, _, _): return [.own(id)]
        case .order(let id, _): return [.steer(id)]
        case .setInactive(let id, _), .review(let id, _): return [.own(id)]
        case .alter(let id, _): return [.own(id)] + reach(ofOptionsIn: operation, catalog)
        case .setOptions(let id, _, _): return [.own(id)] + reach(ofOptionsIn: operation, catalog)
        case .job: return []
        case .deleteTopics, .topicsDeleted, .commit, .committed: return [.right(.admin)]
        case .own(let id, let owner): return [.own(id), .member(owner ?? Access.admin)]
        case .bind(let id, _, _), .setDeadLetters(let id, _), .limit(let id, _), .promise(let id, _): return [.own(id)]
        case .comment(let id, _, _), .addConstraint(let id, _), .dropConstraint(let id, _): return [.own(id)]
        case .move(let id, let schema, _, _):
            // The new name of a schema is not in the catalog yet. Its relations follow it, whoever owns them.
            return catalog.namespaces[schema] == nil ? [] : [.own(id), .create(schema: schema)]
        case .connection(let name, var connection):
            let old: Connection? = catalog.connections[name]
            if old == nil { connection?.owner = rights.owner }
            operation = .connection(name, connection)
            var demands: [Demand] = [old == nil ? .right(.create) : .ownConnection(name)]
            guard let connection else { return demands }
            if connection.owner != old?.owner {
                demands.append(.member(connection.owner.flatMap { $0 == Access.everybody ? nil : $0 } ?? Access.admin))
            }
            return demands + (connection.options == old?.options ? [] : reach(connection.connector, connection.options))
        case .dropSchema(let name): return [.ownSchema(name)]
        case .setSchema(var namespace):
            if let old: Namespace = catalog.namespaces.values.first(where: { $0.number == namespace.number }) {
                return [.ownSchema(old.name)]
                    + (old.owner == namespace.owner ? [] : [.member(namespace.owner ?? Access.admin)])
            }
            let owner: String = namespace.owner ?? rights.owner ?? Access.admin
            namespace.owner = owner
            operation = .setSchema(namespace)
            return [.right(.create), .member(owner == Access.everybody ? Access.admin : owner)]
        }
    }

    /// Returns the rights that a DROP needs. As in PostgreSQL, CASCADE also drops what others have built on a relation.
    private static func drop(_ ids: [RelationID], _ catalog: Catalog) -> [Demand] {
        let all: Set<RelationID> = Set(ids)
        return ids.filter {
            catalog[$0].map { $0.schema != nil && $0.inactive == nil } == true
                || all.isDisjoint(with: catalog[$0]?.dependencies ?? [])
        }.map { .own(all.contains(catalog.state.serving(for: $0)) ? catalog.state.serving(for: $0) : $0) }
    }

    private func create(
        _ deployment: inout Deployment, _ rights: Rights, _ catalog: Catalog
    ) async throws(SessionError) -> [Demand] {
        deployment.relation.owner = rights.owner
        let create: Demand = .create(schema: deployment.relation.schemaName)
        var demands: [Demand] = [create] + reach(of: deployment) + Self.sway(of: deployment, catalog)
        if rights.owner == Access.everybody, rights.allows(create, in: catalog) {
            let error: SessionError = SessionError(
                .statement, .insufficientPrivilege,
                "permission denied: none of the roles of \"\(rights.user)\" could own the relation",
                hint: "Grant CREATE to a role that the identity provider names.")
            throw await refused(error, rights, "create \(deployment.relation.name)")
        }
        guard !rights.mayDoAll, let topic: String = deployment.relation.schema?.topic else { return demands }
        // The dead letters of a topic and of a relation are told apart by their names alone.
        if topic.contains("#") || catalog[RelationID(topic)].map({ $0.schema == nil }) == true {
            demands.append(.right(.admin))
        }
        // A table shows all records of its topic, whoever has written them.
        let others: [Demand] = catalog.relations(with: .topic(topic)).map { .own($0.id) }
        demands += others
        do throws(CoordinationError) {
            guard others.isEmpty, rights.allows(create, in: catalog), try await runtime.hasUsedTopic(topic) else {
                return demands
            }
        } catch {
            throw SessionError(error)
        }
        // The same transaction may drop its tables.
        let last: Relation? = rights.policy.catalog.relations(with: .topic(topic)).last
        let owner: String = (last == nil ? rights.policy.access.formerOwners[topic] : last?.owner) ?? Access.admin
        guard !rights.roles.contains(owner) || owner == Access.admin else { return demands }
        throw await refused(
            SessionError(
                .statement, .insufficientPrivilege,
                "permission denied: topic \"\(topic)\" exists, and its records belong to somebody else",
                hint: "Give the table another one with topic = '…'."), rights, "create \(deployment.relation.name)")
    }

    /// Returns the rights that an expectation, a rule about data quality, needs if it excludes or holds back rows,
    /// because it then changes what others read. A target that the catalog lacks is created by the same change, and
    /// needs no check.
    package static func sway(of deployment: Deployment, _ catalog: Catalog) -> [Demand] {
        guard let own: Expectation = deployment.relation.expectation, own.action != .count else { return [] }
        return own.targets.filter { catalog[$0] != nil }.map(Demand.own)
    }

    /// Returns the rights that a table or a sink needs for what it uses outside of Dataprism. `former` is the version
    /// that it replaces.
    package func reach(of deployment: Deployment, after former: Relation? = nil) -> [Demand] {
        var demands: [Demand] = []
        if let table: TableSchema = deployment.relation.schema {
            // Other columns would fetch other data from a source. They fetch nothing for pushes.
            let isSame: Bool =
                description(of: table.connector)?.source?.isPushed == true
                && former?.schema?.connector == table.connector && former?.schema?.options == table.options
            if !isSame { demands += reach(table.connector, table.options) }
        }
        if let name: String = deployment.relation.recorded?.options[Connection.option] {
            demands.append(.useConnection(name))
        }
        if let key: String = deployment.relation.recorded?.code { demands.append(.useCode(key)) }
        for node in deployment.graph.nodes {
            if case .sink(let sink) = node.kind { demands += reach(sink.connector, sink.options) }
        }
        return demands
    }

    /// Returns the rights that a connector with these options needs. Require them before the node touches any file,
    /// secret or address.
    package func reach(_ connector: String, _ given: [String: String]) -> [Demand] {
        runtime.connectors.demands(of: connector, given)
    }

    private func description(of connector: String) -> ConnectorDescription? {
        runtime.connectors.descriptions.first { $0.name == connector }
    }
}

extension [CatalogOperation] {
    /// If these operations are a release (a deployed change of the pipeline's SQL), returns the schemas that hold its
    /// inactive versions, which serve no queries. Nobody owns those schemas.
    fileprivate func schemasOfRelease(_ catalog: Catalog) -> Set<String> {
        guard contains(where: { if case .job(.release) = $0 { true } else { false } }) else { return [] }
        var all: Catalog = catalog
        for case .setSchema(let namespace) in self where all.namespaces[namespace.name] == nil {
            all.apply(.setSchema(namespace))
        }
        return Set(all.namespaces.keys.filter(all.isForInactiveVersions))
    }

    /// If these operations are a release, returns the relations that the release touches without needing to own them:
    /// those that are only rebuilt because their input changes, its new versions of existing relations, and the
    /// inactive versions of the releases that it ends.
    fileprivate func carriedByRelease(_ catalog: Catalog) -> Set<RelationID> {
        guard case .job(.release(let release))? = last else { return [] }
        var ids: [RelationID?] = dropped.filter { catalog.standsBy($0) }
        for member in release.members where member.old != nil && member.change != .renamed {
            ids.append(member.new?.id)
            if member.change == .follows { ids.append(catalog[named: member.name]?.id) }
        }
        // The same transaction may have replaced them before.
        for case .setInactive(let id, _) in self where catalog[id]?.inactive?.serving.map(ids.contains) == true {
            ids.append(id)
        }
        return Set(ids.compactMap { $0 })
    }

    package func text(_ catalog: Catalog) -> String { map { $0.text(catalog) }.joined(separator: ", ") }
}

extension CatalogOperation {
    /// Returns the operation with its owner in the stored form, in which `admin` is nil. PostgreSQL's clients know
    /// `admin` as `dataprism`, unless a role has that name.
    func withStoredOwner(_ access: Access?) -> CatalogOperation {
        func stored(_ owner: String?) -> String? {
            owner == Access.admin || owner == "dataprism" && access?[role: "dataprism"] == nil ? nil : owner
        }
        switch self {
        case .own(let id, let owner): return .own(id, owner: stored(owner))
        case .connection(let name, var connection?):
            connection.owner = stored(connection.owner)
            return .connection(name, connection)
        case .setSchema(var namespace):
            namespace.owner = stored(namespace.owner)
            return .setSchema(namespace)
        default: return self
        }
    }
}
