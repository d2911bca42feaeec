internal import Dataflow

/// When a user changes a view so that the new query applies only to later records, the view must keep applying its old
/// query to earlier records. So the catalog stores the old query's plan, as a `ViewStart.Logic`. This file converts a
/// ``Plan`` into that stored form and back.
///
/// By the time the plan is read back, the tables and views that it reads may have changed too. The conversion therefore
/// maps each stored input to its present version, and handles columns that were renamed, widened or dropped.
extension ViewStart.Logic {
    init(_ plan: Plan, statement: String, columns: [String]) throws(Failure) {
        self.init(statement: statement, columns: columns, steps: [], inputs: [])
        _ = try add(plan)
    }

    /// Runs of filters and projections get one form, so that equal logic is stored alike.
    private mutating func add(_ plan: Plan) throws(Failure) -> OperatorID {
        let stage = try Stage(plan)
        var below: [OperatorID] = []
        for input in stage.core.inputs { below.append(try add(input)) }
        var id: OperatorID = append(try Self.kind(of: stage.core), below, stage.core.types)
        if case .leaf(let leaf) = stage.core {
            inputs.append(ViewStart.Input(step: id, id: leaf.id, name: leaf.name, columns: leaf.names))
        }
        if let condition: Expression = Plan.conjunction(stage.conditions) {
            id = append(.filter(condition), [id], stage.core.types)
        }
        return append(.project(stage.values), [id], plan.types)
    }

    private mutating func append(_ kind: OperatorKind, _ inputs: [OperatorID], _ types: [DataType]) -> OperatorID {
        steps.append(GraphNode(id: OperatorID(steps.count), kind: kind, inputs: inputs, types: types, owner: ""))
        return OperatorID(steps.count - 1)
    }

    private static func kind(of plan: Plan) throws(Failure) -> OperatorKind {
        switch plan {
        case .leaf(let leaf):
            guard !leaf.mayWait else { throw .noStart("its rows depend on the answers of a recorded function") }
            return leaf.versions == nil ? .scan(relation: leaf.id) : .records(table: leaf.id)
        case .values(let rows, _): return .values(rows)
        case .join(_, _, let join):
            return .join(
                OperatorKind.Join(
                    kind: join.kind, leftKeys: join.leftKeys, rightKeys: join.rightKeys, nullSafe: join.nullSafe,
                    condition: join.condition, range: join.range))
        case .asOf(_, _, let join): return .asOf(join)
        case .aggregate(_, let groupBy, let calls):
            return .aggregate(OperatorKind.Aggregate(groupBy: groupBy, calls: calls, inputIsAppendOnly: false))
        case .topN(_, let partitionBy, let orderBy, let limit, let emitsRowNumber):
            return .topN(
                OperatorKind.TopN(
                    partitionBy: partitionBy, orderBy: orderBy, limit: limit, emitsRowNumber: emitsRowNumber,
                    inputIsAppendOnly: false))
        case .unionAll: return .unionAll
        case .repeated(let input): return .repeated(count: input.types.count - 1)
        case .analytic(_, .expand(let expand)): return .expand(expand)
        case .analytic(_, .session(let session)): return .session(session)
        case .analytic(_, .process(let process)): return .process(process)
        case .analytic(_, .over(let over)): return .over(over)
        case .analytic(_, .temporal(let temporal)): return .temporal(temporal)
        case .analytic(_, .top(let top)): return .topN(top)
        case .analytic(_, .recursion):
            throw .noStart(
                "it has a WITH RECURSIVE, where a row may follow from any number of earlier and later records, and so belongs to no single version"
            )
        case .cross, .rowNumber, .filter, .project, .shared:
            throw PlanCheck.defect("a step without an operator", after: "all rules")
        }
    }

    /// - Parameter leaves: what the view's present version reads.
    /// - Throws: if the logic needs a relation or a column that is no longer among them.
    func plan(over leaves: [Plan.Leaf], _ catalog: Catalog) throws(Failure) -> Plan {
        var plans: [Plan] = []
        for step in steps {
            let below: [Plan] = step.inputs.map { plans[$0.rawValue] }
            if let input: ViewStart.Input = inputs.first(where: { $0.step == step.id }) {
                plans.append(try input.rows(as: step, among: leaves, catalog))
            } else {
                plans.append(try Self.plan(of: step, over: below))
            }
            guard case .project = step.kind else { continue }
            let stage = try Stage(plans[plans.count - 1])
            if let lost: String = (stage.conditions + stage.values).lazy.compactMap(\.lostColumn).first {
                throw .noStart("an earlier version reads \(lost)")
            }
            plans[plans.count - 1] = stage.plan
        }
        return plans[plans.count - 1]
    }

