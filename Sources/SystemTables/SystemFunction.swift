internal import Dataflow
internal import SQL
internal import Session

/// An SQL function whose value depends on the catalog or the session, such as `current_user` or `pg_get_viewdef`. To
/// add a function, put it into one of the lists that make up ``all``.
struct SystemFunction: Sendable {
    /// Computes one value. Parameters that a call leaves out are missing.
    typealias Body = @Sendable ([Datum]) throws(RowFailure) -> any Cell

    let signature: SystemSignature
    /// Whether any NULL argument makes the result NULL. Otherwise only a NULL in the first argument does.
    var isStrict: Bool = true
    /// Whether the function has effects. It is then called only for the rows that need its value.
    var isVolatile: Bool = false
    /// Gathers what the function needs for one run of a query, and returns the body to call for each row.
    let prepare: @Sendable (SystemContext) async throws(SessionError) -> Body

    static let all: [SystemFunction] = ofSessions + ofObjects + ofRights + ofSizes + ofNumbers + ofLocks

    static let byName: [String: SystemFunction] = Dictionary(
        uniqueKeysWithValues: (all + casts + [peeking]).map { ($0.signature.name, $0) })

    func value(of arguments: [Datum], as type: DataType, _ body: Body) throws(RowFailure) -> Datum {
        if arguments.prefix(isStrict ? arguments.count : 1).contains(where: \.isNull) { return .null }
        return try body(arguments).datum(type)
    }

    /// Wraps this function as an entry of the registry of scalar functions.
    func scalar(_ arguments: [DataType], _ type: DataType, _ body: @escaping Body) -> ScalarFunction {
        ScalarFunction(SystemSignature.keyPrefix + signature.name, arguments, type, isStrict: false, "") {
            columns, count, _, errors in
            let builder: ColumnBuilder = ColumnBuilder(type: type, capacity: count)
            for row in 0..<count {
                do throws(RowFailure) {
                    builder.append(try value(of: columns.map { $0.datum(at: row) }, as: type, body))
                } catch {
                    builder.appendNull()
                    errors.append(RowError(row: row, error))
                }
            }
            return builder.finish()
        }
    }
}

extension SystemFunction {
    /// Parses a signature such as `pg_get_viewdef(any, bool?) text`. A call may leave out the parameters with `?`.
    static func signature(_ form: String) -> SystemSignature {
        let words: [Substring] = form.split { "(), ".contains($0) }
        let parameters: ArraySlice<Substring> = words.dropFirst().dropLast()
        return SystemSignature(
            name: String(words[0]),
            parameters: parameters.map { word in
                word.hasPrefix("any") ? nil : ColumnSchema("", catalogued: word.prefix { $0 != "?" }).type
            }, required: parameters.count { !$0.hasSuffix("?") },
            result: ColumnSchema(String(words[0]), catalogued: words[words.count - 1]))
    }

    /// Makes a function that needs only what the session knows.
    static func plain(
        _ form: String, isStrict: Bool = true, isVolatile: Bool = false,
        _ body: @escaping @Sendable (SystemContext, [Datum]) throws(RowFailure) -> any Cell
    ) -> SystemFunction {
        SystemFunction(signature: signature(form), isStrict: isStrict, isVolatile: isVolatile) {
            (context: SystemContext) async throws(SessionError) -> Body in
            { (arguments: [Datum]) throws(RowFailure) -> any Cell in try body(context, arguments) }
        }
    }

    /// Makes a function that reads the catalogue.
    static func reading(
        _ form: String, isStrict: Bool = true, needsSizes: Bool = false,
        _ body: @escaping @Sendable (Catalogue, [Datum]) throws(RowFailure) -> any Cell
    ) -> SystemFunction {
        SystemFunction(signature: signature(form), isStrict: isStrict) {
            (context: SystemContext) async throws(SessionError) -> Body in
            let catalogue: Catalogue = try await context.catalogue(withSizes: needsSizes)
            return { (arguments: [Datum]) throws(RowFailure) -> any Cell in try body(catalogue, arguments) }
        }
    }

    static func constant(_ form: String, _ value: Datum) -> SystemFunction { plain(form) { _, _ in value } }
}

extension Datum {
    /// A whole number as an argument. 0 for other values, which is the OID of nothing.
    var whole: Int {
        switch self {
        case .bigint(let value): Int(value)
        case .integer(let value): Int(value)
        default: 0
        }
    }

    var string: String { TextFormat.string(self) }
    var isTrue: Bool { if case .boolean(true) = self { true } else { false } }

    /// The OID that an argument gives as a number or as digits. nil if it is a name.
    var givenOID: Int? {
        if case .bigint(let value) = self { return Int(value) }
        return UInt32(string).map { Int($0) }
    }

    var elements: [Datum] { if case .array(let parts, _, _) = self { parts } else { [] } }
}
