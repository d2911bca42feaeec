internal import Dataflow

/// A user can change a view so that the new query applies only to later records. ``PlanMerge`` must then compare the
/// old query's plan with the new one, and two plans can do the same although they nest their filters and projections
/// differently. A `Stage` is the normal form that hides this difference: a chain of filters and projections, flattened
/// into one list of conditions and one list of values over the operation below the chain, the `core`.
///
/// The file also has the expression helpers that this comparison uses, and the error that refuses such a change.
struct Stage: Equatable {
    private(set) var core: Plan
    /// The conditions, in the order in which they are checked.
    private(set) var conditions: [Expression] = []
    private(set) var values: [Expression]

    init(_ plan: Plan) throws(Failure) {
        switch plan {
        case .shared(let input, _): try self.init(input)
        case .filter(let input, let condition):
            try self.init(input)
            conditions += try [condition].composed(with: values)[0].conjuncts
        case .project(let input, let expressions):
            try self.init(input)
            values = try expressions.composed(with: values)
        default: self.init(core: plan)
        }
    }

    private init(core: Plan) {
        self.core = core
        values = core.columns
    }

    var plan: Plan { .project(.filtered(core, conditions), values) }
}

extension [Expression] {
    /// The limit on the nodes of composed expressions. Each projection can double the size of the expressions above it.
    private static let partsMax: Int = 50_000

    /// The same expressions over the input of `values`. Nothing in them is shared, so equal logic gives equal trees.
    func composed(with values: [Expression]) throws(Failure) -> [Expression] {
        let composed: [Expression] = map { $0.withoutSharing().over(values) }
        var open: [Expression] = composed
        var parts = 0
        while let part: Expression = open.popLast() {
            parts += 1
            guard parts <= Self.partsMax else { throw .noStart("its expressions are too large") }
            open += part.children
        }
        return composed
    }
}

extension Expression {
    static func boolean(_ value: Bool) -> Expression { .literal(.boolean(value), type: .boolean) }

    /// NULL of the same type.
    var null: Expression { .literal(.null, type: type) }

    /// Replaces each column by its value. Neither side may have shared values.
    func over(_ values: [Expression]) -> Expression { rewriting { $0.columnIndex.map { values[$0] } } }

    /// The columns that the expression reads, in the order in which they appear.
    var columnsInOrder: [Int] { inputs.compactMap(\.columnIndex) }

    /// Casts the number to a wider numeric type. Returns nil if `type` cannot hold all values of the present type.
    func widened(to type: DataType) -> Expression? {
        let order: [DataType] = [.smallint, .integer, .bigint, .numeric]
        guard type != self.type else { return self }
        guard let from: Int = order.firstIndex(of: self.type), order.dropFirst(from).contains(type) else { return nil }
        return cast(to: type)
    }

    func cast(to type: DataType) -> Expression? {
        FunctionRegistry.cast(from: self.type, to: type).map { .call($0.functionKey, [self], type: type) }
    }

    fileprivate func withoutSharing(_ shared: [Expression] = []) -> Expression {
        rewriting { part in
            switch part {
            case .slot(.shared, let number, _): return shared[number]
            case .call(Self.sharingKey, let operands, _):
                return operands.last?.withoutSharing(shared + operands.dropLast().map { $0.withoutSharing(shared) })
            default: return nil
            }
        }
    }
}

extension Failure {
    /// The error for a view whose new query cannot be applied to later records only. The reason completes the sentence
    /// "…, because".
    static func noStart(_ reason: String) -> Failure { Failure(.featureNotSupported, reason) }
}
