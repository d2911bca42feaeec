package import Dataflow

/// The compiler often substitutes one expression into another, as when it merges two select lists. If `x + x` is
/// applied to `y + y`, and so on, the tree doubles at each level, and a short statement could fill the memory.
///
/// This extension substitutes without that growth. A value that is used several times is copied while the copies are
/// small, because the optimiser's rules can analyse only plain trees. A larger value is *shared*: it stands once, like
/// a `let` binding, and its uses refer to it by number. See ``Expression/sharingKey``.
extension Expression {
    /// The nodes that the copies of one value may add.
    private static let copiesMax: Int = 200
    /// The limit on copies in places where the planner must see all parts: beside `now()`, and beside functions with
    /// effects.
    private static let plainCopiesMax: Int = 2_000

    /// Whether the expression has more than this number of nodes. The count stops at the limit.
    func exceeds(_ nodes: Int) -> Bool {
        var left: Int = nodes
        func fits(_ part: Expression) -> Bool {
            left -= 1
            return left >= 0 && part.children.allSatisfy(fits)
        }
        return !fits(self)
    }

    private func isCostly(usedTimes uses: Int, _ limit: Int = copiesMax) -> Bool {
        uses > 1 && exceeds(limit / (uses - 1) + 1)
    }

    /// Whether values, each with the number of its uses, must stand once in this expression.
    private func mustShare(_ values: [(value: Expression, uses: Int)]) -> Bool {
        !(values.map(\.value) + [self]).contains { $0.readsClock || $0.hasEffect }
            || values.contains { $0.value.isCostly(usedTimes: $0.uses, Self.plainCopiesMax) }
    }

    /// Returns the expression that `make` builds of the operands. `make` may use each operand up to `uses` times.
    static func sharing(_ operands: [Bound], uses: Int, _ make: ([Bound]) throws(Failure) -> Expression)
        throws(Failure) -> Expression
    {
        var values: [Expression] = []
        let named: [Bound] = operands.map { operand in
            let value: Expression = operand.expression
            // A column with a cast stays in sight of indexes, however long the list is that it is compared with.
            guard value.exceeds(4), value.isCostly(usedTimes: uses) else { return operand }
            values.append(value)
            return Bound(
                expression: .slot(.shared, values.count - 1, type: value.type), location: operand.location,
                ownType: operand.ownType)
        }
        let body: Expression = try make(named)
        guard !values.isEmpty else { return body }
        if body.mustShare(values.map { ($0, uses) }) { return .call(sharingKey, values + [body], type: body.type) }
        return body.replacingInputs { input, depth in
            guard case .slot(.shared, let number, _) = input, number >= depth else { return nil }
            return values[number - depth]
        }
    }

    /// Puts expressions in the places of columns.
    package func substituting(_ expressions: [Expression]) -> Expression {
        var uses: [Int: Int] = [:]
        forEachInput { if let index: Int = $0.columnIndex, index < expressions.count { uses[index, default: 0] += 1 } }
        // No rule sees through what is shared already, so more copies would be of no use.
        let limit: Int = if case .call(Self.sharingKey, _, _) = self { 0 } else { Self.copiesMax }
        var shared: [Int] = uses.filter { expressions[$0.key].isCostly(usedTimes: $0.value, limit) }.keys.sorted()
        if !shared.isEmpty, !mustShare(shared.map { (expressions[$0], uses[$0] ?? 0) }) { shared = [] }
        let body: Expression = replacingInputs { input, depth in
            guard let index: Int = input.columnIndex, index < expressions.count else { return nil }
            let value: Expression = expressions[index]
            return shared.firstIndex(of: index).map { .slot(.shared, depth + $0, type: value.type) } ?? value
        }
        return shared.isEmpty ? body : .call(Self.sharingKey, shared.map { expressions[$0] } + [body], type: body.type)
    }

    /// Replaces columns and slots. `replace` is also told how many values the expression itself shares at that place.
    private func replacingInputs(depth: Int = 0, _ replace: (Expression, Int) -> Expression?) -> Expression {
        let parts: [Expression] = children
        guard !parts.isEmpty else { return replace(self, depth) ?? self }
        let own: Int = if case .call(Self.sharingKey, _, _) = self { parts.count - 1 } else { 0 }
        return with(
            children: parts.indices.map { place in
                parts[place].replacingInputs(depth: place == parts.count - 1 ? depth + own : depth, replace)
            })
    }
}
