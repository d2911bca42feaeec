package import Dataflow

/// Finds out whether a view's new version does the same as the old one, over new versions of its tables. Then it can
/// take the old one's state where the log no longer has the records.
package struct ViewTwins {
    private let catalog: Catalog
    private let nodes: [OperatorID: GraphNode]
    /// See ``Inheritance/operators``.
    private(set) var operators: [Int: Int] = [:]
    /// For the former version of each table that was met, the new one.
    private(set) var tables: [RelationID: RelationID] = [:]
    /// For each column of a new node, the one of its twin that has the same values.
    private var known: [OperatorID: [Int?]] = [:]

    /// nil unless the two operators do the same. `added` are those that the catalog lacks.
    package init?(_ new: OperatorID, _ former: OperatorID, added: [GraphNode], _ catalog: Catalog) {
        self.catalog = catalog
        nodes = Dictionary((catalog.nodes + added).map { ($0.id, $0) }) { $1 }
        guard match(new, former) != nil else { return nil }
    }

    /// nil if the versions differ.
    package static func inheritance(of new: Deployment, from old: Relation, _ catalog: Catalog) -> Inheritance? {
        guard old.isQueryable, let own: OperatorID = new.relation.node, let former: OperatorID = old.node,
            let twins = ViewTwins(own, former, added: new.graph.nodes, catalog)
        else { return nil }
        var heir: Inheritance = Inheritance(from: old.id, sequence: old.sequence)
        heir.operators = twins.operators
        return old.sequence == 0 ? old.inheritance.map(heir.following) : heir
    }

    private mutating func match(_ id: OperatorID, _ formerID: OperatorID) -> [Int?]? {
        guard let new: GraphNode = nodes[id], let old: GraphNode = nodes[formerID] else { return nil }
        if id == formerID { return Array(new.types.indices) }
        if let table: TableSchema = catalog[new.owner]?.schema {
            tables[old.owner] = new.owner
            return columns(of: table, after: old.owner)
        }
        if let found: [Int?] = known[id] { return operators[id.rawValue] == formerID.rawValue ? found : nil }
        guard new.inputs.count == old.inputs.count else { return nil }
        var inputs: [[Int?]] = []
        for (own, former) in zip(new.inputs, old.inputs) {
            guard let columns: [Int?] = match(own, former) else { return nil }
            inputs.append(columns)
        }
        var result: [Int?] = Array(new.types.indices)
        switch new.kind {
        case .filter, .project:
            let moved: OperatorKind = new.kind.mapping { $0.mappingColumns { inputs[0][$0] ?? -1 } }
            guard moved == old.kind else { return nil }
            if case .filter = new.kind { result = inputs[0] }
        default:
            guard inputs.allSatisfy({ $0 == Array($0.indices) }), new.types == old.types,
                new.kind.mappingRelations({ _ in [] }, view: "") == old.kind.mappingRelations({ _ in [] }, view: "")
            else { return nil }
        }
        (known[id], operators[id.rawValue]) = (result, formerID.rawValue)
        return result
    }

    /// For each column of a table's new version, the one of the former that has the same values.
    func columns(of table: TableSchema, after former: RelationID) -> [Int?]? {
        guard let lineage: Lineage = table.lineage, lineage.predecessor == former,
            let was: TableSchema = catalog[former]?.schema, table.amendments == was.amendments,
            table.primaryKey.map({ lineage.origins[$0] }) == was.primaryKey,
            catalog[table.id]?.inheritance?.keepsTimes == true,
            table.primaryKey.isEmpty || catalog[table.id]?.inheritance?.rows != nil
        else { return nil }
        return lineage.origins.enumerated().map { lineage.converted.contains($0) ? nil : $1 }
            + table.sourceColumns.dropFirst(table.columns.count).map { own in
                was.sourceColumns.lastIndex { $0.name == own.name }
            }
    }
}

extension OperatorKind {
    /// With other tables in its expiries. If it is a view, it gets that id.
    func mappingRelations(_ tables: ([RelationID]) -> [RelationID], view id: RelationID) -> OperatorKind {
        func map(_ expiry: inout Expiry?) {
            if let sources: [RelationID] = expiry?.sources { expiry?.sources = tables(sources) }
        }
        switch self {
        case .view(let view): return .view(OperatorKind.View(id: id, key: view.key))
        case .aggregate(var own):
            map(&own.expiry)
            map(&own.resultExpiry)
            return .aggregate(own)
        case .join(var own):
            map(&own.leftExpiry)
            map(&own.rightExpiry)
            return .join(own)
        case .topN(var own):
            map(&own.expiry)
            return .topN(own)
        case .session(var own):
            map(&own.expiry)
            return .session(own)
        case .over(var own):
            map(&own.expiry)
            map(&own.rowExpiry)
            return .over(own)
        default: return self
        }
    }
}
