internal import Coordination
internal import Dataflow
internal import SQL

/// The definitions of a session's temporary tables and views. They are not in the cluster's catalog, so this type adds
/// them to the catalog that the session's statements see, and keeps their changes apart from the cluster's.
struct TemporaryRelations: Sendable {
    @Indirect private var own: Catalog { didSet { isEmpty = own.state.relations.isEmpty } }
    /// Whether there are no temporary relations. It is stored because each prepared query asks.
    private(set) var isEmpty: Bool = true
    /// The relations that the temporary views read, as they were when the views were created.
    private var inputs: [RelationID: Relation] = [:]

    private static let countMax: Int = 1_000
    /// Most sessions have no temporary relations, and share this.
    private static let empty: Indirect<Catalog> = Indirect(wrappedValue: Catalog())

    init() { _own = Self.empty }

    var all: [Relation] { own.ordered }

    func has(_ id: RelationID) -> Bool { own[id] != nil }

    /// The catalog with these relations and their schema.
    func added(to given: Catalog) -> Catalog {
        guard given.namespaces[Temporary.schema] == nil else { return given }
        var catalog: Catalog = given
        catalog.apply(.setSchema(Namespace(name: Temporary.schema, number: -1, owner: Access.everybody)))
        // When an input is replaced by a new version, the cluster does not rebuild temporary views, which it does not
        // know. So such a view finds the new version by the input's name, provided that the columns are the same.
        func present(_ id: RelationID) -> RelationID {
            guard !has(id), given.entry(id) == nil, let old: Relation = inputs[id],
                let new: Relation = own[named: old.name] ?? given[named: old.name],
                new.columns.elementsEqual(old.columns, by: { $0.name == $1.name && $0.type == $1.type })
            else { return id }
            return new.id
        }
        for var relation in all {
            relation.dependencies = relation.dependencies.map(present)
            relation.bindings = relation.bindings?.mapValues(present)
            if var table: TableSchema = relation.schema, !relation.dependencies.isEmpty {
                table.columns = table.columns.map(given.withPresentLabels)
                relation.set(schema: table)
                relation.columns = table.columns
            }
            catalog.state.restore(relations: [relation])
        }
        return catalog
    }

    func removed(from given: Catalog) -> Catalog {
        guard given.namespaces[Temporary.schema] != nil else { return given }
        var catalog: Catalog = given
        catalog.remove(own.ids)
        catalog.apply(.dropSchema(Temporary.schema))
        return catalog
    }

    /// Divides operations into those on temporary relations and those for the cluster's catalog.
    func split(_ operations: [CatalogOperation]) -> (own: [CatalogOperation], others: [CatalogOperation]) {
        var (mine, others): ([CatalogOperation], [CatalogOperation]) = ([], [])
        for operation in operations {
            switch operation {
            case .create(let new) where new.relation.isTemporary: mine.append(operation)
            case .drop(let ids) where ids.contains(where: has):
                mine.append(.drop(ids.filter(has)))
                if !ids.allSatisfy(has) { others.append(.drop(ids.filter { !has($0) })) }
            case .bind(let id, _, _), .index(let id, _, _), .comment(let id, _, _), .addConstraint(let id, _),
                .dropConstraint(let id, _), .own(let id, _), .setDeadLetters(let id, _):
                if has(id) { mine.append(operation) } else { others.append(operation) }
            default: others.append(operation)
            }
        }
        return (mine, others)
    }

    /// Refuses an operation that is not possible for temporary relations, or that would make a lasting object depend on
    /// one.
    func check(_ operation: CatalogOperation) throws(SessionError) {
        switch operation {
        case .create(let new) where new.relation.isTemporary:
            guard own.state.relations.count < Self.countMax else {
                throw SessionError(
                    .statement, .programLimitExceeded, "the session has \(Self.countMax) temporary relations already",
                    hint: "Drop some, or DISCARD TEMP.")
            }
            if ![.table, .view].contains(DefinitionKind(new.relation.kind)) {
                throw Self.refusal("only tables and plain views can be temporary")
            }
        case .create(let new) where new.relation.dependencies.contains(where: has):
            throw Self.refusal("\"\(new.relation.name)\" must not use temporary tables or views")
        case .move(let id, let schema, _, _) where has(id) || schema == Temporary.schema:
            throw Self.refusal("cannot move objects into or out of temporary schemas")
        case .setSchema(let namespace) where namespace.number < 0:
            throw Self.refusal("cannot change the temporary schema")
        case .dropSchema(Temporary.schema): throw Self.refusal("cannot drop the temporary schema")
        default: break
        }
    }

    static func refusal(_ message: String) -> SessionError { SessionError(.statement, .featureNotSupported, message) }

    mutating func apply(_ operation: CatalogOperation, _ catalog: Catalog) {
        guard case .create(var new) = operation else {
            own.apply(operation)
            inputs = inputs.filter { [own] in !own.readers(of: $0.key).isEmpty }
            return
        }
        new.relation.sequence = .max
        own.state.restore(relations: [new.relation])
        for id in new.relation.dependencies { inputs[id] = own[id] ?? catalog[id] }
    }

    /// Drops the tables that end with their transaction, and the views over them.
    mutating func commit() {
        let ended: Set<RelationID> = Set(all.filter { $0.onCommit == .drop }.map(\.id))
        if !ended.isEmpty { apply(.drop(Array(own.state.dependents(of: ended))), own) }
    }
}

extension Catalog {
    /// Temporary relations are found first, unless the search path says otherwise.
    package func withTemporarySchema(_ path: [String]) -> [String] {
        namespaces[Temporary.schema] == nil || path.contains(Temporary.schema) ? path : [Temporary.schema] + path
    }
}
