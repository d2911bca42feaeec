internal import Actors
internal import Dataflow

/// Maps the type of a PostgreSQL column, as the catalogue gives it, to the Dataprism type that holds its values. A type
/// that Dataprism lacks, such as an enum, becomes text. ``PostgresSession`` uses this when it describes a table, and
/// its query has already followed domains and one level of array down to a plain type.
struct PostgresColumnType {
    /// The expressions whose values ``init(_:)`` takes. The query must have the columns `type`, `modifier`, `is_array`
    /// and `attcollation`.
    static let expressions: String = """
        format_type(type, NULL), modifier, is_array, (SELECT typname FROM pg_type WHERE oid = type),
        (SELECT (SELECT coalesce(json_agg(enumlabel ORDER BY enumsortorder), '[]') FROM pg_enum WHERE enumtypid = type)
            FROM pg_type WHERE oid = type AND typtype = 'e'),
        (SELECT NOT collisdeterministic FROM pg_collation WHERE oid = attcollation)
        """

    private static let namesOfPlainTexts: Set<String> = ["text", "varchar", "name", "char"]

    /// The name as SQL writes it, such as `character varying`.
    private let title: String
    private let typmod: Int
    private let isArray: Bool
    /// The name in the catalogue, such as `varchar`.
    private let name: String
    /// The labels of an enum, or nil for any other type.
    private let labels: [String]?
    /// Whether the column's collation takes different texts for equal.
    private let isNondeterministic: Bool

    /// Parses the values of ``expressions``, in which an empty text stands for NULL.
    init(_ values: [String]) throws(ConnectorError) {
        title = values[0]
        typmod = Int(values[1]) ?? -1
        isArray = values[2] == "t"
        name = values[3]
        labels = try StoredJSON.value(Array(values[4].utf8))
        isNondeterministic = values[5] == "t"
    }

    /// The type that holds the column's values in Dataprism.
    var type: DataType { isArray ? .array(of: scalar) : scalar }

    private var scalar: DataType {
        title == "oid" ? .bigint : DataType(name: title).flatMap { $0.element == nil ? $0 : nil } ?? .text
    }

    var modifier: TypeModifier? {
        guard typmod >= 0 else { return nil }
        return switch title {
        case "character varying", "character": .length(typmod - 4)
        case "numeric":
            .numeric(NumericModifier(precision: (typmod - 4) >> 16, scale: (((typmod - 4) & 0x7FF) ^ 1024) - 1024))
        case DataType.timestamp.name, DataType.timestamptz.name, DataType.time.name: .fraction(typmod)
        default: nil
        }
    }

    /// For a column that is stored as text but does not compare as plain text, its original type. See
    /// ``RemoteColumn/ownType``.
    var ownType: TypeModifier? {
        guard scalar == .text else { return nil }
        if let labels { return .upstream(UpstreamType(.postgresEnum, name: name, labels: labels)) }
        if title == "inet" { return .inet }
        if title == "cidr" { return .cidr }
        guard Self.namesOfPlainTexts.contains(name) else { return .upstream(UpstreamType(named: name)) }
        return isNondeterministic ? .upstream(UpstreamType(named: "text with a nondeterministic collation")) : nil
    }
}
