internal import Dataflow

// Applications send conditions like `id IN (1, 2, …)` with thousands of items. Compiling one comparison for each item
// would make the query plan large and slow. So for a long list, this file collects the constant items into arrays, in
// which the running query looks values up with a hash table. The *subjects* are the values to the left of `IN`: one, or
// several for `(a, b) IN (…)`.

extension ExpressionBinder {
    /// Up to this many items, comparing a batch with each item is as fast as looking it up.
    private static let shortListMax: Int = 32

    /// Binds `IN` with a long list of values or of rows. Returns nil for any other expression.
    func longList(_ syntax: ExpressionSyntax) throws(Failure) -> Expression? {
        guard case .isIn(let operand, let items, let negated) = syntax.kind, items.count > Self.shortListMax,
            !WrittenPlan.isWanted
        else { return nil }
        let fields: [ExpressionSyntax] = operand.rowFields ?? [operand]
        let isRow: Bool = operand.rowFields != nil
        guard (1...Expression.listFieldsMax).contains(fields.count),
            !isRow || items.allSatisfy({ $0.rowFields?.count == fields.count })
        else { return nil }
        let test: Expression = try .sharing(try bindAll(fields), uses: items.count) { subjects throws(Failure) in
            var list = ListTests(subjects, self, at: syntax.location)
            for item in items { try list.add(try bindAll(isRow ? item.rowFields ?? [] : [item])) }
            return list.test
        }
        return negated ? .not(ConstantFolding.fold(test)) : test
    }
}

/// Collects the comparisons of a value, or of the fields of a row, with the items of a list.
private struct ListTests {
    /// An equality, whose operands have the same type.
    private typealias Equality = (key: String, subject: Expression, value: Expression)

    private let subjects: [Bound]
    private let binder: ExpressionBinder
    private let location: Int
    /// For each field, the last equality with an item of each type. Choosing an operator takes much longer than a cast.
    private var known: [[DataType?: Equality]]
    /// Items of different types may need different casts of the subjects. Those with the same casts share a list.
    private var lists: [(subjects: [Expression], fields: [[Expression]])] = []
    private var listsBySubjects: [[Expression]: Int] = [:]
    /// The tests of the items that are not constant, or are arrays themselves.
    private var others: [Expression] = []

    init(_ subjects: [Bound], _ binder: ExpressionBinder, at location: Int) {
        self.subjects = subjects
        self.binder = binder
        self.location = location
        known = subjects.map { _ in [:] }
    }

    /// Whether the subjects equal any item.
    var test: Expression {
        let lookups: [Expression] = lists.map { subjects, fields in
            let arrays: [Expression] = zip(subjects, fields).map { .array(of: $1, type: $0.type) }
            let key: String =
                subjects.count == 1 ? "= any(\(subjects[0].type.name),\(arrays[0].type.name))" : Expression.listKey
            return ConstantFolding.fold(.call(key, subjects + arrays, type: .boolean))
        }
        return ConstantFolding.fold(.or(lookups + others))
    }

    /// - Parameter item: a value for each subject.
    mutating func add(_ item: [Bound]) throws(Failure) {
        var equalities: [Equality] = []
        for field in subjects.indices { equalities.append(try equality(of: field, with: item[field])) }
        let isListed: Bool = equalities.allSatisfy { _, subject, value in
            subject.type == value.type && value.type.element == nil && value.isFoldable
        }
        guard isListed else {
            let tests: [Expression] = equalities.map { .call($0.key, [$0.subject, $0.value], type: .boolean) }
            return others.append(ConstantFolding.fold(.and(tests.map(ConstantFolding.fold))))
        }
        let compared: [Expression] = equalities.map(\.subject)
        let place: Int = listsBySubjects[compared] ?? lists.count
        if place == lists.count {
            listsBySubjects[compared] = place
            lists.append((compared, compared.map { _ in [] }))
        }
        for field in equalities.indices { lists[place].fields[field].append(equalities[field].value) }
    }

    private mutating func equality(of field: Int, with item: Bound) throws(Failure) -> Equality {
        let hasPlainTypes: Bool = subjects[field].ownType == nil && item.ownType == nil
        if hasPlainTypes, let last: Equality = known[field][item.type],
            let value: Expression = try Coercion.coerce(item, to: last.value.type)
        {
            return (last.key, last.subject, value)
        }
        guard case .call(let key, let operands, _) = try binder.operation("=", [subjects[field], item], location) else {
            throw Failure(.internalError, "a comparison is not a call", at: location)
        }
        let found: Equality = (key, operands[0], operands[1])
        if hasPlainTypes { known[field][item.type] = found }
        return found
    }
}

extension ExpressionSyntax {
    /// The fields of `(a, b)`. nil for other expressions.
    var rowFields: [ExpressionSyntax]? { if case .row(let fields) = kind { fields } else { nil } }
}

extension Expression {
    /// `ARRAY[…]` of values of this type, which is no array. It is a literal if all of them are.
    static func array(of values: [Expression], type element: DataType) -> Expression {
        let literals: [Datum] = values.compactMap(\.literalValue)
        guard literals.count < values.count else {
            return .literal(.array(literals, element), type: .array(of: element))
        }
        let types: String = values.map(\.type.name).joined(separator: ",")
        return .call("{}(\(types))", values, type: .array(of: element))
    }

    /// Whether it is `ARRAY[…]` of values that are no arrays.
    var isArrayOfScalars: Bool {
        guard case .call(let key, let values, _) = self, key.hasPrefix("{}("), let first = values.first else {
            return false
        }
        return first.type.element == nil
    }

    /// Whether it is a literal, or becomes one with the values of the parameters unless it fails.
    fileprivate var isFoldable: Bool {
        literalValue != nil || readsParameters && isConstant && !readsClock && !callsSystem && pluginKeys.isEmpty
    }
}
