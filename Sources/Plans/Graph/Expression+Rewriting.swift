// Generic ways to rebuild an expression tree, so that code which replaces some parts need not handle every case of
// `Expression`.

extension Expression {
    /// The same operation with other operands. `children` must have as many as ``children``.
    package func with(children: [Expression]) -> Expression {
        switch self {
        case .column, .slot, .literal: return self
        case .call(let key, _, let type): return .call(key, children, type: type)
        case .and: return .and(children)
        case .or: return .or(children)
        case .coalesce(_, let type): return .coalesce(children, type: type)
        case .not: return .not(children[0])
        case .isNull: return .isNull(children[0])
        case .branches(let branches, _, let type):
            let pairs = branches.indices.map { Branch(condition: children[$0 * 2], value: children[$0 * 2 + 1]) }
            return .branches(pairs, otherwise: children[branches.count * 2], type: type)
        }
    }

    /// Replaces expressions from the top down. If `replace` returns an expression, it is used. Otherwise the operands
    /// are examined.
    package func rewriting(_ replace: (Expression) -> Expression?) -> Expression {
        if let replaced = replace(self) { return replaced }
        let children = children
        return children.isEmpty ? self : with(children: children.map { $0.rewriting(replace) })
    }

    /// Renumbers the columns.
    package func mappingColumns(_ number: (Int) -> Int) -> Expression {
        rewriting { expression in
            guard case .column(let index, let type) = expression else { return nil }
            return .column(number(index), type: type)
        }
    }
}
