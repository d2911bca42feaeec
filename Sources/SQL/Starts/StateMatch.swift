internal import Dataflow

/// A user can change a view *from now on*: the new query applies only to records after a log position, the *start*. The
/// view is then not computed again from the log, so its new operators must get their state, such as join rows and
/// running sums, from the operators of the *former* (old) version. This class finds out which former operator supplies
/// each new one, and how the state must be converted. If some state cannot be supplied, it refuses the change.
///
/// It does so by proving that the new graph of operators has the same rows as the former graph as long as no record
/// lies after the start. It follows both graphs from their tables, describes each operator's output by the former
/// operators that the rows come from (a ``Flow``), and compares these descriptions. It knows nothing of how the new
/// graph was planned. The entry point is `inheritance(of:from:upTo:_:)`.
final class StateMatch {
    /// The rows of one former table or operator, after some filters, projections and exchanges.
    struct Branch: Equatable {
        enum Placement: Equatable {
            case asAtOrigin
            case by([Expression])
            case everywhere
        }

        var origin: OperatorID
        var conditions: Set<Expression> = []
        /// The values of the columns, as expressions over the results of the origin. They are only compared, and never
        /// computed.
        var values: [Expression]
        var placement: Placement = .asAtOrigin
    }

    /// Describes the output of one operator, which consists of the rows of all these branches.
    typealias Flow = [Branch]

    let catalog: Catalog
    let nodes: [OperatorID: GraphNode]
    /// All nodes that feed the former view.
    let formerNodes: [GraphNode]
    /// Whether no row of the former view has failed. Then the operators that hold results back have no effect.
    private let assumesNoFailures: Bool
    private let limits: [StartOffsets]
    /// For the node of each former table, the test that is false up to the start.
    private var laterTests: [OperatorID: Expression] = [:]
    private var flows: [OperatorID: Flow] = [:]
    /// For the node of each former table, the node of that table's version which the new graph reads.
    private(set) var tableNodes: [OperatorID: OperatorID] = [:]
    /// See ``Inheritance/operators``.
    private var operators: [Int: Int] = [:]
    private var conversions: [OperatorID: [StateConversion.Step]] = [:]
    /// The former operators whose tables the new dataflow loads already. A snapshot's table is read only once in one pass.
    private var loaded: Set<OperatorID>
    /// The operators whose rows reach the new view through filters and projections alone. Their state must come into memory,
    /// because the view's rows may be computed from it.
    private var sourcesOfView: Set<OperatorID> = []

    /// - Throws: if some operator's state cannot be made from what the former version has kept.
    static func inheritance(of new: Deployment, from old: Relation, upTo limits: [StartOffsets], _ catalog: Catalog)
        throws(Failure) -> Inheritance
    {
        guard let root: OperatorID = new.relation.node, let former: OperatorID = old.node else {
            throw .noStart("only a materialized view can")
        }
        func attempt(assumesNoFailures: Bool) throws(Failure) -> Inheritance {
            let match = StateMatch(new.graph.nodes, former, limits, assumesNoFailures: assumesNoFailures, catalog)
            try match.matchViews(root, former)
            var successor = Inheritance(from: old.id, sequence: old.sequence)
            successor.operators = match.operators
            // The other operators begin empty. They are listed because they, too, stand for records that may be deleted.
            for node in new.graph.nodes where successor.operators[node.id.rawValue] == nil {
                successor.operators[node.id.rawValue] = node.id.rawValue
            }
            successor.conversions = match.conversions.sorted { $0.key < $1.key }.map {
                StateConversion(successor: $0.key, steps: $0.value)
            }
            successor.limits = limits
            return successor
        }
        do throws(Failure) { return try attempt(assumesNoFailures: false) } catch {
            return try attempt(assumesNoFailures: true)
        }
    }

    private init(
        _ added: [GraphNode], _ former: OperatorID, _ limits: [StartOffsets], assumesNoFailures: Bool,
        _ catalog: Catalog
    ) {
        self.catalog = catalog
        self.limits = limits
        self.assumesNoFailures = assumesNoFailures
        formerNodes = catalog.nodes(upTo: [former])
        let read: [GraphNode] = catalog.nodes(upTo: Set(added.flatMap(\.inputs)).subtracting(added.map(\.id)))
        nodes = Dictionary((formerNodes + read + added).map { ($0.id, $0) }) { $1 }
        loaded = Set(read.map(\.id))
    }

