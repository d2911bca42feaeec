package import Cluster
internal import Actors
internal import Dataflow

// Protects a cluster whose nodes run different builds of Dataprism, as during an upgrade. These checks find records
// that this build cannot run, and members whose builds are too old for a change.
//
// A wire version numbers the formats that a build can read. Each node announces its highest wire version when it joins,
// and each change of the catalog states the version that it needs.

extension ControlState {
    /// Whether this build understands the record in full.
    package func understands(_ entry: ControlEntry) -> Bool {
        guard case .record(let record) = entry else { return false }
        guard case .change(let change) = record else { return true }
        return unknown(change) == nil
    }

    func unknown(_ change: ControlRecord.Change) -> String? {
        let deployments: [Deployment] = change.operations.deployments
        return unknown(deployments.map(\.relation), deployments.flatMap(\.graph.nodes))
    }

    /// Describes a function, connector or option of these relations and operators that this build does not know.
    /// Returns nil if the build can run them all.
    func unknown(_ relations: [Relation], _ nodes: [GraphNode]) -> String? {
        for node in nodes {
            if let key = node.missingFunction { return "function \(key) of \"\(node.owner.label)\" is not known" }
            guard case .sink(let sink) = node.kind else { continue }
            if let reason = connectors.unknown(sink: sink.id.label, connector: sink.connector, options: sink.options) {
                return reason
            }
        }
        for relation in relations {
            guard let schema: TableSchema = relation.schema else { continue }
            let values: [Expression] = schema.columns.compactMap(\.defaultValue) + schema.computedValues
            if let key = values.lazy.compactMap(\.missingFunction).first {
                return "function \(key) of \"\(schema.name)\" is not known"
            }
            do throws(OptionError) {
                _ = try connectors.plan(of: schema)
            } catch {
                return error.description
            }
        }
        return nil
    }
}

extension ControlState {
    /// Refuses the join of a node whose build cannot read the existing relations, and a move of work while a member's
    /// build cannot carry it out. Returns nil for any other record.
    func tooOld(_ record: ClusterRecord) -> Verdict? {
        if case .plan = record, let old: NodeID = member(below: WireVersions.moves) {
            return .rejected("the build of \(old) cannot move vnodes")
        }
        guard case .join(let join) = record, join.description.wire.highest < wire else { return nil }
        return .rejected("the build of node \(join.name) cannot read all relations; start a newer one there")
    }

    /// Returns a member whose build would skip a change of this wire version. Such a change is refused while there is
    /// one.
    package func member(below version: Int) -> NodeID? {
        cluster.registrations.first { $0.description.wire.highest < version }?.node
    }
}

extension TableSchema {
    /// The expressions of the table's generated columns, and those that convert the records of its former versions.
    fileprivate var computedValues: [Expression] {
        columns.compactMap(\.generated) + (lineage?.schemaVersions.flatMap(\.values) ?? [])
    }

    /// Whether ``computedValues`` call a function that came with ``WireVersions/safeDefaults``. A node of an earlier
    /// version does not look for unknown functions there, so only the version of the change keeps it from accepting the
    /// table.
    var computesWithNewFunctions: Bool {
        func callsNewFunction(_ value: Expression) -> Bool {
            if case .call(let key, _, _) = value {
                let isQuantifiedTest: Bool = key.hasPrefix(NetworkFunctions.prefix) && key.functionName.contains(" ")
                let prefixes: [String] = [ZonedFunctions.dayFirstPrefix, Expression.listKey, RecordFunctions.unify]
                if isQuantifiedTest || prefixes.contains(where: key.hasPrefix) { return true }
            }
            return value.children.contains(where: callsNewFunction)
        }
        return computedValues.contains(where: callsNewFunction)
    }
}
