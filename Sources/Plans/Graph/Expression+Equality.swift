// Exact equality of expressions and of graph nodes. The equality that Swift would synthesize takes some different
// literals for the same, such as −0 and 0, so the planner could replace a computation by one with another result.

extension Expression {
    /// Whether both are the same computation, so that the planner and the operators may compute one for the other.
    package static func == (first: Expression, second: Expression) -> Bool {
        switch (first, second) {
        case (.literal(let value, let type), .literal(let other, let otherType)):
            type == otherType && value.isIdentical(to: other)
        case (.column(let index, let type), .column(let other, let otherType)): index == other && type == otherType
        case (.slot(let slot, let number, let type), .slot(let otherSlot, let other, let otherType)):
            slot == otherSlot && number == other && type == otherType
        case (.call(let key, let operands, let type), .call(let otherKey, let others, let otherType)):
            key == otherKey && type == otherType && operands == others
        case (.and(let operands), .and(let others)), (.or(let operands), .or(let others)): operands == others
        case (.not(let operand), .not(let other)), (.isNull(let operand), .isNull(let other)): operand == other
        case (.coalesce(let operands, let type), .coalesce(let others, let otherType)):
            type == otherType && operands == others
        case (.branches(let branches, let otherwise, let type), .branches(let others, let other, let otherType)):
            type == otherType && branches == others && otherwise == other
        default: false
        }
    }
}

extension GraphNode {
    /// Constant rows are compared as literals are.
    package static func == (first: GraphNode, second: GraphNode) -> Bool {
        guard first.id == second.id, first.inputs == second.inputs, first.types == second.types,
            first.owner == second.owner
        else { return false }
        guard case .values(let rows) = first.kind, case .values(let others) = second.kind else {
            return first.kind == second.kind
        }
        return rows.elementsEqual(others) { row, other in row.elementsEqual(other) { $0.isIdentical(to: $1) } }
    }
}

extension Datum {
    /// Whether both are the same value in the same form. Swift's own equality does not say that: it takes −0 for 0, and
    /// an accented letter for a letter with an accent behind it, and a NaN differs from itself.
    fileprivate func isIdentical(to other: Datum) -> Bool {
        switch self {
        case .real(let number):
            guard case .real(let second) = other else { return false }
            return number.bitPattern == second.bitPattern
        case .double(let number):
            guard case .double(let second) = other else { return false }
            return number.bitPattern == second.bitPattern
        case .array(let elements, let type, let starts):
            guard case .array(let others, type, starts) = other else { return false }
            return elements.elementsEqual(others) { $0.isIdentical(to: $1) }
        default: return self == other && heldText.utf8.elementsEqual(other.heldText.utf8)
        }
    }

    /// Empty for a value that is not held as a text.
    private var heldText: String {
        switch self {
        case .text(let text), .character(let text), .json(let text), .jsonb(let text): text
        default: ""
        }
    }
}
