internal import CPlugin

/// The running state of a plug-in's aggregate function for one group. The node keeps this state instead of the group's
/// rows.
///
/// ```swift
/// struct SumOfSquares: ReversibleAccumulator {
///     var sum = 0
///     mutating func add(_ value: Int) { sum &+= value &* value }
///     mutating func remove(_ value: Int) { sum &-= value &* value }
///     func result() -> Int { sum }
/// }
///
/// AggregateFunction("sum_of_squares", SumOfSquares.self)
/// ```
///
/// Rows come in any order, so the result must not depend on it. A sum of `Double`s does, because of rounding: sum whole
/// numbers, or write an ``AggregateFunction`` over all rows.
public protocol Accumulator: Codable, SendableMetatype {
    /// The type of the argument, an ``SQLValue``. For several arguments, use a tuple or a struct of ``SQLValue``s.
    associatedtype Input: SendableMetatype
    /// The type of the aggregate's result.
    associatedtype Result: SQLValue

    /// The state without rows.
    init()

    /// Takes a row in.
    mutating func add(_ input: Input)

    /// The group's value. A thrown error makes the group a dead letter. A group without rows is NULL without a call.
    func result() throws -> Result
}

/// An ``Accumulator`` that can also remove rows. If an accumulator cannot, the node keeps the rows of each group that
/// can lose rows.
public protocol ReversibleAccumulator: Accumulator {
    /// Exactly undoes ``Accumulator/add(_:)``. A removal may come before its addition, so counts may be negative for a
    /// moment.
    mutating func remove(_ input: Input)
}

extension AggregateFunction {
    /// An aggregate that keeps a state for each group. The other parameters are those of a ``ScalarFunction``.
    public init<State: Accumulator>(_ name: String, version: Int = 1, help: String? = nil, _: State.Type) {
        var definition: ItemDefinition = ItemDefinition(
            kind: DATAPRISM_AGGREGATE, name: name, version: version, help: help,
            arguments: RowLayout<State.Input>().fields, results: [Field(nil, State.Result.sqlType)],
            compute: { call in
                let states: ColumnReader = call.input.child(0)
                return call.map { try StateCoding.decode(State.self, states.bytes($0)).result() }
            }, add: State.update { $0.add($1) })
        definition.remove = (State.self as? any ReversibleAccumulator.Type)?.removal
        self.init(definition)
    }
}

extension Accumulator {
    fileprivate static func update(_ change: @escaping @Sendable (inout Self, Input) -> Void) -> ItemDefinition.Compute
    {
        let layout: RowLayout<Input> = RowLayout()
        return { call in
            let (states, lists): (ColumnReader, ColumnReader) = (call.input.child(0), call.input.child(1))
            let rows: [Input] = layout.read(count: lists.child(0).count) { call.input.child($0 + 1).child(0) }
            return call.map { group in
                var state: Self = states.isNull(group) ? Self() : try StateCoding.decode(Self.self, states.bytes(group))
                for row in lists.places(group) { change(&state, rows[row]) }
                return try StateCoding.encode(state)
            }
        }
    }
}

extension ReversibleAccumulator {
    fileprivate static var removal: ItemDefinition.Compute { update { $0.remove($1) } }
}
