internal import Dataflow

/// An optimiser rule that postpones computations which may fail, such as a division or a cast, until after a join that
/// does not read their values.
///
/// In a query, a row that finds no partner then causes no error, as in PostgreSQL. In a materialized view, a row whose
/// computation fails is left out, and the rule applies to the optional sides of outer joins. A failure after the join
/// removes only the joined row. A failure before the join would remove the partner, and the other side's row would
/// wrongly show as having none.
struct LateValues {
    let mode: QueryBinder.Mode

    func apply(_ plan: Plan) -> Plan {
        let inputs = plan.inputs.map(apply)
        switch plan {
        case .filter(let input, let condition) where inputs[0] != input: return Self.filtered(inputs[0], condition)
        case .join(_, _, let join): return behind(inputs[0], inputs[1], join) ?? plan.with(inputs: inputs)
        default: return plan.with(inputs: inputs)
        }
    }

    /// Puts the condition before the postponed values, because a row that the condition rejects must not fail first.
    private static func filtered(_ input: Plan, _ condition: Expression) -> Plan {
        guard case .project(let inner, let outputs) = input, !outputs.contains(where: \.isVolatile) else {
            return .filter(input, condition)
        }
        return .project(filtered(inner, condition.substituting(outputs)), outputs)
    }

    /// Returns the join with its postponed values after it, or nil if no value has to be postponed.
    private func behind(_ left: Plan, _ right: Plan, _ join: Plan.Join) -> Plan? {
        let width = left.types.count
        let columns = join.columnsRead(width: width)
        func waiting(_ side: Plan, read: Set<Int>, isOptional: Bool) -> Side? {
            if mode == .adHoc { return Side(side, read: read, isOptional: isOptional, takesDocuments: false) }
            return isOptional ? Side(side, read: read, isOptional: true, takesDocuments: true) : nil
        }
        let first = waiting(left, read: columns.left, isOptional: join.kind == .full)
        let second =
            join.kind.isWide ? waiting(right, read: columns.right, isOptional: join.kind != .inner) : nil
        guard first != nil || second != nil else { return nil }
        let (leftPlan, rightPlan) = (first?.plan ?? left, second?.plan ?? right)
        let shift = leftPlan.types.count
        let moved = join.mappingColumns(
            width: width, to: shift, left: { first?.outputs[$0].columnIndex ?? $0 },
            right: { second?.outputs[$0].columnIndex ?? $0 })
        let own = first?.outputs ?? left.columns
        let others = (second?.outputs ?? right.columns).map { $0.mappingColumns { $0 + shift } }
        return .project(.join(leftPlan, rightPlan, moved), join.kind.isWide ? own + others : own)
    }

    /// A side without the values that wait.
    private struct Side {
        var plan: Plan
        /// The columns that the side had, over those that it has now.
        var outputs: [Expression]

        /// nil if no value waits. Those that the join reads cannot wait. A value from a document, such as `jsonb`, only
        /// waits with `takesDocuments` or if the join keeps the document anyway, because it may be much larger.
        init?(_ side: Plan, read: Set<Int>, isOptional: Bool, takesDocuments: Bool) {
            guard case .project(let source, let expressions) = side else { return nil }
            let late = Set(
                expressions.indices.filter { index in
                    let value = expressions[index]
                    return !read.contains(index) && value.mayFail && !value.isVolatile
                        && (takesDocuments || value.inputs.allSatisfy { !$0.isDocument || expressions.contains($0) })
                })
            if late.isEmpty { return nil }
            let kept = expressions.indices.filter { !late.contains($0) }
            var list = kept.map { expressions[$0] }
            func column(_ value: Expression) -> Expression {
                let place = list.firstIndex(of: value) ?? list.count
                if place == list.count { list.append(value) }
                return .column(place, type: value.type)
            }
            var outputs = kept.enumerated().reduce(into: [Int: Expression]()) { places, column in
                places[column.element] = .column(column.offset, type: expressions[column.element].type)
            }
            for index in late.sorted() {
                let value = expressions[index]
                let behind = value.rewriting { $0.columnIndex == nil ? nil : column($0) }
                if !isOptional || Self.staysNull(value) {
                    outputs[index] = behind
                    continue
                }
                // A row that is left out has no value, whatever is made of NULLs.
                let isThere = column(.literal(.boolean(true), type: .boolean))
                outputs[index] = .branches(
                    [Expression.Branch(condition: isThere, value: behind)],
                    otherwise: .literal(.null, type: value.type),
                    type: value.type)
            }
            plan = .project(source, list)
            self.outputs = expressions.indices.compactMap { outputs[$0] }
        }

        /// Whether a value is NULL where all its columns are, and no part of it fails there.
        private static func staysNull(_ value: Expression) -> Bool {
            NullRejection.isNull(value, whereNull: value.columnsUsed) && !value.children.contains(where: mayFailOfNull)
        }

        /// Whether a part may fail where all its columns are NULL.
        private static func mayFailOfNull(_ part: Expression) -> Bool { part.mayFail && !staysNull(part) }
    }
}

extension Expression {
    /// Whether the expression is of a type whose values may be long and have parts.
    fileprivate var isDocument: Bool { [.jsonb, .json, .bytea].contains(type) || type.element != nil }
}
