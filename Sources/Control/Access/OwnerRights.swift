package import Actors
package import Dataflow

// A sink keeps exporting a table long after the user who created it has disconnected. If that user's SELECT right is
// revoked, the export must stop. So sinks, sources, views and recorded functions (calls of outside services) run with
// the present rights of their owners, and this file checks these rights.
//
// A sink or source whose owner lacks a right is paused. A relation that cannot be paused, such as a table that shares
// its source with other tables, is *closed* instead: only administrators may read it.

/// Whether a sink may write, by the rights that its owner has now.
package enum SinkAuthorization: Hashable, Sendable {
    case allowed
    /// The sink's owner lacks a right. The text says which one.
    case refused(String)
    /// The sink's operators were planned under other row policies than those that hold for its owner now.
    case outdated
}

/// Sinks, sources and recorded functions work while no client is there, so they go by the rights of their owners.
extension Policy {
    /// The rights of a relation's owner. nil if the owner may do everything.
    package func rights(ofOwnerOf relation: Relation) -> Rights? {
        guard let owner: String = (catalog[catalog.serving(for: relation.id)] ?? relation).owner else { return nil }
        let rights = Rights(self, user: owner, roles: [owner])
        return rights.mayDoAll ? nil : rights
    }

    package func authorization(ofSink sink: Relation) -> SinkAuthorization {
        guard case .sink(let target)? = catalog.node(sink.node)?.kind, let input: Relation = catalog.input(ofSink: sink)
        else { return .allowed }
        let planned: String? = target.options[Restriction.sinkOption]
        guard let rights: Rights = rights(ofOwnerOf: sink) else { return planned == nil ? .allowed : .outdated }
        let reading: Demand = target.deadLetters == nil ? .readSome(input.id, column: nil) : .readDeadLetters(input.id)
        if let lack: String = rights.refusal(of: reading) ?? lackOfUsage(by: sink) ?? closedRelations[sink.id] {
            return .refused(lack)
        }
        guard target.deadLetters == nil else { return .allowed }
        let present: String? = Restriction.digest(ofInputsOf: sink, catalog) { rights.restriction(on: $0, in: catalog) }
        return present == planned ? .allowed : .outdated
    }

    /// Why the owner of a source, a sink or a recorded function may not use the connection, the files, the secrets or
    /// the addresses that it names. nil if the owner may use them all.
    package func lackOfUsage(by relation: Relation) -> String? {
        guard let rights: Rights = rights(ofOwnerOf: relation) else { return nil }
        for demand in usage(of: relation) {
            if let lack: String = rights.refusal(of: demand) { return lack }
            // A connection lends the rights of its own owner to those who may use it.
            guard case .useConnection(let name) = demand, let connection: Connection = catalog.connections[name],
                let owner: String = connection.owner
            else { continue }
            let lender = Rights(self, user: owner, roles: [owner])
            for lent in connectors.demands(of: connection.connector, connection.options) {
                if let lack: String = lender.refusal(of: lent) { return "\(lack), which connection \(name) needs" }
            }
        }
        return nil
    }

    private func usage(of relation: Relation) -> [Demand] {
        if let function: RecordedFunction = relation.recorded {
            return function.options[Connection.option].map { [.useConnection($0)] } ?? []
        }
        if let table: TableSchema = relation.schema { return connectors.demands(of: table.connector, table.options) }
        guard case .sink(let target)? = catalog.node(relation.node)?.kind else { return [] }
        return connectors.demands(of: target.connector, target.options)
    }

    /// Why a source must pause. One source may feed the tables of several owners, and goes on while one of them may use
    /// it.
    package func lackOfUsage(bySourceOf tables: [RelationID]) -> String? {
        let lacks: [String] = tables.compactMap { catalog[$0].flatMap(lackOfUsage) }
        return lacks.count == tables.count ? lacks.first : nil
    }