    private static func plan(of step: GraphNode, over below: [Plan]) throws(Failure) -> Plan {
        switch step.kind {
        case .values(let rows): return .values(rows, types: step.types)
        case .filter(let condition): return .filter(below[0], condition)
        case .project(let values): return .project(below[0], values)
        case .join(let join):
            return .join(
                below[0], below[1],
                Plan.Join(
                    kind: join.kind, leftKeys: join.leftKeys, rightKeys: join.rightKeys, nullSafe: join.nullSafe,
                    condition: join.condition, range: join.range))
        case .asOf(let join): return .asOf(below[0], below[1], join)
        case .aggregate(let own): return .aggregate(below[0], groupBy: own.groupBy, calls: own.calls)
        case .topN(let top) where top.ranking == .rowNumber:
            return .topN(
                below[0], partitionBy: top.partitionBy, orderBy: top.orderBy, limit: top.limit,
                emitsRowNumber: top.emitsRowNumber)
        case .topN(let top): return .analytic(below[0], .top(top))
        case .unionAll: return .unionAll(below)
        case .repeated: return .repeated(below[0])
        case .expand(let expand): return .analytic(below[0], .expand(expand))
        case .session(let session): return .analytic(below[0], .session(session))
        case .process(let process): return .analytic(below[0], .process(process))
        case .over(let over): return .analytic(below[0], .over(over))
        case .temporal(let temporal): return .analytic(below[0], .temporal(temporal))
        default: throw .noStart("an earlier version has a step that this release does not know: \(step.kind.name)")
        }
    }
}

extension ViewStart.Input {
    /// The rows of this relation's present version, in the columns that the relation had.
    fileprivate func rows(as step: GraphNode, among leaves: [Plan.Leaf], _ catalog: Catalog) throws(Failure) -> Plan {
        let isVersions: Bool = step.kind == .records(table: id)
        let candidates: [Plan.Leaf] = leaves.filter { ($0.versions != nil) == isVersions }
        func lineage(_ leaf: Plan.Leaf) -> Lineage? {
            catalog[leaf.id]?.schema?.lineage.flatMap { $0.predecessor == id ? $0 : nil }
        }
        // The catalog soon forgets the versions of a relation that no longer serve queries, so an input whose id is
        // unknown is found by its name.
        let names: [String?] = [catalog.beforeRelease?[id]?.name, name]
        guard
            let leaf: Plan.Leaf = candidates.first(where: { $0.id == id || lineage($0) != nil })
                ?? candidates.first(where: { catalog[$0.id]?.inactive?.serving == id })
                ?? candidates.first(where: { names.contains($0.name) })
                ?? candidates.first(where: { $0.id.label == id.label })
        else { throw .noStart("an earlier version reads \"\(name)\", and this one does not") }
        let present: [Expression] = Plan.leaf(leaf).columns
        let width: Int = columns.lastIndex(of: TableSchema.metadataColumns[0].name) ?? columns.count
        let values: [Expression] = zip(columns, step.types).enumerated().map { index, column in
            let own: Lineage? = index < width ? lineage(leaf) : nil
            let place: Int? = own.map { $0.origins.firstIndex(of: index) } ?? leaf.names.firstIndex(of: column.0)
            func lost(_ disposition: String) -> Expression {
                if let table: Relation = catalog[leaf.id], table.lostRows != nil {
                    return .forgotten(column.0, type: column.1, offset: present[table.columns.count + 1])
                }
                return .call(
                    Expression.lostPrefix + "column \"\(column.0)\" of \"\(leaf.name)\", which \(disposition)", [],
                    type: column.1)
            }
            guard let place else { return lost("is dropped") }
            if present[place].type == column.1, own?.converted.contains(place) != true { return present[place] }
            // The earlier records of a widened column still fit its former type.
            let former: Expression = .column(place, type: column.1)
            let isWidened: Bool = present[place].type != column.1 && former.widened(to: present[place].type) != nil
            return (isWidened ? present[place].cast(to: column.1) : nil) ?? lost("gets other values")
        }
        return .project(.leaf(leaf), values)
    }
}

extension Expression {
    /// The prefix of the key of a call that stands for a column which is gone. The rest of the key names the column.
    fileprivate static let lostPrefix: String = "lost "

    fileprivate var lostColumn: String? {
        if case .call(let key, [], _) = self, key.hasPrefix(Self.lostPrefix) {
            return String(key.dropFirst(Self.lostPrefix.count))
        }
        return children.lazy.compactMap(\.lostColumn).first
    }
}

/// An earlier version may read a column that its table no longer has. If the table's first records are deleted, the view never reads the
/// log from its start again, and what came of that column lives on in the view's state.
extension Expression {
    /// Returns a placeholder for such a column. Its value is always NULL, but no optimiser rule can see that, and each
    /// column gets a different placeholder.
    static func forgotten(_ name: String, type: DataType, offset: Expression) -> Expression {
        let number: Int64 = name.utf8.reduce(0) { ($0 &* 131 &+ Int64($1)) & 0xFFFF_FFFF_FFFF }
        let never: Expression = .call(
            Self.forgottenKey, [offset, .literal(.bigint(-1 - number), type: .bigint)], type: .boolean)
        return .branches(
            [Branch(condition: never, value: .literal(.null, type: type))], otherwise: .literal(.null, type: type),
            type: type)
    }

    private static let forgottenKey: String = "<(bigint,bigint)"

    fileprivate var hasForgottenColumn: Bool {
        if case .branches(let branches, .literal(.null, _), _) = self, branches.count == 1,
            branches[0].value.literalValue == .null,
            case .call(Self.forgottenKey, _, _) = branches[0].condition
        {
            return true
        }
        return children.contains(where: \.hasForgottenColumn)
    }
}

extension ViewStart {
    /// Whether the earlier version reads a column that is gone. No record before the start can then be read again.
    package var hasForgottenColumn: Bool {
        former.steps.flatMap(\.kind.expressions).contains(where: \.hasForgottenColumn)
    }
}
