internal import Dataflow

/// A user can change a view so that its new query applies only to records after a certain log position, its *start*. If
/// that view, the *reader*, selects from another materialized view, there is a problem: a row of a materialized view
/// has no log offset, so the reader cannot tell whether its old or its new query applies to the row.
///
/// The reader therefore computes these rows a second time, from a copy of the other view's plan, with one *mark* for
/// each of its starts. A mark is a boolean column that says whether a record from that start on has contributed to the
/// row. The copy's operators begin with the state of the view that they copy. This file holds that copied plan, builds
/// it where the reader needs the marks, and turns it into operators.
struct ViewCopy: Hashable {
    /// The view has the rows of all these plans. Their last columns are the marks.
    var parts: [Plan]
}

extension Plan.Leaf {
    /// The same rows with marks that nothing computes yet. These have an empty name, which no column of a view can have.
    func addingMarks(_ count: Int) -> Plan.Leaf {
        var marked: Plan.Leaf = self
        marked.names += Array(repeating: "", count: count)
        marked.types += Array(repeating: .boolean, count: count)
        marked.isNullable += Array(repeating: true, count: count)
        return marked
    }

    fileprivate func keepingColumns(_ count: Int) -> Plan.Leaf {
        var plain: Plan.Leaf = self
        plain.names = Array(names.prefix(count))
        plain.types = Array(types.prefix(count))
        plain.isNullable = Array(isNullable.prefix(count))
        return plain
    }
}

extension Plan {
    /// The materialized views that the plan computes a second time, also within those copies.
    var copiedViews: Set<RelationID> {
        leaves.reduce(into: []) { found, leaf in
            guard let copy: ViewCopy = leaf.copy else { return }
            found.insert(leaf.id)
            for part in copy.parts { found.formUnion(part.copiedViews) }
        }
    }
}

extension PlanMerge {
    /// The plan that computes `values` from merged rows. It copies only the views whose marks it reads.
    func finishedPlan(of values: [Expression], over rows: Rows) throws(Failure) -> Plan {
        let pruned: Plan = ProjectMerge.apply(ColumnPruning.apply(.project(rows.plan, values)))
        // Pruning takes the time by which a session's group expires, so that rule runs again.
        let plan: Plan = SessionGroups.apply(try computingMarks(in: pruned, needed: Set(values.indices)))
        _ = try PlanCheck.types(of: plan, after: "merging versions")
        return plan
    }

    private func computingMarks(in plan: Plan, needed: Set<Int>) throws(Failure) -> Plan {
        try DeepStack.checkWanted()
        switch plan {
        case .leaf(var leaf):
            guard let width: Int = leaf.names.firstIndex(of: ""), let view: Relation = catalog[leaf.id] else {
                return plan
            }
            guard needed.contains(where: { $0 >= width }) else { return .leaf(leaf.keepingColumns(width)) }
            do throws(Failure) { leaf.copy = try copy(of: view, as: leaf) } catch {
                throw .noStart("the rows of \"\(leaf.name)\" do not tell when their records came: \(error.message)")
            }
            for index in leaf.names.indices.dropFirst(width) { leaf.names[index] = "is_later_\(index - width + 1)" }
            return .leaf(leaf)
        case .filter(let input, let condition):
            return .filter(try computingMarks(in: input, needed: needed.union(condition.columnsUsed)), condition)
        case .project(let input, let values):
            return .project(try computingMarks(in: input, needed: Set(values.flatMap(\.columnsUsed))), values)
        default:
            var inputs: [Plan] = []
            for input in plan.inputs { inputs.append(try computingMarks(in: input, needed: Set(input.types.indices))) }
            return plan.with(inputs: inputs)
        }
    }

    /// Builds the view's plan with marks. It merges the plan with itself as if the view had changed at each start. That
    /// changes no row, but adds the columns that tell each row's version.
    private func copy(of view: Relation, as leaf: Plan.Leaf) throws(Failure) -> ViewCopy {
        let whole = PlanMerge(starts: starts, catalog: catalog, versions: 0..<starts.count + 1, findings: Findings())
        var parts: [Plan] = []
        let given: [Plan] = if let copy: ViewCopy = leaf.copy { copy.parts } else { try catalog.mergedPlans(of: view) }
        for part in given {
            let plans: [Plan] = whole.versions.map { _ in part }
            guard let rows: Rows = try whole.rows(of: plans, plans.map { _ in [] }),
                !rows.since.contains(.boolean(false))
            else { throw .noStart("it has a step that loses track of its records, as INTERSECT ALL and EXCEPT ALL do") }
            let values: [Expression] = rows.columns[0] + rows.since.dropFirst()
            guard values.map(\.type) == leaf.types else {
                throw .noStart("an earlier release has given its columns other types")
            }
            parts.append(try whole.finishedPlan(of: values, over: rows))
        }
        return ViewCopy(parts: parts)
    }
}

extension Lowering {
    /// The operators that give a leaf's rows with their marks. They obey the options of the copied view, such as its `keep`.
    func rows(of copy: ViewCopy, for leaf: Plan.Leaf) throws(Failure) -> Lowered {
        guard let view: Relation = catalog[leaf.id],
            let create: CreateViewSyntax = try StatementParser.stored(view.statement).view
        else { throw PlanCheck.defect("a copy of a relation that is not a view", after: "merging versions") }
        var options = try ViewOptions(create)
        let rows: Lowered = try view.style.apply { () throws(Failure) in
            try StartOrder(parts: copy.parts, joinsPlainly: false).rows(&options, self)
        }
        // The result claims only the keys and properties that the view itself has, so that the steps above it are
        // compiled to the same operators as without the copy.
        return Lowered(
            id: rows.id, types: leaf.types, names: leaf.names, isNullable: leaf.isNullable,
            isAppendOnly: leaf.isAppendOnly && rows.isAppendOnly, eventTimes: rows.storedEventTimes,
            keys: leaf.key.isEmpty ? [] : [leaf.key])
    }
}
