package import Dataflow

/// A data type as PostgreSQL's protocol and catalogue identify it, by its OID and name. This file maps Dataprism's
/// types to these and back, so that PostgreSQL's clients can read the results.
package struct PostgresType: Hashable, Sendable {
    package let oid: UInt32
    package let arrayOID: UInt32
    /// The name in `pg_type`, such as `int4`.
    package let name: String
    /// The bytes of a value, or -1 if they vary.
    package let length: Int16
    /// The type that holds its values here.
    package let type: DataType

    private init(_ oid: UInt32, _ arrayOID: UInt32, _ name: String, _ length: Int16, _ type: DataType) {
        (self.oid, self.arrayOID, self.name, self.length, self.type) = (oid, arrayOID, name, length, type)
    }

    /// All types but arrays. The first one for a ``DataType`` is its own, and later ones are other names for it.
    package static let all: [PostgresType] = [
        .init(16, 1000, "bool", 1, .boolean), .init(21, 1005, "int2", 2, .smallint),
        .init(23, 1007, "int4", 4, .integer), .init(20, 1016, "int8", 8, .bigint),
        .init(1700, 1231, "numeric", -1, .numeric), .init(700, 1021, "float4", 4, .real),
        .init(701, 1022, "float8", 8, .double), .init(25, 1009, "text", -1, .text),
        .init(1042, 1014, "bpchar", -1, .character), .init(17, 1001, "bytea", -1, .bytea),
        .init(2950, 2951, "uuid", 16, .uuid), .init(1082, 1182, "date", 4, .date), .init(1083, 1183, "time", 8, .time),
        .init(1114, 1115, "timestamp", 8, .timestamp), .init(1184, 1185, "timestamptz", 8, .timestamptz),
        .init(1186, 1187, "interval", 16, .interval), .init(3802, 3807, "jsonb", -1, .jsonb),
        .init(114, 199, "json", -1, .json), .init(3904, 3905, "int4range", -1, DataType.ranges[0]),
        .init(3926, 3927, "int8range", -1, DataType.ranges[1]), .init(3906, 3907, "numrange", -1, DataType.ranges[2]),
        .init(3912, 3913, "daterange", -1, DataType.ranges[3]), .init(3908, 3909, "tsrange", -1, DataType.ranges[4]),
        .init(3910, 3911, "tstzrange", -1, DataType.ranges[5]), .init(1043, 1015, "varchar", -1, .text),
        .init(19, 1003, "name", 64, .text), .init(18, 1002, "char", 1, .text), .init(26, 1028, "oid", 4, .bigint),
        .init(2205, 2210, "regclass", 4, .bigint), .init(2206, 2211, "regtype", 4, .bigint),
        .init(24, 1008, "regproc", 4, .bigint), .init(2202, 2207, "regprocedure", 4, .bigint),
        .init(4089, 4090, "regnamespace", 4, .bigint), .init(4096, 4097, "regrole", 4, .bigint),
        .init(22, 1006, "int2vector", -1, .array(of: .smallint)), .init(30, 1013, "oidvector", -1, .array(of: .bigint)),
        .init(2278, 0, "void", 4, .text), .init(27, 1010, "tid", 6, .bigint), .init(28, 1011, "xid", 4, .bigint),
        .init(3614, 3643, "tsvector", -1, .text), .init(3615, 3645, "tsquery", -1, .text),
        .init(869, 1041, "inet", -1, .text), .init(650, 651, "cidr", -1, .text),
        // No value has the type `bit`, but pgvector's clients look it up.
        .init(16_000, 16_001, "vector", -1, .array(of: .real)), .init(1560, 1561, "bit", -1, .text),
    ]

    /// Sets the OID of an enum's arrays apart from its own.
    package static let enumArrayBit: UInt32 = 1 << 30

    package init(_ own: EnumType) { self.init(own.oid, own.oid | Self.enumArrayBit, own.name, 4, .text) }

    private static let byOID: [UInt32: PostgresType] = Dictionary(uniqueKeysWithValues: all.map { ($0.oid, $0) })
    private static let byName: [String: PostgresType] = Dictionary(uniqueKeysWithValues: all.map { ($0.name, $0) })

    package static subscript(oid oid: UInt32) -> PostgresType? { byOID[oid] }
    package static subscript(named name: String) -> PostgresType? { byName[name] }

    /// Whether its values are OIDs that print as the names of their objects.
    package var isReference: Bool { name.hasPrefix("reg") }

    /// Whether its values are arrays that count from 0, and print with blanks between the elements.
    package var isVector: Bool { type.element != nil && name != "vector" }
}

