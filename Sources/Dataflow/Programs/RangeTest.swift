/// A condition such as `id > $1`, which compares a column with a value, in a ``QueryProgram`` (the fast path for small
/// queries).
///
/// Such a condition can be expressed exactly as a range of the column's values. So the program's filter asks its input
/// only for the rows in that range, and need not evaluate the condition for each row.
struct RangeTest {
    private enum ComparedValue {
        case literal(Column)
        /// The number of one of the program's constants.
        case constant(Int)
    }

    let column: Int
    private let symbol: Substring
    private let value: ComparedValue

    /// Returns nil unless the condition is such a comparison.
    init?(_ condition: Expression) {
        guard case .call(let key, let operands, _) = condition, operands.count == 2,
            operands[0].type == operands[1].type, operands[0].type.comparesAsStored,
            case let written = key.prefix(while: { $0 != "(" }), let mirrored: Substring = RangeFinder.mirrored[written]
        else { return nil }
        let side: Int = if case .column = operands[0] { 0 } else { 1 }
        guard case .column(let index, _) = operands[side] else { return nil }
        if let number: Int = operands[1 - side].constantNumber {
            value = .constant(number)
        } else if case .literal(let datum, let type) = operands[1 - side] {
            value = .literal(Column.repeating(datum, type: type, count: 1))
        } else {
            return nil
        }
        column = index
        symbol = side == 0 ? written : mirrored
    }

    /// Narrows the column's range to the values that meet the condition. `constants` has this run's values.
    func narrow(_ range: inout ColumnRange, _ constants: [Column]) {
        switch value {
        case .literal(let given): range.add(symbol, given)
        case .constant(let number): range.add(symbol, constants[number])
        }
    }
}

extension DataType {
    /// Whether SQL's comparisons of this type are known to agree with the order of stored values (``RowOrder``).
    var comparesAsStored: Bool {
        switch self {
        case .smallint, .integer, .bigint, .text, .uuid, .date, .timestamp, .timestamptz: true
        default: false
        }
    }
}