    func isFormer(_ id: OperatorID) -> Bool { formerNodes.contains { $0.id == id } }

    func inputTypes(of node: GraphNode) -> [[DataType]] { node.inputs.map { nodes[$0]?.types ?? [] } }

    /// Notes that a new operator gets its state from a former one.
    ///
    /// - Parameter isSame: whether both keep the very same state.
    func note(_ node: GraphNode, from former: GraphNode?, isSame: Bool, _ steps: [StateConversion.Step]) {
        guard !isFormer(node.id) else { return }
        operators[node.id.rawValue] = (former ?? node).id.rawValue
        if let former, isSame, !sourcesOfView.contains(node.id), loaded.insert(former.id).inserted { return }
        conversions[node.id] = steps
    }

    private func matchViews(_ root: OperatorID, _ formerRoot: OperatorID) throws(Failure) {
        guard let view: GraphNode = nodes[root], let former: GraphNode = nodes[formerRoot] else { return }
        sourcesOfView = Set(feeders(of: view.inputs[0]))
        let own: Flow = try flow(view.inputs[0])
        let earlier: Flow = try flow(former.inputs[0])
        guard let values: [Expression] = columns(of: own, view.types, from: earlier) else {
            throw .noStart("its new rows cannot be computed from the rows that it has now")
        }
        var step: StateConversion.Step = rowStep(from: former, port: 0, values)
        // A snapshot leaves out the rows of a view that only filters and projects the results of one operator.
        if case let sources = feeders(of: former.inputs[0]), sources.count == 1,
            nodes[sources[0]]?.kind.showsAllRows == true,
            let successor: OperatorID = sourcesOfView.first(where: { operators[$0.rawValue] == sources[0].rawValue })
        {
            step = .refill(port: 0, from: successor)
        }
        // A dead letter quotes the input of its operator, so the new operator could not take it back.
        let failing: [GraphNode] = formerNodes.filter { node in
            node.kind.failsRows
                && (assumesNoFailures || catalog.nodes(upTo: [node.id]).contains(where: \.kind.keepsState))
        }
        let views: [RelationID] = formerNodes.compactMap { if case .view(let own) = $0.kind { own.id } else { nil } }
        note(view, from: former, isSame: false, (failing.isEmpty ? [] : [.requireNoDeadLetters(views)]) + [step])
    }

    /// The nearest operators, from `id` upstream, that are not filters, projections or unions.
    private func feeders(of id: OperatorID) -> [OperatorID] {
        guard let node: GraphNode = nodes[id] else { return [] }
        return switch node.kind {
        case .filter, .project, .unionAll: node.inputs.flatMap(feeders)
        default: [id]
        }
    }

    func rowStep(from former: GraphNode, port: Int, _ values: [Expression]) -> StateConversion.Step {
        .rows(
            StateConversion.PreviousOperator(node: former, inputTypes: inputTypes(of: former)), port: port,
            values: values,
            placedBy: formerNodes.columnsThatPlace(rowsOf: former.inputs[port]))
    }

    // MARK: Flows

    func flow(_ id: OperatorID) throws(Failure) -> Flow {
        if let known: Flow = flows[id] { return known }
        try DeepStack.checkWanted()
        guard let node: GraphNode = nodes[id] else { throw .noStart("an operator that it reads is gone") }
        flows[id] = try flow(through: node)
        return flows[id] ?? []
    }

    private func flow(through node: GraphNode) throws(Failure) -> Flow {
        if let table: Relation = catalog[node.owner], table.schema != nil { return [try records(node, of: table)] }
        if case .aggregate = node.kind { return try groups(of: node) }
        var inputs: [Flow] = []
        for input in node.inputs { inputs.append(try flow(input)) }
        var result: Flow = []
        for var branch in inputs.joined() {
            switch node.kind {
            case .filter(let condition):
                guard
                    let conditions: Set<Expression> = try conjuncts(
                        of: condition, over: branch.values, at: branch.origin)
                else { continue }
                branch.conditions.formUnion(conditions)
            case .project(let values):
                branch.values = try values.composed(with: branch.values).map { simplified($0, at: branch.origin) }
            case .exchange(let key, _): branch.placement = .by(key.map { branch.values[$0] })
            case .broadcast: branch.placement = .everywhere
            default: break
            }
            result.append(branch)
        }
        switch node.kind {
        case .filter, .project, .exchange, .broadcast, .unionAll, .paths, .view: return result
        default: return try rows(of: node, inputs)
        }
    }

