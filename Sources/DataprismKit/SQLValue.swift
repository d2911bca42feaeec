/// A Swift type that stands for a SQL type, so that a plug-in's functions can take and return it. The plug-in's
/// arguments, results and the properties of its rows have such types. This file has the protocol, and its conformances
/// for the standard library's types.
///
/// | Swift | SQL |
/// | --- | --- |
/// | `Bool`, `Int16`, `Int32`, `Int` and `Int64` | `boolean`, `smallint`, `integer`, `bigint` |
/// | `Float`, `Double`, ``ExactNumber`` | `real`, `double precision`, `numeric` |
/// | `String`, `[UInt8]`, ``JSON``, ``UniqueID`` | `text`, `bytea`, `jsonb`, `uuid` |
/// | ``Timestamp``, ``LocalTimestamp``, ``Day``, `Duration` | `timestamptz`, `timestamp`, `date`, `interval` |
/// | `[Value]` | an array |
/// | `Value?` | the same type, where nil is NULL |
///
/// A type of your own can conform by passing all three requirements on to one of these.
public protocol SQLValue: SQLElement {
    /// The type that it has in SQL.
    static var sqlType: SQLType { get }

    /// Reads a row. It is NULL only if the type is optional.
    init(_ column: ColumnReader, row: Int)

    /// Adds the value as the column's next row.
    func write(to column: ColumnWriter)
}

/// What an array can contain: an ``SQLValue``, or `UInt8`, whose arrays are `bytea`.
public protocol SQLElement: SendableMetatype {
    /// The type that an array of these has in SQL.
    static var sqlArrayType: SQLType { get }

    /// Reads a row that is an array of these.
    static func array(_ column: ColumnReader, row: Int) -> [Self]

    /// Adds an array as the column's next row.
    static func write(array: [Self], to column: ColumnWriter)

    /// Adds each value as a row.
    static func write(rows: [Self], to column: ColumnWriter)
}

/// A type of SQL, and how its values lie in a column.
public struct SQLType: Hashable, Sendable {
    indirect enum Layout: Hashable, Sendable {
        case bits
        case fixed(size: Int)
        case bytes
        case list(Layout)
    }

    /// As SQL writes it, such as `bigint`.
    public let name: String
    let layout: Layout
    /// Whether the Swift type has a value for NULL.
    public private(set) var isOptional: Bool = false

    init(_ name: String, _ layout: Layout) { (self.name, self.layout) = (name, layout) }

    var optional: SQLType {
        var type: SQLType = self
        type.isOptional = true
        return type
    }
}

extension SQLValue {
    /// The type of an array of these.
    public static var sqlArrayType: SQLType { SQLType(sqlType.name + "[]", .list(sqlType.layout)) }

    /// NULL elements are left out, unless the type is optional.
    @inlinable
    public static func array(_ column: ColumnReader, row: Int) -> [Self] {
        let (elements, places): (ColumnReader, Range<Int>) = (column.child(0), column.places(row))
        guard elements.hasNulls, !sqlType.isOptional else { return places.map { Self(elements, row: $0) } }
        return places.compactMap { elements.isNull($0) ? nil : Self(elements, row: $0) }
    }

    /// Adds an array as the column's next row.
    @inlinable
    public static func write(array: [Self], to column: ColumnWriter) {
        column.appendList { write(rows: array, to: $0) }
    }

    /// Adds each value as a row.
    @inlinable
    public static func write(rows: [Self], to column: ColumnWriter) {
        for value in rows { value.write(to: column) }
    }
}

/// A value that has the same bytes in Swift and in a column.
public protocol PlainSQLValue: SQLValue, BitwiseCopyable {}

extension PlainSQLValue {
    /// Reads a row of a column.
    @inlinable
    public init(_ column: ColumnReader, row: Int) { self = column.load(row) }

    /// Adds the value as the column's next row.
    @inlinable
    public func write(to column: ColumnWriter) { column.append(plain: self) }

    /// Adds each value as a row.
    @inlinable
    public static func write(rows: [Self], to column: ColumnWriter) {
        rows.withUnsafeBytes { column.append(plain: $0, rows: rows.count) }
    }
}

extension Int16: PlainSQLValue {
    /// The type that it has in SQL.
    public static var sqlType: SQLType { SQLType("smallint", .fixed(size: 2)) }
}

extension Int32: PlainSQLValue {
    /// The type that it has in SQL.
    public static var sqlType: SQLType { SQLType("integer", .fixed(size: 4)) }
}

extension Int64: PlainSQLValue {
    /// The type that it has in SQL.
    public static var sqlType: SQLType { SQLType("bigint", .fixed(size: 8)) }
}

extension Int: PlainSQLValue {
    /// The type that it has in SQL.
    public static var sqlType: SQLType { Int64.sqlType }
}

extension Float: PlainSQLValue {
    /// The type that it has in SQL.
    public static var sqlType: SQLType { SQLType("real", .fixed(size: 4)) }
}

extension Double: PlainSQLValue {
    /// The type that it has in SQL.
    public static var sqlType: SQLType { SQLType("double precision", .fixed(size: 8)) }
}

extension Bool: SQLValue {
    /// The type that it has in SQL.
    public static var sqlType: SQLType { SQLType("boolean", .bits) }

    /// Reads a row of a column.
    @inlinable
    public init(_ column: ColumnReader, row: Int) { self = column.bit(row) }

    /// Adds the value as the column's next row.
    public func write(to column: ColumnWriter) { column.append(bit: self) }
}

extension String: SQLValue {
    /// The type that it has in SQL.
    public static var sqlType: SQLType { SQLType("text", .bytes) }

    /// Reads a row of a column.
    @inlinable
    public init(_ column: ColumnReader, row: Int) { self.init(decoding: column.bytes(row), as: UTF8.self) }

    /// Adds the value as the column's next row.
    public func write(to column: ColumnWriter) {
        var text: String = self
        text.withUTF8 { column.append(bytes: UnsafeRawBufferPointer($0)) }
    }
}

extension UInt8: SQLElement {
    /// The type of an array of these.
    public static var sqlArrayType: SQLType { SQLType("bytea", .bytes) }

    /// Reads a row that is an array of these.
    @inlinable
    public static func array(_ column: ColumnReader, row: Int) -> [UInt8] { [UInt8](column.bytes(row)) }

    /// Adds an array as the column's next row.
    public static func write(array: [UInt8], to column: ColumnWriter) {
        array.withUnsafeBytes { column.append(bytes: $0) }
    }

    /// Adds each value as a row.
    public static func write(rows: [UInt8], to column: ColumnWriter) {
        for byte in rows { write(array: [byte], to: column) }
    }
}

extension Array: SQLValue, SQLElement where Element: SQLElement {
    /// The type that it has in SQL.
    public static var sqlType: SQLType { Element.sqlArrayType }

    /// Reads a row of a column.
    @inlinable
    public init(_ column: ColumnReader, row: Int) { self = Element.array(column, row: row) }

    /// Adds the value as the column's next row.
    @inlinable
    public func write(to column: ColumnWriter) { Element.write(array: self, to: column) }
}

extension Optional: SQLValue, SQLElement where Wrapped: SQLValue {
    /// The type that it has in SQL.
    public static var sqlType: SQLType { Wrapped.sqlType.optional }

    /// Reads a row of a column.
    @inlinable
    public init(_ column: ColumnReader, row: Int) { self = column.isNull(row) ? .none : Wrapped(column, row: row) }

    /// Adds the value as the column's next row.
    @inlinable
    public func write(to column: ColumnWriter) {
        if let self { self.write(to: column) } else { column.appendNull() }
    }
}
