package import Dataflow

/// When a user replaces a view or a sink, most of its dataflow operators often stay the same. These can take over the
/// state of the former version, instead of computing it again from the logged records. This type finds them: it walks
/// the new operator graph from the tables on, and pairs each operator with the former ones that give the same rows,
/// even if columns were added or moved.
///
/// A former operator that also keeps the same state is the new operator's *equivalent*, and the new operator is its
/// *successor*. ``OperatorKind/match(_:over:)`` has the rule for each kind of operator.
package struct OperatorEquivalence {
    /// How the rows of a new operator relate to those of a former one.
    private struct Similarity {
        var columns: ColumnMatch
        /// Whether the two have the same operators before them, apart from the places of a table's columns.
        var isSamePlan: Bool
        /// Whether an operator on the way would now show its row errors with other columns, where that matters.
        var changesErrors: Bool = false
    }

    private let catalog: Catalog
    /// The new operators with all that feed them, in order, and the same for the former ones.
    private let new: [GraphNode]
    private let former: [OperatorID: GraphNode]
    private let formerReaders: [OperatorID: [GraphNode]]
    /// Whether it must be proved that both versions of a table accept the same records.
    private let needsProof: Bool
    /// Whether one of the tables has lost records, so that a replay could not give the former state again.
    private let lacksRecords: Bool
    /// For the former version of each table that has another one, that other version.
    private(set) var tables: [RelationID: RelationID] = [:]
    /// The similarity of each pair of operators, by the new operator and then by the previous one.
    private var similarities: [OperatorID: [OperatorID: Similarity]] = [:]
    /// The equivalent of each new operator that has one and keeps state.
    private(set) var equivalents: [OperatorID: GraphNode] = [:]
    /// Whether a sink takes the former view's dead letters. It computes them itself, and must get the same as the view shows.
    private let hasSinkOfErrors: Bool
    /// The new operators whose rows may be taken back.
    private var retracting: Set<OperatorID> = []

    /// - Parameters:
    ///   - added: the operators that the catalog lacks.
    ///   - needsProof: if false, and if records were deleted, tables may count as the same without
    ///     ``Inheritance/sameColumns``.
    package init(
        of root: OperatorID, after formerRoot: OperatorID, added: [GraphNode], _ catalog: Catalog,
        needsProof: Bool = false
    ) {
        func feeders(of id: OperatorID) -> [GraphNode] {
            var wanted: Set<OperatorID> = [id]
            for node in added.reversed() where wanted.contains(node.id) { wanted.formUnion(node.inputs) }
            return catalog.state.nodes(upTo: wanted)
                + added.filter { wanted.contains($0.id) && catalog.state.node($0.id) == nil }
        }
        let old: [GraphNode] = feeders(of: formerRoot)
        self.catalog = catalog
        self.needsProof = needsProof
        lacksRecords = old.contains { $0.kind.isSource && catalog[$0.owner]?.cut != nil }
        hasSinkOfErrors = (old.last.map { catalog.state.readers(of: $0.owner) } ?? []).contains { reader in
            guard case .sink(let sink)? = catalog.state.node(catalog[reader]?.node)?.kind else { return false }
            return sink.deadLetters == .ofView
        }
        new = feeders(of: root)
        former = Dictionary(uniqueKeysWithValues: old.map { ($0.id, $0) })
        var readers: [OperatorID: [GraphNode]] = [:]
        for node in old { if let input: OperatorID = node.inputs.first { readers[input, default: []].append(node) } }
        formerReaders = readers
        matchTables(with: old)
        let leaves: [GraphNode] = old.filter(\.inputs.isEmpty)
        for node in new { match(node, leaves: leaves) }
    }

    /// Whether the two operators have the same plan, over versions of the same tables.
    package func isSamePlan(_ id: OperatorID, as formerID: OperatorID) -> Bool {
        similarities[id]?[formerID]?.isSamePlan == true
    }

    /// The new operator whose equivalent is this one.
    func successor(of formerID: OperatorID) -> OperatorID? { new.first { equivalents[$0.id]?.id == formerID }?.id }

    /// Returns the terms that these operators must meet to take the state of their equivalents.
    func terms(for successors: [GraphNode]) -> EquivalenceTerms {
        var terms = EquivalenceTerms()
        for successor in successors {
            guard let equivalent: GraphNode = equivalents[successor.id],
                let similarity: Similarity = similarities[successor.id]?[equivalent.id]
            else {
                continue
            }
            if successor.kind.isOutput, similarity.changesErrors { terms.needsNoRowErrors = true }
            guard !similarity.columns.isIdentity else { continue }
            terms.reshapings.append(
                EquivalenceTerms.Reshaping(
                    successor: successor.id, equivalent: equivalent, columns: similarity.columns.droppingLast(2).origins
                ))
        }
        return terms
    }

    // MARK: Tables

    private mutating func matchTables(with old: [GraphNode]) {
        let formerTables: [RelationID] = old.filter(\.kind.isSource).map(\.owner)
        for source in new where source.kind.isSource && former[source.id] == nil {
            for id in formerTables where columns(of: source.owner, after: id) != nil { tables[id] = source.owner }
        }
    }

    /// For each source column of a table, the column of another version that has the same values. nil if their rows may differ.
    func columns(of id: RelationID, after formerID: RelationID) -> [Int?]? {
        guard let table: Relation = catalog[id], let was: Relation = catalog[formerID],
            let schema: TableSchema = table.schema, let formerSchema: TableSchema = was.schema,
            schema.amendments == formerSchema.amendments
        else { return nil }
        if let successor: Inheritance = table.inheritance, successor.from == formerID,
            let same: [Int?] = successor.sameColumns
        {
            return same
        }
        // A rollback goes the other way.
        if needsProof, let successor: Inheritance = was.inheritance, successor.from == id,
            let same: [Int?] = successor.sameColumns
        {
            return schema.sourceColumns.indices.map(same.firstIndex)
        }
        // The former state is all that there is of deleted records, even if the new version might judge others differently.
        guard !needsProof, lacksRecords, let lineage: Lineage = schema.lineage, lineage.predecessor == formerID,
            schema.primaryKey.map({ lineage.origins[$0] }) == formerSchema.primaryKey,
            table.keepsAcceptedRecords, schema.primaryKey.isEmpty || table.inheritance?.rows != nil
        else { return nil }
        return lineage.origins.enumerated().map { lineage.converted.contains($0) ? nil : $1 }
            + schema.sourceColumns.dropFirst(schema.columns.count).map { own in
                formerSchema.sourceColumns.lastIndex { $0.name == own.name }
            }
    }

    /// Readers get a table's records from its source, and its rows from its last operator.
    private func similarities(ofTableNode node: GraphNode) -> [OperatorID: Similarity] {
        var found: [OperatorID: Similarity] = [:]
        for (formerID, id) in tables where id == node.owner {
            guard let origins: [Int?] = columns(of: id, after: formerID) else { continue }
            for old in catalog.state.nodes(ownedBy: [formerID])
            where old.kind.isSource && node.kind.isSource
                || old.id == catalog[formerID]?.node && node.id == catalog[id]?.node
            {
                found[old.id] = Similarity(
                    columns: ColumnMatch(origins, formerWidth: old.types.count), isSamePlan: true)
            }
        }
        return found
    }

    // MARK: Operators

    private mutating func match(_ node: GraphNode, leaves: [GraphNode]) {
        if mayRetract(node) { retracting.insert(node.id) }
        var found: [OperatorID: Similarity] = [:]
        if former[node.id] != nil {
            found[node.id] = Similarity(columns: ColumnMatch(identityOf: node.types.count), isSamePlan: true)
        } else if catalog[node.owner]?.schema != nil {
            found = similarities(ofTableNode: node)
        } else {
            let inputs: [OperatorID] = node.inputs.first.flatMap { similarities[$0]?.keys.sorted() } ?? []
            for old in node.inputs.isEmpty ? leaves : inputs.flatMap({ formerReaders[$0] ?? [] }) {
                guard let (similarity, isEquivalent) = compare(node, old), hasHistory(node, of: old) else { continue }
                found[old.id] = similarity
                if isEquivalent, equivalents[node.id] == nil { equivalents[node.id] = old }
            }
            found.merge(likenessesBehindProjection(node)) { own, _ in own }
        }
        similarities[node.id] = withFormerProjections(found, of: node)
    }

    private func mayRetract(_ node: GraphNode) -> Bool {
        if case .view = node.kind, let view: Relation = catalog[node.owner] { return !view.isAppendOnly }
        return node.kind.keepsState || node.inputs.contains(where: retracting.contains)
    }

    private func compare(_ node: GraphNode, _ old: GraphNode) -> (Similarity, isEquivalent: Bool)? {
        guard node.inputs.count == old.inputs.count else { return nil }
        let inputs: [Similarity] = zip(node.inputs, old.inputs).compactMap { similarities[$0]?[$1] }
        guard inputs.count == node.inputs.count else { return nil }
        let kind: OperatorKind = node.kind.moved(toTables: { $0 }, of: "")
        let formerKind: OperatorKind = old.kind.moved(toTables: { tables[$0] ?? $0 }, of: "")
        let hasSameInputs: Bool = inputs.allSatisfy(\.columns.isIdentity)
        let isEqual: Bool = hasSameInputs && kind == formerKind && node.types == old.types
        guard
            let columns: ColumnMatch = isEqual
                ? ColumnMatch(identityOf: node.types.count) : kind.match(formerKind, over: inputs.map(\.columns))
        else { return nil }
        var similarity = Similarity(columns: columns, isSamePlan: isEqual)
        switch kind {
        case .filter: similarity.isSamePlan = true
        case .project: similarity.isSamePlan = columns.isIdentity
        default: break
        }
        similarity.isSamePlan = similarity.isSamePlan && inputs.allSatisfy(\.isSamePlan)
        // Errors that arise inside an input view belong to that view, and do not count here.
        similarity.changesErrors = zip(node.inputs, inputs).contains { id, input in
            input.changesErrors && !isView(id)
                || !input.columns.isIdentity && (hasSinkOfErrors || retracting.contains(id)) && kind.mayFailRows
        }
        switch kind.inheritable {
        case .nothing: return (similarity, false)
        case .wholeState: return (similarity, isEqual)
        case .rowsOfTable: return (similarity, true)
        }
    }

    private func isView(_ id: OperatorID) -> Bool { catalog.state.node(id)?.kind.isOutput == true }

    /// Whether the new operator has seen the same past records as the former one. This matters for an operator of
    /// another relation, which is built with that relation. It has the former operator's rows only if one takes the
    /// other's state, or if neither lacks any records.
    private func hasHistory(_ node: GraphNode, of old: GraphNode) -> Bool {
        guard node.kind.inheritable != .nothing, let owner: Relation = catalog[node.owner] else { return true }
        let formerOwner: Relation? = catalog[old.owner]
        if owner.inheritance?.operators[node.id.rawValue] == old.id.rawValue { return true }
        if formerOwner?.inheritance?.operators[old.id.rawValue] == node.id.rawValue { return true }
        return owner.since == nil && formerOwner?.since == nil
    }

    // MARK: Projections that only one version has

    /// A projection that cannot fail leaves the rows of its input as they are, in the columns that it passes on.
    private func likenessesBehindProjection(_ node: GraphNode) -> [OperatorID: Similarity] {
        guard case .project(let values) = node.kind, !values.contains(where: \.mayFail) else { return [:] }
        return (similarities[node.inputs[0]] ?? [:]).mapValues { input in
            let origins: [Int?] = values.map { $0.columnIndex.flatMap { input.columns.origins[$0] } }
            return Similarity(
                columns: ColumnMatch(origins, formerWidth: input.columns.formerWidth), isSamePlan: false,
                changesErrors: input.changesErrors && !isView(node.inputs[0]))
        }
    }

    /// Adds the similarities that result from projections which only the former version has.
    private func withFormerProjections(_ given: [OperatorID: Similarity], of node: GraphNode) -> [OperatorID:
        Similarity]
    {
        var found: [OperatorID: Similarity] = given
        var open: [OperatorID] = given.keys.sorted()
        while let id: OperatorID = open.popLast() {
            for old in formerReaders[id] ?? [] where found[old.id]?.columns.isIdentity != true {
                guard case .project(let values) = old.kind, var similarity: Similarity = found[id] else { continue }
                let own: [Expression] = node.types.enumerated().map { .column(similarity.columns.former($0), type: $1) }
                guard let columns: ColumnMatch = OperatorKind.match(own, values, mayFail: \.mayFail),
                    found[old.id] == nil || columns.isIdentity
                else { continue }
                similarity.columns = columns
                similarity.isSamePlan = false
                found[old.id] = similarity
                open.append(old.id)
            }
        }
        return found
    }
}

extension OperatorKind {
    fileprivate var isSource: Bool { if case .source = self { true } else { false } }

    /// Whether a row error of it may show a row of its input.
    fileprivate var mayFailRows: Bool {
        if case .expand = self { true } else { expressions.contains(where: \.mayFail) }
    }

    /// Whether the operator is the last operator of a view or a sink.
    fileprivate var isOutput: Bool {
        switch self {
        case .view, .sink: true
        default: false
        }
    }
}

extension Relation {
    /// For a table's new version: whether its event time judges the earlier records as the former version did. An operator that
    /// depends on the event time names its column, so it has no equivalent once that column is another.
    var keepsAcceptedRecords: Bool { inheritance?.keepsTimes == true || inheritance?.keepsTimeRules == true }
}
