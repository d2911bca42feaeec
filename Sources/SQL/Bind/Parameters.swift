package import Dataflow
internal import Synchronization

/// A client prepares a statement such as `SELECT … WHERE id = $1` once, and runs it with many values. This class tracks
/// the parameters while the statement is compiled. It deduces their types, and notes whether the plan depends on their
/// values, so that the plan can be cached and reused. The extensions at the end put the values into a finished plan.
///
/// A parameter stays in the plan as a call without operands, so the plan serves all values. Only where the planner
/// needs a constant, as after the LIMIT of a sub-query, is the value used. That parameter is then *fixed*: the plan is
/// valid only while the parameter has this value. Session values that row-level security policies read, such as
/// `current_user`, can become further parameters, so that one plan serves all users.
package final class Parameters: Sendable {
    @TaskLocal static var current: Parameters?

    private struct State {
        var types: [ColumnSchema?]
        /// The uses of parameters that have no type yet: each parameter's index, by the use's location in the text.
        var open: [Int: Int] = [:]
        var used: Set<Int> = []
        var fixed: [Int: Datum] = [:]
        var isExact: Bool = true
        var hasMixedTypes: Bool = false
        /// The session values that policies read, with their present values. nil if such values go into the plan as
        /// literals.
        var session: [(argument: SessionArgument, value: Datum)]?
        var readsRoles: Bool = false
        var page = PageParameters()
    }

    private let state: Mutex<State>
    /// nil if the statement is only described.
    private let values: [Datum]?
    /// Whether all values are put in at once, which makes a plan for one run.
    private let areLiterals: Bool

    /// A nil in `types` means that the type is deduced from where the parameter is used.
    package init(_ types: [ColumnSchema?], values: [Datum]? = nil, areLiterals: Bool = false) {
        state = Mutex(State(types: types))
        (self.values, self.areLiterals) = (values, areLiterals)
    }

    /// Like the other initializer, but session values that policies read become further parameters, so that the plan
    /// serves all users.
    package convenience init(forAllSessions types: [ColumnSchema?], values: [Datum]?) {
        self.init(types, values: values)
        state.withLock { $0.session = [] }
    }

    /// The session values that became further parameters, in the order of their numbers.
    package var sessionArguments: [SessionArgument] { state.withLock { $0.session?.map(\.argument) ?? [] } }

    /// Whether the plan has the names of the user's roles in it.
    package var readsRoles: Bool { state.withLock { $0.readsRoles } }

    /// The parameters that stand for the query's own LIMIT and OFFSET. The plan has 1 for these.
    package var page: PageParameters { state.withLock { $0.page } }

    /// Notes that a parameter is the count of the query's own LIMIT or OFFSET. Returns false if the count cannot stay a
    /// parameter, so that the plan must contain its value.
    func takesAsArgument(_ count: Expression, isOffset: Bool) -> Bool {
        state.withLock { state in
            guard state.session != nil, let index: Int = count.unwidened.parameterIndex, index < state.types.count
            else { return false }
            if isOffset { state.page.offset = index } else { state.page.limit = index }
            return true
        }
    }

    /// Whether a parameter stands in places that ask for different types. A quoted text could have each of them.
    package var hasMixedTypes: Bool {
        state.withLock { state in
            state.hasMixedTypes || state.open.values.contains { (state.types[$0]?.type ?? .text) != .text }
        }
    }

    /// The parameter that stands for a value of the session. nil if the plan must have the value itself.
    func parameter(for argument: SessionArgument, value: Datum) -> Expression? {
        state.withLock { state in
            guard let known = state.session else { return nil }
            let place: Int = known.firstIndex { $0.argument == argument } ?? known.count
            if place == known.count { state.session?.append((argument, value)) }
            return .parameter(state.types.count + place, type: .text)
        }
    }

    func noteRoles() { state.withLock { $0.readsRoles = true } }

    /// Whether a plan that depends on the ``fixed`` values is valid for `values`. The bytes are compared, because `==`
    /// treats some different texts and numbers as equal.
    package static func values(_ values: [Datum], have fixed: [Int: Datum]) -> Bool {
        fixed.allSatisfy { index, known in
            if known.isNull || values[index].isNull { return known.isNull && values[index].isNull }
            return ValueBytes.withRaw(of: known) { raw in
                ValueBytes.withRaw(of: values[index]) { raw.elementsEqual($0) }
            }
        }
    }

    /// The types after binding. A parameter whose place asks for no type is a text. nil for one that is never used.
    package var types: [ColumnSchema?] {
        state.withLock { state in
            state.types.enumerated().map { $1 ?? (state.used.contains($0) ? ColumnSchema(name: "", type: .text) : nil) }
        }
    }

    /// The values that the plan depends on. nil if the plan is only good for describing the statement.
    package var fixed: [Int: Datum]? {
        state.withLock { state in
            let fits: Bool = state.open.values.allSatisfy { (state.types[$0]?.type ?? .text) == .text }
            return state.isExact && fits ? state.fixed : nil
        }
    }

    static func bound(_ number: Int, at location: Int) throws(Failure) -> Bound {
        guard let bound: Bound = current?.bound(number - 1, at: location) else {
            throw Failure(.undefinedParameter, "there is no parameter $\(number)", at: location)
        }
        return bound
    }

    private func bound(_ index: Int, at location: Int) -> Bound? {
        state.withLock { state in
            guard state.types.indices.contains(index) else { return nil }
            state.used.insert(index)
            guard let type: DataType = state.types[index]?.type else {
                state.open[location] = index
                return Bound(expression: .parameter(index, type: .text), isUnknown: true, location: location)
            }
            let own: TypeModifier? = TypeLabel(modifier: state.types[index]?.modifier).ownType
            let value: Expression =
                if areLiterals, let values { .literal(values[index], type: type) } else {
                    .parameter(index, type: type)
                }
            return Bound(
                expression: Coercion.applying(own, to: value, isExplicit: false), location: location, ownType: own)
        }
    }

    /// Notes that an untyped parameter stands where a value of `type` is needed. The first such place decides its type.
    func deduce(_ index: Int, at location: Int, as type: DataType, _ modifier: TypeModifier?) -> Expression {
        state.withLock { state in
            state.open[location] = nil
            if state.types[index] == nil { state.types[index] = ColumnSchema(name: "", type: type, modifier: modifier) }
            if state.types[index]?.type != type {
                state.isExact = false
                state.hasMixedTypes = true
            }
        }
        return Coercion.applying(
            TypeLabel(modifier: modifier).ownType, to: .parameter(index, type: type), isExplicit: false)
    }

    /// Deduces a parameter's type from a cast to a type of PostgreSQL's catalogue, such as `oid`.
    func deduce(_ index: Int, as alias: PostgresType, isArray: Bool) {
        var column: ColumnSchema = ColumnSchema(name: "", type: isArray ? .array(of: alias.type) : alias.type)
        column.alias = alias.oid
        state.withLock { if $0.types.indices.contains(index), $0.types[index] == nil { $0.types[index] = column } }
    }

    /// The constant that the planner needs. While describing, it is any plausible value.
    func settled(_ expression: Expression) -> Expression {
        guard let values else {
            state.withLock { $0.isExact = false }
            let type: DataType = expression.type
            if type == .interval { return .literal(.interval(Interval(microseconds: 1_000_000)), type: type) }
            guard type.isNumeric else { return .literal(.null, type: type) }
            return ConstantFolding.fold(
                .call(Cast.functionName(to: type) + "(text)", [.literal(.text("1"), type: .text)], type: type))
        }
        return expression.rewriting { part in
            guard let index: Int = part.parameterIndex else { return nil }
            let value: Datum = state.withLock { state in
                let value = index < values.count ? values[index] : state.session?[index - values.count].value ?? .null
                state.fixed[index] = value
                return value
            }
            return .literal(value, type: part.type)
        }
    }
}

