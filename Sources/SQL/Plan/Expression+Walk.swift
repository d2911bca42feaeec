internal import Dataflow

// Helpers that walk an expression's tree for the binder and the optimiser: which columns and slots it reads, whether it
// is constant, and whether it has side effects. A slot is a numbered placeholder, such as for a column of an outer
// query.

extension Expression {
    /// Replaces the slots of one kind by expressions. A slot stays if `value` returns nil for it.
    func filling(_ slot: Slot, _ value: (Int) -> Expression?) -> Expression {
        rewriting { expression in
            guard case .slot(slot, let number, _) = expression else { return nil }
            return value(number)
        }
    }

    var columnsUsed: Set<Int> {
        var used: Set<Int> = []
        forEachInput { if case .column(let index, _) = $0 { used.insert(index) } }
        return used
    }

    /// The columns that the expression reads, as expressions.
    var inputs: [Expression] {
        var found: [Expression] = []
        forEachInput { if case .column = $0, !found.contains($0) { found.append($0) } }
        return found
    }

    /// The numbers of the slots of a kind.
    func slots(_ slot: Slot) -> Set<Int> {
        var used: Set<Int> = []
        forEachInput { if case .slot(slot, let number, _) = $0 { used.insert(number) } }
        return used
    }

    var isConstant: Bool { readsOnly() && !isVolatile }

    /// Whether the expression calls a function that changes a session. It must be computed even if nothing reads its
    /// value.
    var hasEffect: Bool { isEffect || children.contains(where: \.hasEffect) }

    var isEffect: Bool {
        if case .call(let key, _, _) = self { Self.effects.contains(where: key.hasPrefix) } else { false }
    }

    private static let effects: [String] = [
        "pg_advisory_", "pg_try_advisory_", "set_config(", "setval(", "nextval(", "pg_cancel_backend(",
        "pg_terminate_backend(",
    ].map { SystemSignature.keyPrefix + $0 }

    /// Whether nothing is read but slots of these kinds.
    func readsOnly(_ slots: Slot...) -> Bool {
        var isOnly = true
        forEachInput {
            if case .slot(let slot, _, _) = $0, slots.contains(slot) { return }
            isOnly = false
        }
        return isOnly
    }

    /// Calls `body` with each column and slot, except for the values that it shares itself.
    func forEachInput(sharing own: Int = 0, _ body: (Expression) -> Void) {
        switch self {
        case .slot(.shared, let number, _) where number < own: return
        case .column, .slot: body(self)
        case .call(Self.sharingKey, let operands, _):
            for value in operands.dropLast() { value.forEachInput(sharing: own, body) }
            operands.last?.forEachInput(sharing: own + operands.count - 1, body)
        default: for child in children { child.forEachInput(sharing: own, body) }
        }
    }

    /// Whether the expression calls a function anywhere.
    func calls(_ key: String) -> Bool {
        if case .call(key, _, _) = self { return true }
        return children.contains { $0.calls(key) }
    }

    var columnIndex: Int? {
        if case .column(let index, _) = self { return index }
        return nil
    }

    var literalValue: Datum? {
        if case .literal(let datum, _) = self { return datum }
        return nil
    }
}

extension Sequence<Expression> {
    /// The numbers of the slots of a kind in any of them.
    func slots(_ slot: Slot) -> Set<Int> { reduce(into: []) { $0.formUnion($1.slots(slot)) } }
}

extension Expression {
    /// Comparison operators, and what they become when the sides are swapped.
    static let mirrored = ["<": ">", "<=": ">=", ">": "<", ">=": "<=", "=": "="]
}