    /// Splits a condition into the parts that AND joins. Returns nil if no row can pass.
    func conjuncts(of condition: Expression, over values: [Expression], at origin: OperatorID?) throws(Failure) -> Set<
        Expression
    >? {
        let all: [Expression] = simplified(try [condition].composed(with: values)[0], at: origin).conjuncts
        return all.contains(where: \.isNeverTrue) ? nil : Set(all).subtracting([.boolean(true)])
    }

    private func records(_ node: GraphNode, of table: Relation) throws(Failure) -> Branch {
        guard let schema: TableSchema = table.schema else { throw .noStart("\"\(table.name)\" is no table") }
        if isFormer(node.id) {
            laterTests[node.id] = limits.first { $0.topic == schema.topic }?.isLater(in: schema)
            tableNodes[node.id] = tableNodes[node.id] ?? node.id
            return Branch(origin: node.id, values: formerColumns(of: schema))
        }
        guard let lineage: Lineage = schema.lineage, let was: TableSchema = catalog[lineage.predecessor]?.schema,
            let former: GraphNode = formerNodes.first(where: { $0.owner == was.id && $0.kind.name == node.kind.name })
        else {
            // The former version has not read this table, so only a join that finds its rows in the table can use them.
            guard table.sequence > 0 || table.inheritance != nil else {
                throw .noStart("it reads the new table \"\(table.name)\"")
            }
            laterTests[node.id] = limits.first { $0.topic == schema.topic }?.isLater(in: schema)
            tableNodes[node.id] = node.id
            return Branch(origin: node.id, values: node.types.enumerated().map { .column($0, type: $1) })
        }
        guard schema.amendments == was.amendments, schema.primaryKey.map({ lineage.origins[$0] }) == was.primaryKey,
            table.keepsAcceptedRecords, schema.primaryKey.isEmpty || table.inheritance?.rows != nil
        else { throw .noStart("the new version of \"\(table.name)\" reads its earlier records differently") }
        var branch: Branch = try flow(former.id)[0]
        tableNodes[former.id] = node.id
        branch.values = schema.sourceColumns.enumerated().map { index, column in
            let isDeclared: Bool = index < schema.columns.count
            let origin: Int? =
                isDeclared ? lineage.origins[index] : was.sourceColumns.lastIndex { $0.name == column.name }
            let unknown: Expression = .call("column \(index) of the new version", [], type: column.type)
            guard let value: Expression = origin.map({ branch.values[$0] }), value.columnIndex != nil else {
                return unknown
            }
            guard value.type == column.type else { return value.widened(to: column.type) ?? unknown }
            return isDeclared && lineage.converted.contains(index) ? unknown : value
        }
        return branch
    }

    /// The columns of a table that the former graph reads. A column that the table's new version has lost becomes the
    /// same placeholder that stands for it in the stored plans of the view's earlier versions.
    private func formerColumns(of table: TableSchema) -> [Expression] {
        var values: [Expression] = table.sourceColumns.enumerated().map { .column($0, type: $1.type) }
        let successors: [Relation] = catalog.relations(among: Set(nodes.values.map(\.owner)))
        guard let successor: Relation = successors.first(where: { $0.schema?.lineage?.predecessor == table.id }),
            successor.lostRows != nil,
            let lineage: Lineage = successor.schema?.lineage
        else { return values }
        for (index, column) in table.columns.enumerated() {
            let isKept: Bool =
                lineage.origins.firstIndex(of: index).map { place in
                    let type: DataType = successor.columns[place].type
                    return type == column.type
                        ? !lineage.converted.contains(place) : values[index].widened(to: type) != nil
                } ?? false
            if !isKept {
                values[index] = .forgotten(column.name, type: column.type, offset: values[table.columns.count + 1])
            }
        }
        return values
    }

    /// The former versions of these tables.
    func formerTables(_ ids: [RelationID]) -> [RelationID] {
        ids.map { id in
            formerNodes.contains { $0.owner == id } ? id : catalog[id]?.schema?.lineage?.predecessor ?? id
        }.sorted()
    }