/// The numbers of the parameters after a query's own LIMIT and OFFSET, from 0.
package struct PageParameters: Sendable {
    package var limit: Int?
    package var offset: Int?

    package var indices: [Int] { [limit, offset].compactMap(\.self) }

    /// The LIMIT and OFFSET of a plan with these values. nil if one is negative.
    package func counts(of plan: QueryPlan, _ values: [Datum]) -> (limit: Int?, offset: Int)? {
        func number(_ index: Int) -> Int? {
            switch values[index] {
            case .smallint(let value): Int(value)
            case .integer(let value): Int(value)
            case .bigint(let value): Int(value)
            default: nil
            }
        }
        var counts: (limit: Int?, offset: Int) = (plan.limit, plan.offset)
        if let limit { counts.limit = number(limit) }
        if let offset { counts.offset = number(offset) ?? 0 }
        return counts.limit ?? 0 >= 0 && counts.offset >= 0 ? counts : nil
    }
}

extension Expression {
    /// `index` counts from 0.
    static func parameter(_ index: Int, type: DataType) -> Expression { .call("$\(index + 1)", [], type: type) }

    package var parameterIndex: Int? {
        guard case .call(let key, let operands, _) = self, operands.isEmpty, key.utf8.first == UInt8(ascii: "$") else {
            return nil
        }
        return Int(key.dropFirst()).map { $0 - 1 }
    }

    package var readsParameters: Bool { parameterIndex != nil || children.contains(where: \.readsParameters) }

    /// The expression with these values for its parameters. What becomes constant by that is computed.
    package func given(_ values: [Datum]) -> Expression { changed(by: values) ?? self }

    private func changed(by values: [Datum]) -> Expression? {
        if let index: Int = parameterIndex { return .literal(values[index], type: type) }
        var (operands, isChanged): ([Expression], Bool) = (children, false)
        for place in operands.indices {
            if let changed: Expression = operands[place].changed(by: values) {
                (operands[place], isChanged) = (changed, true)
            }
        }
        return isChanged ? ConstantFolding.fold(with(children: operands)) : nil
    }
}

extension QueryPlan {
    /// The plan with these values for its parameters.
    package func given(_ values: [Datum]) -> QueryPlan {
        guard !values.isEmpty else { return self }
        var plan: QueryPlan = self
        for place in graph.nodes.indices {
            plan.graph.nodes[place].kind = graph.nodes[place].kind.mapping { $0.given(values) }
        }
        plan.recursions = recursions?.map {
            Recursion(
                name: $0.name, base: $0.base.given(values), step: $0.step.given(values), isDistinct: $0.isDistinct)
        }
        return plan
    }
}
