internal import Actors
internal import Coordination
internal import Dataflow
internal import SQL

/// What each kind of statement needs. The binder has asked for the relations that it reads or inserts into.
extension Caller {
    /// Refuses a statement that is not allowed. Returns it with the owners of what it creates, and what it has needed.
    func permit(
        _ bound: BoundStatement, _ rights: Rights, _ catalog: Catalog, replacesRows: Bool
    ) async throws(SessionError) -> (BoundStatement, [Demand]) {
        var (bound, demands, action): (BoundStatement, [Demand], String) = (bound, [], "statement")
        switch bound {
        case .query, .analyze, .explain, .show, .nothing: break
        case .write(var plan):
            demands = plan.targets.flatMap { Self.write(plan, to: $0, replacesRows) }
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
            for place in operations.indices { demands += try await change(&operations[place], rights, catalog) }
            (bound, action) = (.change(operations, tag: tag), operations.text(catalog))
        case .action(let own):
            let own: Action? = own as? Action
            (demands, action) = (own?.needs ?? [.right(.admin)], own?.text(catalog) ?? action)
        }
        try await require(demands, rights, in: catalog, for: action)
        return (bound, demands)
    }

    private static func write(_ plan: WritePlan, to target: WriteTarget, _ replacesRows: Bool) -> [Demand] {
        var rights: [Right]
        switch plan.verb {
        case .create: return []
        case .update: rights = [.update]
        case .delete, .truncate: rights = [.delete]
        case .insert, .copy: rights = [.insert]
        }
        // Its records may do something else to the other tables of the topic.
        if target.tables.count > 1 { return [.write(topic: target.schema.topic, deletes: rights != [.insert])] }
        if case .update = plan.conflict { rights.append(.update) }
        if rights == [.insert], replacesRows, plan.conflict == nil, !target.schema.primaryKey.isEmpty {
            rights.append(.update)
        }
        return rights.map { .change(target.schema.id, $0) }
    }

    private func change(
        _ operation: inout CatalogOperation, _ rights: Rights, _ catalog: Catalog
    ) async throws(SessionError) -> [Demand] {
        switch operation {
        case .create(var deployment):
            // A sink that takes another's place has that one's target and owner.
            guard let former: Relation = catalog[named: deployment.relation.name] else {
                defer { operation = .create(deployment) }
                return try await create(&deployment, rights, catalog)
            }
            deployment.relation.owner = former.owner
            operation = .create(deployment)
            return [.own(former.id)] + reach(of: deployment) + Self.sway(of: deployment, catalog)
        case .drop(let ids): return Self.drop(ids, catalog)
        case .dismiss(let id, _), .index(let id, _, _): return [.own(id)]
        case .order(let id, _): return [.steer(id)]
        case .standBy(let id, _), .setOptions(let id, _, _): return [.own(id)]
        case .release: return []
        case .deleteTopics, .topicsDeleted: return [.right(.admin)]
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

    /// As in PostgreSQL, CASCADE also takes what others have built on a relation.
    private static func drop(_ ids: [RelationID], _ catalog: Catalog) -> [Demand] {
        let all: Set<RelationID> = Set(ids)
        return ids.filter { all.isDisjoint(with: catalog[$0]?.dependencies ?? []) }.map(Demand.own)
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
        let others: [Demand] = catalog.ordered.filter { $0.schema?.topic == topic }.map { .own($0.id) }
        demands += others
        do throws(CoordinationError) {
            guard others.isEmpty, rights.allows(create, in: catalog), try await coordinator.hasTopic(topic) else {
                return demands
            }
        } catch {
            throw SessionError(error)
        }
        // The same transaction may drop its tables.
        let last: Relation? = rights.policy.catalog.ordered.last { $0.schema?.topic == topic }
        let owner: String = (last == nil ? rights.policy.access.formerOwners[topic] : last?.owner) ?? Access.admin
        guard !rights.roles.contains(owner) || owner == Access.admin else { return demands }
        throw await refused(
            SessionError(
                .statement, .insufficientPrivilege,
                "permission denied: topic \"\(topic)\" exists, and its records belong to somebody else",
                hint: "Give the table another one with topic = '…'."), rights, "create \(deployment.relation.name)")
    }

    /// An expectation that excludes or holds changes what others read. A target that the catalog lacks comes with the same release.
    private static func sway(of deployment: Deployment, _ catalog: Catalog) -> [Demand] {
        guard let own: Expectation = deployment.relation.expectation, own.action != .count else { return [] }
        return own.targets.filter { catalog[$0] != nil }.map(Demand.own)
    }

    /// What a table's or a sink's connector uses outside of Dataprism.
    private func reach(of deployment: Deployment) -> [Demand] {
        var demands: [Demand] = []
        if let schema: TableSchema = deployment.relation.schema,
            coordinator.connectors.descriptions.first(where: { $0.name == schema.connector })?.source?.isPushed != true
                || schema.options[Connection.option] != nil
        {
            demands += reach(schema.connector, schema.options)
        }
        for node in deployment.graph.nodes {
            if case .sink(let sink) = node.kind { demands += reach(sink.connector, sink.options) }
        }
        return demands
    }

    /// What a connector with these options uses.
    func reach(_ connector: String, _ given: [String: String]) -> [Demand] {
        let description: ConnectorDescription? = coordinator.connectors.descriptions.first { $0.name == connector }
        var known: [ConnectorOption] = (description?.source?.allOptions ?? []) + (description?.sink?.options ?? [])
        // The owner of a connection has needed the rights to its address and its secrets.
        let connection: String? = given[Connection.option]
        if connection != nil {
            known.removeAll { own in description?.connection.contains { $0.name == own.name } == true }
        }
        let secrets: [Demand] = known.compactMap { option in
            guard case .secret = option.type else { return nil }
            return option.key.flatMap { given[$0] }.map(Demand.secret)
        }
        switch connector {
        case "generator", "blackhole": return secrets
        case "file": return [.right(.files)] + secrets
        // So a new connector is never open by accident.
        default:
            // The address may be that of the Kafka which has the log.
            if given.values.contains(where: { $0.contains(Coordinator.reservedPrefix) }) { return [.right(.admin)] }
            guard let connection else { return [.right(.addresses)] + secrets }
            // An address of its own, such as a registry's, is not the connection's.
            let hasAddress: Bool = known.contains { given[$0.key ?? ""]?.contains("://") == true }
            return [.useConnection(connection)] + (hasAddress ? [.right(.addresses)] : []) + secrets
        }
    }
}

extension [CatalogOperation] {
    func text(_ catalog: Catalog) -> String { map { $0.text(catalog) }.joined(separator: ", ") }
}

extension CatalogOperation {
    /// `admin` is stored as no owner. PostgreSQL's clients know it as `dataprism`, unless a role has that name.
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