    /// Expresses the columns of the new rows in terms of the columns of the former rows. Returns nil unless both flows
    /// are the same rows on the same workers.
    ///
    /// - Parameter mayBeUnknown: whether the rows may have columns that the former rows do not tell, because they are not stored.
    func columns(of own: Flow, _ types: [DataType], from former: Flow, mayBeUnknown: Bool = false) -> [Expression]? {
        guard own.count == former.count,
            zip(own, former).allSatisfy({
                $0.origin == $1.origin && $0.conditions == $1.conditions && $0.placement == $1.placement
            })
        else { return nil }
        guard let first: Branch = former.first else { return types.map { .literal(.null, type: $0) } }
        func overFormer(_ value: Expression) -> Expression? {
            if value.literalValue != nil { return value }
            if let index: Int = first.values.firstIndex(of: value) { return .column(index, type: value.type) }
            let operands: [Expression] = value.children.compactMap(overFormer)
            return operands.isEmpty || operands.count < value.children.count || value.isMark
                ? nil : value.with(children: operands)
        }
        let values: [Expression] = types.indices.compactMap { index in
            let stored: [Expression] = first.values.enumerated().map { .column($0, type: $1.type) }
            let wanted: Expression = own[0].values[index]
            return ((wanted.literalValue == nil ? [] : [wanted]) + stored + [overFormer(wanted)].compactMap(\.self))
                .first { candidate in
                    zip(own, former).allSatisfy {
                        simplified(candidate.over($1.values), at: $0.origin) == $0.values[index]
                    }
                } ?? (mayBeUnknown ? .call("unknown column \(index)", [], type: types[index]) : nil)
        }
        return values.count == types.count ? values : nil
    }

    // MARK: Expressions

    /// The expression as it is for all records before the start.
    func simplified(_ expression: Expression, at origin: OperatorID?) -> Expression {
        if expression == origin.flatMap({ laterTests[$0] }) { return .boolean(false) }
        let own: Expression = expression.with(children: expression.children.map { simplified($0, at: origin) })
        if own == origin.flatMap({ laterTests[$0] }) { return .boolean(false) }
        switch own {
        case .call(Expression.attemptKey, let operands, _) where assumesNoFailures || !operands[0].dependsOnGoodValues:
            return operands[0]
        case .isNull(.isNull): return .boolean(false)
        case .and(let operands) where operands.contains(.boolean(false)): return .boolean(false)
        case .or(let operands) where operands.contains(.boolean(true)): return .boolean(true)
        case .call(let key, let operands, let type) where key.hasPrefix("cast_") && operands.count == 1:
            // A number that was widened, or added up in two phases, fits its former type.
            if let inner: Expression = operands[0].children.first, inner.type == type,
                operands[0] == inner.widened(to: operands[0].type) || operands[0] == Marker.total.applied(to: inner)
            {
                return inner
            }
        case .coalesce(let operands, _):
            if let inner: Expression = operands[0].children.first {
                if operands[0] == Marker.count.applied(to: inner) { return operands[0] }
                if operands[0].isOuter, operands == [operands[0], inner] { return inner }
            }
        default: break
        }
        return own.isMark ? own : ConstantFolding.fold(own)
    }

    /// Pseudo-functions that attach a known fact to a value while expressions are compared. They are never evaluated.
    enum Marker: String, CaseIterable {
        /// The result of a count, which is never NULL.
        case count = "mark count"
        /// A count or a sum as the second phase of an aggregate gives it.
        case total = "mark total"
        /// A value of the left or the right side of an outer join. It is NULL if the side has no row.
        case leftOrNull = "mark left"
        case rightOrNull = "mark right"

        func applied(to value: Expression) -> Expression {
            .call(rawValue, [value], type: self == .total ? .numeric : value.type)
        }
    }
}

extension Expression {
    var isNeverTrue: Bool { literalValue.map { $0 != .boolean(true) } ?? false }

    fileprivate var isMark: Bool {
        if case .call(let key, _, _) = self { StateMatch.Marker(rawValue: key) != nil } else { false }
    }

    fileprivate var isOuter: Bool {
        children.count == 1
            && [StateMatch.Marker.leftOrNull, .rightOrNull].contains { self == $0.applied(to: children[0]) }
    }
}

extension OperatorKind {
    /// Whether the operator keeps all its results, and can pass them on again.
    fileprivate var showsAllRows: Bool {
        switch self {
        case .aggregate(let own): own.expiry == nil && own.resultExpiry == nil && !own.groupBy.isEmpty
        case .topN(let own): own.expiry == nil
        default: false
        }
    }
}
