internal import Dataflow

/// An optimiser rule that copies a comparison with a constant to the columns that equal the compared one. From `a.id =
/// b.id AND a.id < 9` follows `b.id < 9`, so both sides of the join can be filtered, and the join keeps fewer rows.
/// ``JoinKeys`` applies it.
enum PredicateTransitivity {
    static func apply(_ conditions: [Expression]) -> [Expression] {
        var equals: [(Int, Int)] = []
        for condition in conditions {
            guard let (first, second, _) = JoinSides.equality(condition), let a = first.columnIndex,
                let b = second.columnIndex
            else { continue }
            equals += [(a, b), (b, a)]
        }
        guard !equals.isEmpty else { return conditions }
        var result = conditions
        // New conditions are examined, too, so this works for whole chains of equal columns.
        var position = 0
        while position < result.count {
            let condition = result[position]
            position += 1
            let used = condition.columnsUsed
            guard used.count == 1, let column = used.first, OrFactoring.canMove(condition) else { continue }
            if case .isNull = condition { continue }
            for (first, second) in equals where first == column {
                let copy = condition.mappingColumns { _ in second }
                if !result.contains(copy) { result.append(copy) }
            }
        }
        return result
    }
}
