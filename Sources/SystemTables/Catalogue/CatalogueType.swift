internal import Dataflow
internal import SQL

// PostgreSQL's client libraries and tools learn about data types and functions by querying `pg_type` and `pg_proc`.
// This file describes Dataprism's types (`CatalogueType`) and functions (`CatalogueRoutine`) with the properties that
// those clients expect there, such as an OID (a numeric id), a length and a category. It also lists all built-in types
// and functions. Single letters are PostgreSQL's own codes.

/// A row of `pg_type`.
final class CatalogueType: Sendable {
    let oid: Int
    let name: String
    /// The type itself, or the element type of an array.
    let scalar: PostgresType
    let isArray: Bool
    /// The enum, if this type is an enum or an array of one.
    let enumType: EnumType?

    convenience init(_ own: EnumType, isArray: Bool) { self.init(PostgresType(own), isArray: isArray, own) }

    private init(_ scalar: PostgresType, isArray: Bool, _ enumType: EnumType? = nil) {
        (self.scalar, self.isArray, self.enumType) = (scalar, isArray, enumType)
        (oid, name) = isArray ? (Int(scalar.arrayOID), "_" + scalar.name) : (Int(scalar.oid), scalar.name)
    }

    static let all: [CatalogueType] =
        PostgresType.all.map { CatalogueType($0, isArray: false) }
        + PostgresType.all.filter { $0.arrayOID != 0 }.map { CatalogueType($0, isArray: true) }

    static let byOID: [Int: CatalogueType] = Dictionary(uniqueKeysWithValues: all.map { ($0.oid, $0) })

    static func of(_ column: ColumnSchema) -> CatalogueType {
        column.modifier?.enumType.map { CatalogueType($0, isArray: column.type.element != nil) }
            ?? column.modifier?.postgresType.flatMap { byOID[Int(column.type == $0.type ? $0.oid : $0.arrayOID)] }
            ?? byOID[Int(column.oid)] ?? all[0]
    }

    var isEnum: Bool { enumType != nil && !isArray }

    var title: String { scalar.title + (isArray ? "[]" : "") }
    var length: Int { isArray ? -1 : Int(scalar.length) }
    var isByValue: Bool { [1, 2, 4, 8].contains(length) }
    var isRange: Bool { !isArray && scalar.type.bound != nil }
    var storage: String {
        length > 0 || !isArray && scalar.isVector || name == "tsquery"
            ? "p" : ["numeric", "inet", "cidr"].contains(name) ? "m" : "x"
    }

    var alignment: String {
        if name == "tid" { return "s" }
        if !isArray, [1, 2, 64].contains(length) || name == "uuid" { return length == 2 ? "s" : "c" }
        let isWide: Bool =
            scalar.length == 8 || ["interval", "int8range", "tsrange", "tstzrange"].contains(scalar.name)
        return isWide ? "d" : "i"
    }

    /// The OID of its collation, or 0.
    var collation: Int {
        switch scalar.name {
        case "text", "varchar", "bpchar": 100
        case "name": 950
        default: 0
        }
    }

    var element: Int {
        if isArray { return Int(scalar.oid) }
        return ["int2vector": 21, "oidvector": 26, "name": 18][name] ?? 0
    }

    var category: String {
        if isArray || scalar.isVector { return "A" }
        if isEnum { return "E" }
        if ["tid", "xid", "tsvector", "tsquery", "vector"].contains(name) { return "U" }
        if name == "bit" { return "V" }
        if name == "inet" || name == "cidr" { return "I" }
        if name == "void" || name == "char" { return name == "void" ? "P" : "Z" }
        switch scalar.type {
        case .boolean: return "B"
        case .text, .character: return "S"
        case .date, .time, .timestamp, .timestamptz: return "D"
        case .interval: return "T"
        case .range: return "R"
        default: return scalar.type.isNumeric ? "N" : "U"
        }
    }

    /// Returns the name of the type's I/O function with the ending `in`, `out`, `recv` or `send`. Client libraries
    /// recognise arrays and ranges by these names.
    func function(_ ending: String) -> String {
        if isArray || isRange { return (isArray ? "array_" : "range_") + ending }
        if isEnum { return "enum_" + ending }
        let isJoined: Bool =
            ["B", "N", "S", "Z", "A"].contains(category) && name != "numeric"
            || ["bytea", "tid", "xid", "tsvector", "tsquery", "inet", "cidr"].contains(name)
        return name + (isJoined ? "" : "_") + ending
    }

