internal import Dataflow

// Resolves a type's name in a statement, such as `varchar(20)` or `int[]`, to a `DataType` and its modifier. It checks
// the modifiers as PostgreSQL does, and suggests a replacement for the types that Dataprism lacks.

/// A type as SQL names it, with its modifier.
struct SQLType {
    var type: DataType
    var modifier: TypeModifier?
}

enum TypeNames {
    /// The names that PostgreSQL's grammar produces, and our own.
    private static let supported: [String: DataType] = [
        "bool": .boolean, "boolean": .boolean, "int2": .smallint, "smallint": .smallint, "int4": .integer,
        "int": .integer, "integer": .integer, "int8": .bigint, "bigint": .bigint, "numeric": .numeric,
        "decimal": .numeric, "float4": .real, "real": .real, "float8": .double, "text": .text, "varchar": .text,
        "bpchar": .character, "bytea": .bytea, "uuid": .uuid, "date": .date, "time": .time, "timestamp": .timestamp,
        "timestamptz": .timestamptz, "interval": .interval, "jsonb": .jsonb, "json": .json,
        // These are texts here. The functions that take one read it.
        "jsonpath": .text, "regconfig": .text,
    ].merging(DataType.ranges.map { ($0.name, $0) }) { first, _ in first }

    /// Known types of PostgreSQL that are not supported, with a replacement.
    private static let refused: [String: String?] = [
        "char": "text", "name": "text", "timetz": "time", "money": "numeric", "bit": nil,
        "varbit": nil, "xml": "text", "serial": "bigint", "bigserial": "bigint",
        "oid": "bigint", "point": nil,
    ]

    /// How PostgreSQL prints names that its grammar has changed.
    private static let printed = [
        "char": "\"char\"", "timetz": "time with time zone", "varbit": "bit varying",
    ]

    /// The grammar's bits for the fields of an interval, from the longest to the shortest.
    static let intervalFields: [(bit: Int32, field: IntervalFields.Field)] = [
        (1 << 2, .year), (1 << 1, .month), (1 << 3, .day), (1 << 10, .hour), (1 << 11, .minute), (1 << 12, .second),
    ]

    static func isBuiltIn(_ name: String) -> Bool {
        supported[name] != nil || PostgresType[named: name] != nil && name != "vector"
    }

    /// `enums` is nil where no enum can stand.
    static func resolve(_ syntax: TypeSyntax, enums: ((NameSyntax) -> EnumType?)? = nil) throws(Failure) -> SQLType {
        guard let type = supported[syntax.name] else {
            if let upstream = try UpstreamType(syntax) {
                guard enums != nil else {
                    throw .unsupported("the type \(syntax.name) in this place", at: syntax.location, hint: "Use text.")
                }
                return SQLType(type: syntax.isArray ? .array(of: .text) : .text, modifier: .upstream(upstream))
            }
            if let enums, let own: SQLType = try ownType(syntax, enums) { return own }
            if let own: SQLType = try vector(syntax) { return own }
            if enums == nil, ["inet", "cidr", "tsvector", "tsquery"].contains(syntax.name) {
                throw .unsupported(
                    "the type \(syntax.name) in this place", at: syntax.location, hint: "Use text and a cast.")
            }
            if let instead = refused[syntax.name] {
                throw .unsupported(
                    "type \(printed[syntax.name] ?? syntax.name)", at: syntax.location,
                    hint: instead.map { "Use \($0)." })
            }
            throw Failure(
                .undefinedObject, "type \"\(syntax.name)\" does not exist", at: syntax.location,
                hint: Suggestion.hint(for: syntax.name, among: DataType.scalars.map(\.name))
                    ?? (enums == nil
                        ? "An enum cannot stand here. Use text and a cast." : nil)
            )
        }
        var numbers: [Int32] = []
        for modifier in syntax.modifiers {
            guard case .integer(let number) = modifier.kind else {
                throw Failure(.syntaxError, "type modifiers must be simple constants", at: syntax.location)
            }
            numbers.append(number)
        }
        var result = SQLType(type: syntax.isArray ? .array(of: type) : type)
        switch type {
        case .numeric where !numbers.isEmpty:
            result.modifier = .numeric(try numericModifier(numbers, syntax.location))
        case .interval where !numbers.isEmpty: result.modifier = interval(numbers)
        case .text where syntax.name == "varchar" && !numbers.isEmpty, .character where !numbers.isEmpty:
            result.modifier = .length(try length(numbers, type, syntax.location))
        case .time where !numbers.isEmpty, .timestamp where !numbers.isEmpty, .timestamptz where !numbers.isEmpty:
            result.modifier = fraction(Int(numbers[0]))
        case _ where !numbers.isEmpty:
            throw Failure(.syntaxError, "type modifier is not allowed for type \"\(syntax.name)\"", at: syntax.location)
        default: break
        }
        return result
    }