    /// Returns the right that an owner lacks, if this relation is one of the ``closedRelations`` or reads one. A view
    /// of an administrator may read a closed relation, as it may read anything.
    func lackOfOwner(below id: RelationID, _ catalog: CatalogState) -> String? {
        let closed: [RelationID: String] = closedRelations
        guard !closed.isEmpty else { return nil }
        var open: [RelationID] = [id]
        var seen: Set<RelationID> = []
        while let next: RelationID = open.popLast() {
            if let lack: String = closed[next] { return lack }
            guard let view: Relation = catalog[next], rights(ofOwnerOf: view) != nil, seen.insert(next).inserted else {
                continue
            }
            open += view.dependencies
        }
        return nil
    }

    /// The views that join a table `FOR SYSTEM_TIME AS OF`, although their owners may not read its former rows.
    func findClosedViews() -> [RelationID: String] {
        var closed: [RelationID: String] = [:]
        for first in catalog.nodes {
            guard case .records(let table) = first.kind else { continue }
            // Equal operators are shared, so one of them may feed several views.
            let joining: Set<RelationID> = views(behind: first.id)
            var open: [RelationID] = catalog.readers(of: table)
            var seen: Set<RelationID> = []
            while let id: RelationID = open.popLast() {
                guard let view: Relation = catalog[id], seen.insert(id).inserted else { continue }
                // A plain view lends its owner's right. A function has only that of its caller.
                let lack: String? = rights(ofOwnerOf: view)?.refusal(of: .history(table))
                guard lack != nil || view.function != nil else { continue }
                if joining.contains(id) { closed[id] = lack }
                if view.isInlined { open += catalog.readers(of: id) }
            }
        }
        return closed
    }

    /// The materialized views and sinks that read an operator without another view between.
    private func views(behind first: OperatorID) -> Set<RelationID> {
        var reached: Set<OperatorID> = [first]
        var found: Set<RelationID> = []
        for node in catalog.nodes(from: [first]) where node.inputs.contains(where: reached.contains) {
            switch node.kind {
            case .view(let view): found.insert(view.id)
            case .sink(let sink): found.insert(sink.id)
            default: reached.insert(node.id)
            }
        }
        return found
    }

    /// Finds the tables that still get rows although their owners may no longer use the external system, each with the
    /// reason. No task can pause for these tables: they are external tables, or share their source with a table whose
    /// owner has the right.
    func findClosedTables() -> [RelationID: String] {
        let tables: [Relation] = catalog.relations(with: .connector)
        let lacking: [(table: Relation, lack: String)] = tables.compactMap { table in
            lackOfUsage(by: table).map { (table, $0) }
        }
        guard !lacking.isEmpty else { return [:] }
        func source(of table: Relation) -> String? {
            guard let schema: TableSchema = table.schema.map(catalog.connected) else { return nil }
            return connectors.kind(named: schema.connector)?.group(of: schema).map { "\(schema.connector) \($0)" }
        }
        let running: Set<String> = Set(tables.filter { lackOfUsage(by: $0) == nil }.compactMap(source))
        var closed: [RelationID: String] = [:]
        for (table, lack) in lacking {
            let isExternal: Bool = table.schema?.options["storage"] == "virtual"
            if isExternal || source(of: table).map(running.contains) == true { closed[table.id] = lack }
        }
        return closed
    }
}

extension ConnectorRegistry {
    /// Returns the rights to files, secrets and addresses that a connector with these options needs. All such checks go
    /// through this function. Demand these rights before the node touches any of the three.
    package func demands(of connector: String, _ options: [String: String]) -> [Demand] {
        guard let description: ConnectorDescription = descriptions.first(where: { $0.name == connector }) else {
            return [.right(.admin)]
        }
        // The address may be that of the Kafka cluster that holds Dataprism's log, with its system topics.
        if description.connects, options.values.contains(where: { $0.contains(SystemTopic.prefix) }) {
            return [.right(.admin)]
        }
        return description.uses(options).map { use in
            switch use {
            case .files: .right(.files)
            case .secret(let place): .secret(place)
            case .address: .right(.addresses)
            case .connection(let name): .useConnection(name)
            }
        }
    }
}