    /// The OID of its operator class for indexes.
    var operatorClass: Int { 14_000 + (Self.all.firstIndex { $0 === self } ?? 0) }
}

/// A row of `pg_proc`.
struct CatalogueRoutine: Sendable {
    var oid: Int = 0
    let name: String
    /// `kind` and `volatility` have the letters of PostgreSQL's `prokind` and `provolatile`.
    var kind: String = "f"
    var volatility: String = "i"
    var isStrict: Bool = true
    var returnsSet: Bool = false
    /// nil stands for any type.
    let arguments: [CatalogueType?]
    let result: CatalogueType?
    var comment: String?

    var schema: String = "pg_catalog"
    var language: String = "internal"
    /// Set for a function in SQL.
    var function: Relation?

    var argumentsText: String { arguments.map { $0?.title ?? "\"any\"" }.joined(separator: ", ") }

    var resultText: String {
        let other: String = schema == "pg_catalog" ? "\"any\"" : "record"
        return function.flatMap { $0.function?.resultText($0.columns) } ?? (returnsSet ? "SETOF " : "")
            + (result?.title ?? other)
    }

    func parametersText(withDefaults: Bool) -> String {
        function?.function?.argumentsText(withDefaults: withDefaults) ?? argumentsText
    }

    /// The OID that stands for any type.
    static let anyOID: Int = 2276
    static let recordOID: Int = 2249
    private static let firstOID: Int = 7_000

    static subscript(oid oid: Int) -> CatalogueRoutine? {
        oid >= firstOID && oid - firstOID < all.count ? all[oid - firstOID] : nil
    }

    static let byName: [String: [CatalogueRoutine]] = Dictionary(grouping: all, by: \.name)

    static let all: [CatalogueRoutine] = (ofTypes + ofQueries + ofSystem).enumerated().map { place, routine in
        var numbered: CatalogueRoutine = routine
        numbered.oid = firstOID + place
        return numbered
    }

    private static func type(_ type: DataType?) -> CatalogueType? { type.flatMap { CatalogueType.byOID[Int($0.oid)] } }

    private static var ofTypes: [CatalogueRoutine] {
        let endings: [String] = ["in", "out", "recv", "send"]
        return Set(CatalogueType.all.flatMap { endings.map($0.function) } + endings.map { "enum_" + $0 }).sorted().map {
            CatalogueRoutine(name: $0, arguments: [nil], result: nil, comment: "I/O")
        }
    }

    private static var ofQueries: [CatalogueRoutine] {
        let names: Set<String> = Set(FunctionRegistry.functionNames)
        var routines: [CatalogueRoutine] = FunctionRegistry.all.filter { names.contains($0.name) }.map {
            CatalogueRoutine(
                name: $0.name, isStrict: $0.isStrict, arguments: $0.arguments.map(type), result: type($0.result),
                comment: $0.documentation)
        }
        for template in FunctionRegistry.templates where names.contains(template.name) {
            let arguments: [DataType?] = template.parameters.map { if case .type(let own) = $0 { own } else { nil } }
            routines.append(
                CatalogueRoutine(
                    name: template.name, arguments: arguments.map(type), result: type(DataType(name: template.result)),
                    comment: template.documentation))
        }
        for function in TableFunctionRegistry.names.flatMap(TableFunctionRegistry.candidates) {
            routines.append(
                CatalogueRoutine(
                    name: function.name, returnsSet: true, arguments: function.arguments.map(type),
                    result: function.columns.count == 1 ? type(function.columns[0].type) : nil,
                    comment: function.documentation))
        }
        return routines
            + AggregateCall.Function.builtIn.map {
                CatalogueRoutine(name: $0.rawValue, kind: "a", isStrict: false, arguments: [nil], result: nil)
            }
    }

    private static var ofSystem: [CatalogueRoutine] {
        SystemFunction.all.map {
            CatalogueRoutine(
                name: $0.signature.name, volatility: $0.isVolatile ? "v" : "s", isStrict: $0.isStrict,
                arguments: $0.signature.parameters.map(type), result: CatalogueType.of($0.signature.result))
        }
    }
}