extension DataType {
    package var oid: UInt32 {
        let scalar: DataType = element ?? self
        guard let found: PostgresType = PostgresType.all.first(where: { $0.type == scalar }) else {
            preconditionFailure("the type \(name) has no OID")
        }
        return element == nil ? found.oid : found.arrayOID
    }

    /// Returns nil for a type that Dataprism does not have.
    package init?(oid: UInt32) {
        guard let found: PostgresType = PostgresType.all.first(where: { $0.oid == oid || $0.arrayOID == oid }) else {
            return nil
        }
        guard oid != 0, !found.isVector, found.name != "bit" else { return nil }
        self = found.oid == oid ? found.type : .array(of: found.name == "vector" ? .text : found.type)
    }
}

extension TypeModifier {
    var recordFields: [RecordField]? { if case .record(let fields) = self { fields } else { nil } }

    /// The PostgreSQL type that the modifier stands for. nil unless the modifier makes a type of its own.
    package var postgresType: PostgresType? {
        switch self {
        case .enumeration(let own): PostgresType(own)
        case .searchVector: PostgresType[named: "tsvector"]
        case .searchQuery: PostgresType[named: "tsquery"]
        case .inet: PostgresType[named: "inet"]
        case .vector, .vectorText: PostgresType[named: "vector"]
        case .cidr: PostgresType[named: "cidr"]
        default: nil
        }
    }
}

extension ColumnSchema {
    /// The type that clients are told. A reference or a vector is in an answer as the text that it prints.
    package var oid: UInt32 {
        if let own: EnumType = modifier?.enumType { return type.element == nil ? own.oid : PostgresType(own).arrayOID }
        if modifier?.isAddress == true || modifier?.isVector == true || modifier == .vectorText,
            let own: PostgresType = modifier?.postgresType
        {
            return type == own.type ? own.oid : own.arrayOID
        }
        let isVarchar: Bool = if case .length? = modifier { (type.element ?? type) == .text } else { false }
        let varchar: PostgresType? = PostgresType[named: "varchar"]
        guard let named: PostgresType = alias.flatMap({ PostgresType[oid: $0] }) ?? (isVarchar ? varchar : nil) else {
            return type.oid
        }
        return type.element == nil || named.isVector ? named.oid : named.arrayOID
    }

    /// The modifier as PostgreSQL encodes it, or -1.
    package var typmod: Int32 {
        let isInterval: Bool = (type.element ?? type) == .interval
        switch modifier {
        case nil, .enumeration, .searchVector, .searchQuery, .inet, .cidr, .record, .vectorText, .upstream: return -1
        case .vector(let count): return Int32(count ?? -1)
        case .length(let length): return Int32(length + 4)
        case .numeric(let numeric): return Int32((numeric.precision << 16 | numeric.scale & 0x7FF) + 4)
        case .fraction(let digits): return Int32(isInterval ? 0x7FFF << 16 | digits : digits)
        case .fields(let fields):
            let mask: Int32 = TypeNames.intervalFields.reduce(0) {
                fields.first <= $1.field && $1.field <= fields.last ? $0 | $1.bit : $0
            }
            return mask << 16 | Int32(fields.digits < 6 ? fields.digits : 0xFFFF)
        }
    }
}
