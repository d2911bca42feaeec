internal import Dataflow
internal import Synchronization

// The binder turns parsed SQL into typed expressions for a query plan. In `price > '10'` it must find the type of
// `price`, and then read the quoted literal as that type. This file has the two basic tools for that work: `Bound`, an
// expression with what is known of its type, and `Coercion`, which applies PostgreSQL's rules for casts, for literals,
// and for the common type of several operands.

/// An expression after binding, which means that its names are resolved. It has a type, unless it is a quoted string or
/// a NULL: as in PostgreSQL, such a literal stays untyped until ``Coercion`` gives it the type that its context needs.
struct Bound {
    var expression: Expression
    /// A quoted string or NULL without a type. It takes the type that is needed in its place.
    var isUnknown = false
    var location: Int
    /// The type that the value really has if plans hold it as a plainer one, such as an enum, an address or a row that
    /// is held as text. The binder calls these *own types*.
    var ownType: TypeModifier?

    /// nil for an unknown literal.
    var type: DataType? { isUnknown ? nil : expression.type }

    /// The type's name for messages.
    var typeName: String {
        if ownType?.recordFields != nil { return expression.type.element == nil ? "record" : "record[]" }
        guard let own: PostgresType = ownType?.postgresType else { return isUnknown ? "unknown" : expression.type.name }
        return SQLText.typed(own.name)
            + (expression.type == own.type || ownType == .vectorText && expression.type == .text ? "" : "[]")
    }

    static func unknown(_ text: String?, at location: Int) -> Bound {
        Bound(expression: .literal(text.map { .text($0) } ?? .null, type: .text), isUnknown: true, location: location)
    }
}

/// Converts between types as PostgreSQL does.
enum Coercion {
    /// While a view's stored SQL is bound as a part of another query, the time zone and date order in which the view's
    /// literals are read.
    @TaskLocal static var literalStyle: TextStyle?

    /// Whether a value of one type can be converted to another implicitly. nil stands for an unknown literal.
    static func isPossible(from: DataType?, to: DataType, _ context: Cast.Context = .implicit) -> Bool {
        guard let from, from != to else { return true }
        guard let cast = FunctionRegistry.cast(from: from, to: to) else { return false }
        return cast.context <= context
    }

    /// The value converted to the type. nil if the context does not allow this cast. For an unknown literal, the
    /// modifier only decides how it is read and is not applied.
    static func coerce(
        _ bound: Bound, to type: DataType, _ context: Cast.Context = .implicit, modifier: TypeModifier? = nil
    ) throws(Failure) -> Expression? {
        if bound.isUnknown { return try literal(bound, as: type, modifier) }
        let from = bound.expression.type
        if from == type { return bound.expression }
        guard let cast = FunctionRegistry.cast(from: from, to: type), cast.context <= context else { return nil }
        return ConstantFolding.fold(.zoned(cast.functionKey, [bound.expression], type: type))
    }

    /// Reads an unknown literal as a type.
    static func literal(
        _ bound: Bound, as type: DataType, _ modifier: TypeModifier? = nil
    ) throws(Failure) -> Expression {
        if let index: Int = bound.expression.parameterIndex, let parameters: Parameters = Parameters.current {
            return parameters.deduce(index, at: bound.location, as: type, modifier)
        }
        guard case .literal(.text(let text), _) = bound.expression else { return .literal(.null, type: type) }
        if let modifier, modifier.isOwnType {
            let value: Datum = try parse(text, as: type, at: bound.location)
            do { return .literal(try modifier.applied(to: value, isExplicit: false), type: type) } catch {
                throw Failure(error.code, error.message, at: bound.location)
            }
        }
        if type == .text { return .literal(.text(text), type: .text) }
        let style: TextStyle = literalStyle ?? TextStyle.current ?? .standard
        let value: Datum = try style.apply { () throws(Failure) in
            try parse(text, as: type, modifier, at: bound.location)
        }
        if literalStyle == nil {
            ConstantRecorder.current?.note(text, readAs: value, type, in: style, at: bound.location)
        }
        return .literal(value, type: type)
    }

