internal import Dataflow

/// An optimiser rule that turns `FROM a, b, c WHERE a.x = b.x AND …`, a cross product with conditions, into joins on
/// keys, so that not every combination of rows is formed. The equalities may come from ON, USING or WHERE.
/// ``FilterPushdown`` calls it.
///
/// The relations are joined in the order that ``JoinOrder`` considers best. A condition on one relation is checked
/// before the joins. Any other condition is checked by the first join that has all of its columns.
enum JoinKeys {
    /// One relation of the product.
    private struct Part {
        var plan: Plan
        /// The relation's columns, numbered among the columns of all relations.
        var columns: Range<Int>
        /// The relation's position in the statement's text, or −1 if that is unknown.
        var location = -1
    }

    static func join(_ product: Plan, _ given: [Expression]) throws(Failure) -> Plan {
        var conditions: [Expression] = []
        var parts: [Part] = []
        let shown: [Int] = flatten(product, &parts, &conditions)
        conditions += given.map { $0.mappingColumns { shown[$0] } }
        // Whether there is only one row is checked for the outer rows. Below the join, rows that nobody needs could
        // cause the error.
        let checks = conditions.filter { $0.calls(SingleRow.functionKey) }
        conditions = PredicateTransitivity.apply(conditions.filter { !$0.calls(SingleRow.functionKey) })
        var open: [Expression] = []
        var own = [[Expression]](repeating: [], count: parts.count)
        for condition in conditions {
            let used = condition.columnsUsed
            if let index = parts.firstIndex(where: { part in used.allSatisfy { part.columns.contains($0) } }) {
                let shift = parts[index].columns.lowerBound
                own[index].append(condition.mappingColumns { $0 - shift })
            } else {
                open.append(condition)
            }
        }
        for index in parts.indices { parts[index].plan = try FilterPushdown.push(own[index], into: parts[index].plan) }

        var rest = JoinOrder.ordered(parts.map(\.plan), parts.map(\.columns), open).map { parts[$0] }
        let first = rest.removeFirst()
        var plan = first.plan
        // Where each column of the product is in `plan`.
        var place: [Int: Int] = [:]
        for column in first.columns { place[column] = column - first.columns.lowerBound }
        while !rest.isEmpty {
            let connected = rest.firstIndex { part in
                open.contains { Self.isEquality($0, place, part.columns) }
            }
            plan = attach(rest.remove(at: connected ?? 0), to: plan, &place, &open)
        }
        let types = product.types
        return .project(
            .filtered(plan, (open + checks).map { $0.mappingColumns { place[$0] ?? $0 } }),
            zip(shown, types).map { .column(place[$0] ?? $0, type: $1) })
    }

    /// Splits products into their relations, even below conditions and plain selections of columns.
    /// Returns the numbers of the plan's columns.
    private static func flatten(_ plan: Plan, _ parts: inout [Part], _ conditions: inout [Expression]) -> [Int] {
        switch plan {
        case .cross(let left, let right, let location):
            let first: [Int] = flatten(left, &parts, &conditions)
            let count = parts.count
            defer { parts[count].location = location }
            return first + flatten(right, &parts, &conditions)
        case .filter(let input, let condition) where isProduct(plan):
            let later: Int = conditions.count
            let columns: [Int] = flatten(input, &parts, &conditions)
            conditions.insert(
                contentsOf: condition.conjuncts.map { $0.mappingColumns { columns[$0] } }, at: conditions.count - later)
            return columns
        case .project(let input, let values) where isProduct(plan):
            let columns: [Int] = flatten(input, &parts, &conditions)
            return values.compactMap(\.columnIndex).map { columns[$0] }
        default:
            let offset: Int = parts.last?.columns.upperBound ?? 0
            parts.append(Part(plan: plan, columns: offset..<offset + plan.types.count))
            return Array(parts[parts.count - 1].columns)
        }
    }

    /// `isHidden` is set below a selection, where a sub-query may have ended.
    private static func isProduct(_ plan: Plan, isHidden: Bool = false) -> Bool {
        switch plan {
        case .cross: true
        case .filter(.cross, _) where !isHidden: true
        case .filter(let input, let condition):
            !condition.isVolatile && !condition.mayFail && isProduct(input, isHidden: true)
        case .project(let input, let values):
            values.allSatisfy { $0.columnIndex != nil } && isProduct(input, isHidden: true)
        default: false
        }
    }

    /// Joins a relation to the others by all equalities between them. Without equalities it is a product, which
    /// ``ProductRule`` handles.
    private static func attach(_ part: Part, to plan: Plan, _ place: inout [Int: Int], _ open: inout [Expression])
        -> Plan
    {
        var sides = JoinSides(left: plan, right: part.plan)
        let width = plan.types.count
        var known = place
        let shift = part.columns.lowerBound
        for column in part.columns { known[column] = width + column - shift }
        let ready = open.filter { condition in condition.columnsUsed.allSatisfy { known[$0] != nil } }
        open.removeAll { condition in condition.columnsUsed.allSatisfy { known[$0] != nil } }
        var kept: [Expression] = []
        for condition in ready {
            let moved = condition.mappingColumns { known[$0] ?? $0 }
            if !sides.add(moved) { kept.append(moved) }
        }
        let leftPlan = sides.leftPlan(plan)
        let leftCount = leftPlan.types.count
        for column in part.columns { place[column] = leftCount + column - shift }
        var join = Plan.Join(
            kind: .inner, leftKeys: sides.leftKeys, rightKeys: sides.rightKeys, nullSafe: sides.nullSafe,
            location: part.location)
        join.condition = Plan.conjunction(
            kept.map { $0.mappingColumns { $0 < width ? $0 : $0 - width + leftCount } })
        return .join(leftPlan, sides.rightPlan(part.plan), join)
    }

    /// Whether the condition is an equality between columns in `place` and columns of the new relation.
    private static func isEquality(_ condition: Expression, _ place: [Int: Int], _ part: Range<Int>) -> Bool {
        guard let (first, second, _) = JoinSides.equality(condition) else { return false }
        let sides = [first.columnsUsed, second.columnsUsed]
        func isPlaced(_ columns: Set<Int>) -> Bool { !columns.isEmpty && columns.allSatisfy { place[$0] != nil } }
        func isPart(_ columns: Set<Int>) -> Bool { !columns.isEmpty && columns.allSatisfy { part.contains($0) } }
        return isPlaced(sides[0]) && isPart(sides[1]) || isPart(sides[0]) && isPlaced(sides[1])
    }
}
