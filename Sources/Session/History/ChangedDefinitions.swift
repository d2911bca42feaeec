internal import Coordination
internal import Dataflow
internal import SQL

/// Dataprism keeps a history of its definitions, so that users can see with `SHOW CHANGES` who has changed which SQL.
/// For one change of the catalog, this type finds the relations, schemas, connections and row policies whose
/// definitions differ afterwards.
///
/// It prints each object that the change touches as SQL, before and after, and compares the texts. So single
/// statements, deployments of a whole pipeline and the node's own work all get the same kind of history, and a new
/// version with the same SQL gets no entry.
struct ChangedDefinitions {
    private let operations: [CatalogOperation]
    private let before: Catalog
    private let after: Catalog
    private let access: Access

    /// - Parameter access: the roles and policies before the change.
    init(_ operations: [CatalogOperation], _ before: Catalog, _ access: Access) {
        self.operations = operations
        self.before = before
        self.access = access
        after = before.applying(operations)
    }

    /// - Parameter steps: what the same change does to rights.
    func all(with steps: [AccessOperation]) -> [DefinitionChange] {
        let pairs: [Pair] = relationPairs
        let relations: [DefinitionChange] = pairs.map { pair in
            DefinitionChange(
                .relation, before: pair.old.map { state(of: $0, before) }, after: pair.new.map { state(of: $0, after) })
        }
        return (schemas + connections + relations + policies(steps, pairs)).filter { $0.before != $0.after }
    }

    // MARK: Relations

    /// The versions of one relation that serve before and after the change.
    private typealias Pair = (old: Relation?, new: Relation?)

    private var relationPairs: [Pair] {
        var seen: Set<RelationID> = []
        let touched: [RelationID] = operations.flatMap(relations(touchedBy:)).filter { seen.insert($0).inserted }
        let olds: [Relation] = touched.compactMap { before.entry($0) }
        var unpaired: [RelationID: Relation] = Dictionary(uniqueKeysWithValues: olds.map { ($0.id, $0) })
        var predecessors: [RelationID: RelationID] = [:]
        for (old, new) in operations.handovers { predecessors[new] = old }
        for new in operations.deployments where new.succeeds != nil { predecessors[new.relation.id] = new.succeeds }
        // A sink has no versions. The change drops it, and creates one that goes on with its target.
        var sinks: [Int64?: RelationID] = [:]
        for old in olds where old.kind == .sink { sinks[old.history?.id ?? old.sequence] = old.id }
        var pairs: [Pair] = []
        for new in touched.compactMap({ after.entry($0) }) {
            var id: RelationID? = new.id
            while let own: RelationID = id, unpaired[own] == nil { id = predecessors.removeValue(forKey: own) }
            if id == nil, new.kind == .sink {
                let namesake: Relation? = before[named: new.name].flatMap { $0.owner == new.owner ? $0 : nil }
                id = (sinks[new.history?.id] ?? namesake?.id).flatMap { after.entry($0) == nil ? $0 : nil }
            }
            pairs.append((id.flatMap { unpaired.removeValue(forKey: $0) }, new))
        }
        return olds.filter { unpaired[$0.id] != nil }.map { ($0, nil) } + pairs
    }

    private func relations(touchedBy operation: CatalogOperation) -> [RelationID] {
        switch operation {
        case .create(let new): [new.relation.id] + [new.succeeds].compactMap { $0 }
        // Other tables lose their foreign keys with the target.
        case .drop(let ids): ids + ids.flatMap { before.relations(with: .refers($0)).map(\.id) }
        case .alter(let id, _): [id]
        case .bind(let id, _, _), .move(let id, _, _, _), .own(let id, _), .setInactive(let id, _),
            .comment(let id, _, _),
            .index(let id, _, _), .addConstraint(let id, _), .dropConstraint(let id, _), .setOptions(let id, _, _),
            .setDeadLetters(let id, _), .limit(let id, _), .promise(let id, _):
            [id]
        case .order, .dismiss, .review, .setSchema, .dropSchema, .connection, .job, .deleteTopics, .topicsDeleted,
            .commit, .committed:
            []
        }
    }

    private func state(of relation: Relation, _ catalog: Catalog) -> DefinitionChange.State {
        DefinitionChange.State(
            name: relation.name, kind: relation.kind.word, sql: SQLText.definition(of: relation, in: catalog),
            owner: relation.owner, access)
    }

    // MARK: Schemas and connections

    private var schemas: [DefinitionChange] {
        var numbers: Set<Int> = []
        for case .setSchema(let namespace) in operations { numbers.insert(namespace.number) }
        for case .dropSchema(let name) in operations {
            numbers.formUnion(before.namespaces[name].map { [$0.number] } ?? [])
        }
        func state(_ number: Int, _ catalog: Catalog) -> DefinitionChange.State? {
            guard let own: Namespace = catalog.namespaces.values.first(where: { $0.number == number }),
                !catalog.isForInactiveVersions(schema: own.name)
            else { return nil }
            let name: String = SQLText.typed(own.name)
            let comment: String = own.comment.map { "\nCOMMENT ON SCHEMA \(name) IS \(SQLText.literal($0));" } ?? ""
            return DefinitionChange.State(
                name: own.name, kind: "schema", sql: "CREATE SCHEMA \(name);\(comment)", owner: own.owner, access)
        }
        return numbers.sorted().map { DefinitionChange(.schema, before: state($0, before), after: state($0, after)) }
    }

    private var connections: [DefinitionChange] {
        var numbers: Set<Int> = []
        for case .connection(let name, let new) in operations {
            numbers.formUnion([new?.number, before.connections[name]?.number].compactMap { $0 })
        }
        func state(_ number: Int, _ catalog: Catalog) -> DefinitionChange.State? {
            catalog.connections.values.first { $0.number == number }.map {
                DefinitionChange.State(
                    name: $0.name, kind: "connection", sql: $0.statement() + ";", owner: $0.owner, access)
            }
        }
        return numbers.sorted().map {
            DefinitionChange(.connection, before: state($0, before), after: state($0, after))
        }
    }

    // MARK: Policies

    private func policies(_ steps: [AccessOperation], _ pairs: [Pair]) -> [DefinitionChange] {
        let ids: Set<RelationID> = Set(steps.compactMap(\.securedRelation))
        guard !ids.isEmpty else { return [] }
        var changed: Access = access
        changed.follow(operations, before.state)
        // The control log refuses such a change with the same error.
        do throws(AccessError) { try changed.apply(steps, after.state, time: 0) } catch { return [] }
        return ids.sorted().compactMap { after.entry($0) }.map { new in
            let old: Relation? = pairs.first { $0.new?.id == new.id }?.old ?? before.entry(new.id)
            return DefinitionChange(
                .policies, before: state(of: old.flatMap { access.rowSecurity?[$0.id.rawValue] }, on: new),
                after: state(of: changed.rowSecurity?[new.id.rawValue], on: new))
        }
    }

    private func state(of security: RowSecurity?, on relation: Relation) -> DefinitionChange.State {
        let sql: String = SQLText.definition(
            ofPolicies: security?.policies ?? [], areEnabled: security?.isEnabled == true, on: relation)
        return DefinitionChange.State(name: relation.name, kind: "policies", sql: sql, owner: relation.owner, access)
    }
}

extension AccessOperation {
    /// The relation whose policies this operation changes, or nil if it changes no policy.
    var securedRelation: RelationID? {
        switch self {
        case .policy(let id, _, _), .rowSecurity(let id, _): id
        default: nil
        }
    }
}