    private static func ownType(_ syntax: TypeSyntax, _ enums: (NameSyntax) -> EnumType?) throws(Failure) -> SQLType? {
        let parts: [String] = syntax.name.split(separator: ".").map { String($0) }
        let search: TypeModifier? = ["tsvector": .searchVector, "tsquery": .searchQuery, "inet": .inet, "cidr": .cidr][
            syntax.name]
        let name: NameSyntax = try NameSyntax(parts: parts, location: syntax.location)
        // Earlier software versions let a user name an enum `inet` or `cidr`, so such an enum takes precedence.
        guard
            let own: TypeModifier = (search?.isAddress == false ? nil : enums(name).map(TypeModifier.enumeration))
                ?? search
        else { return nil }
        guard syntax.modifiers.isEmpty else {
            throw Failure(.syntaxError, "type modifier is not allowed for type \"\(syntax.name)\"", at: syntax.location)
        }
        if search?.isAddress == false, syntax.isArray {
            throw .unsupported("an array of \(syntax.name)", at: syntax.location)
        }
        return SQLType(type: syntax.isArray ? .array(of: .text) : .text, modifier: own)
    }

    /// As in PostgreSQL, more than 6 digits mean 6. That is also the default.
    private static func fraction(_ digits: Int) -> TypeModifier? { digits >= 6 ? nil : .fraction(digits) }

    private static func length(_ numbers: [Int32], _ type: DataType, _ location: Int) throws(Failure) -> Int {
        let name = type == .text ? "varchar" : "char"
        guard numbers.count == 1 else { throw Failure(.invalidParameterValue, "invalid type modifier", at: location) }
        guard numbers[0] >= 1 else {
            throw Failure(.invalidParameterValue, "length for type \(name) must be at least 1", at: location)
        }
        guard numbers[0] <= lengthMax else {
            throw Failure(.invalidParameterValue, "length for type \(name) cannot exceed \(lengthMax)", at: location)
        }
        return Int(numbers[0])
    }

    /// PostgreSQL's bound of `varchar(n)` and `char(n)`.
    private static let lengthMax: Int32 = 10_485_760

    /// `INTERVAL DAY TO SECOND(3)` and `INTERVAL(3)`. The grammar gives a mask of fields and a number of digits.
    private static func interval(_ numbers: [Int32]) -> TypeModifier? {
        let digits = numbers.count > 1 ? min(Int(numbers[1]), 6) : 6
        let fields = intervalFields.filter { numbers[0] & $0.bit != 0 }.map(\.field)
        // All fields, so only the digits count.
        guard let first = fields.first, let last = fields.last, numbers[0] != 0x7FFF else { return fraction(digits) }
        return .fields(IntervalFields(first: first, last: last, digits: digits))
    }

    private static func numericModifier(_ numbers: [Int32], _ location: Int) throws(Failure) -> NumericModifier {
        let precision = Int(numbers[0])
        let scale = numbers.count > 1 ? Int(numbers[1]) : 0
        guard numbers.count <= 2 else {
            throw Failure(.invalidParameterValue, "invalid NUMERIC type modifier", at: location)
        }
        guard precision >= 1, precision <= 1000 else {
            throw Failure(
                .invalidParameterValue, "NUMERIC precision \(precision) must be between 1 and 1000", at: location)
        }
        guard scale >= -1000, scale <= 1000 else {
            throw Failure(.invalidParameterValue, "NUMERIC scale \(scale) must be between -1000 and 1000", at: location)
        }
        return NumericModifier(precision: precision, scale: scale)
    }
}