    static func parse(
        _ text: String, as type: DataType, _ modifier: TypeModifier? = nil, at location: Int?
    ) throws(Failure) -> Datum {
        var text = text
        let result = text.withUTF8 { bytes -> Result<Datum, RowError> in
            do throws(RowError) {
                return .success(try TextFormat.parse(bytes, as: type, modifier: modifier))
            } catch {
                return .failure(error)
            }
        }
        switch result {
        case .success(let datum):
            do throws(RowFailure) {
                try Repeats.current?.literals.withLock { growth throws(RowFailure) in
                    try growth.count(inputBytes: text.utf8.count, decodedTo: datum)
                }
            } catch { throw Failure(error.code, error.message, at: location) }
            return datum
        case .failure(let error): throw Failure(error.code, error.message, at: location)
        }
    }

    /// Fits values to `numeric(p,s)`, `varchar(n)` and so on. Texts are cut only in casts that the user wrote.
    static func applying(_ modifier: TypeModifier?, to expression: Expression, isExplicit: Bool) -> Expression {
        guard let modifier else { return expression }
        let type = expression.type
        func integer(_ value: Int) -> Expression { .literal(.integer(Int32(clamping: value)), type: .integer) }
        let explicit = Expression.literal(.boolean(isExplicit), type: .boolean)
        let call: Expression =
            switch modifier {
            case .numeric(let numeric):
                .call(
                    "numeric_scale(\(type.name),integer,integer)",
                    [expression, integer(numeric.precision), integer(numeric.scale)], type: type)
            case .enumeration(let own): own.checking(expression)
            case .inet, .cidr: .network(modifier == .inet ? "inet" : "cidr", [expression], type: type)
            case .record, .upstream: expression
            case .vector(let count):
                .call(
                    "\(VectorFunctions.prefix)check(\(type.name),integer)", [expression, integer(count ?? 0)],
                    type: type)
            case .vectorText: .call("\(VectorFunctions.prefix)text(\(type.name))", [expression], type: type)
            case .searchVector: .search("vector", [expression])
            case .searchQuery: .search("query", [expression])
            case .length(let length):
                .call("cast_length(\(type.name),integer,boolean)", [expression, integer(length), explicit], type: type)
            case .fraction(let digits):
                .call("cast_fraction(\(type.name),integer)", [expression, integer(digits)], type: type)
            case .fields(let fields):
                .call(
                    "cast_fields(\(type.name),integer,integer)",
                    [expression, integer(fields.last.rawValue), integer(fields.digits)], type: type)
            }
        return ConstantFolding.fold(call)
    }

    /// The common type of the operands of CASE, COALESCE, VALUES, UNION and so on.
    static func commonType(_ operands: [Bound], in construct: String) throws(Failure) -> DataType {
        var found: DataType?
        for operand in operands {
            guard let type = operand.type else { continue }
            guard let current = found else {
                found = type
                continue
            }
            if current == type { continue }
            guard Resolution.category(current) == Resolution.category(type) else {
                throw Failure(
                    .datatypeMismatch, "\(construct) types \(current.name) and \(type.name) cannot be matched",
                    at: operand.location)
            }
            if !Resolution.isPreferred(current), isPossible(from: current, to: type),
                !isPossible(from: type, to: current)
            {
                found = type
            }
        }
        return found ?? .text
    }

    /// The ``Bound/ownType`` that all operands with a type have.
    static func ownType(of operands: [Bound]) -> TypeModifier? {
        TypeModifier.common(of: operands.filter { !$0.isUnknown }.map(\.ownType))
    }

    /// All operands, converted to their common type.
    static func unify(_ operands: [Bound], in construct: String) throws(Failure) -> (
        values: [Expression], type: DataType
    ) {
        let type = try commonType(operands, in: construct)
        let own: TypeModifier? = ownType(of: operands)
        var values: [Expression] = []
        for operand in operands {
            guard let value = try coerce(operand, to: type, modifier: own) else {
                throw Failure(
                    .cannotCoerce, "\(construct) could not convert type \(operand.typeName) to \(type.name)",
                    at: operand.location)
            }
            values.append(
                own == .inet && operand.ownType == .cidr ? applying(own, to: value, isExplicit: false) : value)
        }
        return (values, type)
    }
}
