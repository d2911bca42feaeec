// The Swift types with which plug-ins take and return SQL's timestamps, dates, intervals, uuids, numerics and JSON.

/// A moment: SQL's `timestamptz`. Add and subtract `Duration`s: `time + .seconds(60)`.
public struct Timestamp: PlainSQLValue, Hashable, Comparable, Codable, Sendable {
    /// The type that it has in SQL.
    public static var sqlType: SQLType { SQLType("timestamptz", .fixed(size: 8)) }

    /// Since 1970-01-01 00:00:00 UTC. `Int64.max` and `Int64.min` are SQL's infinities.
    public var microseconds: Int64

    /// The moment so many microseconds after 1970 began.
    @inlinable
    public init(microseconds: Int64) { self.microseconds = microseconds }

    /// The moment so many seconds after 1970 began.
    public init(seconds: Int64) { microseconds = Duration.seconds(seconds).wholeMicroseconds }

    /// Whether the first is earlier.
    @inlinable
    public static func < (first: Timestamp, second: Timestamp) -> Bool { first.microseconds < second.microseconds }

    /// A later moment. What is beyond the range becomes an infinity.
    public static func + (time: Timestamp, span: Duration) -> Timestamp {
        Timestamp(microseconds: Int64(clamping: Int128(time.microseconds) + Int128(span.wholeMicroseconds)))
    }

    /// An earlier moment.
    public static func - (time: Timestamp, span: Duration) -> Timestamp { time + (.zero - span) }

    /// The time from `earlier` to `later`.
    public static func - (later: Timestamp, earlier: Timestamp) -> Duration {
        .microseconds(later.microseconds) - .microseconds(earlier.microseconds)
    }
}

/// A date and a time of day without a zone: SQL's `timestamp`.
public struct LocalTimestamp: PlainSQLValue, Hashable, Comparable, Codable, Sendable {
    /// The type that it has in SQL.
    public static var sqlType: SQLType { SQLType("timestamp", .fixed(size: 8)) }

    /// Since 1970-01-01 00:00:00.
    public var microseconds: Int64

    /// The time so many microseconds after 1970 began.
    public init(microseconds: Int64) { self.microseconds = microseconds }

    /// Whether the first is earlier.
    public static func < (first: LocalTimestamp, second: LocalTimestamp) -> Bool {
        first.microseconds < second.microseconds
    }
}

/// SQL's `date`.
public struct Day: PlainSQLValue, Hashable, Comparable, Codable, Sendable {
    /// The type that it has in SQL.
    public static var sqlType: SQLType { SQLType("date", .fixed(size: 4)) }

    /// Days since 1970-01-01.
    public var number: Int32

    /// The day so many days after 1970-01-01.
    public init(number: Int32) { self.number = number }

    /// Whether the first is earlier.
    public static func < (first: Day, second: Day) -> Bool { first.number < second.number }
}

/// SQL's `interval`. A day counts as 24 hours, and a month as 30 days.
extension Duration: SQLValue {
    private struct Parts: BitwiseCopyable {
        var months: Int32
        var days: Int32
        var nanoseconds: Int64
    }

    /// The type that it has in SQL.
    public static var sqlType: SQLType { SQLType("interval", .fixed(size: 16)) }

    /// Reads a row of a column.
    public init(_ column: ColumnReader, row: Int) {
        let parts: Parts = column.load(row)
        self = .seconds((Int64(parts.months) * 30 + Int64(parts.days)) * 86_400) + .nanoseconds(parts.nanoseconds)
    }

    /// Adds the value as the column's next row.
    public func write(to column: ColumnWriter) {
        let (days, rest): (Int64, Int64) = wholeMicroseconds.quotientAndRemainder(dividingBy: 86_400_000_000)
        column.append(plain: Parts(months: 0, days: Int32(days), nanoseconds: rest * 1_000))
    }

    var wholeMicroseconds: Int64 {
        Int64(clamping: Int128(components.seconds) * 1_000_000 + Int128(components.attoseconds / 1_000_000_000_000))
    }
}

/// SQL's `uuid`.
public struct UniqueID: SQLValue, Hashable, Codable, Sendable {
    /// The type that it has in SQL.
    public static var sqlType: SQLType { SQLType("uuid", .fixed(size: 16)) }

    /// Its 16 bytes as one number. The first byte is the most significant.
    public var number: UInt128

    /// The uuid with these bits.
    public init(number: UInt128) { self.number = number }

    /// Reads a row of a column.
    public init(_ column: ColumnReader, row: Int) { number = UInt128(bigEndian: column.load(row)) }

    /// Adds the value as the column's next row.
    public func write(to column: ColumnWriter) { column.append(plain: number.bigEndian) }
}

/// SQL's `numeric`, with all its digits. To calculate, take a `Double` instead: SQL converts the argument.
public struct ExactNumber: SQLValue, Hashable, Codable, Sendable {
    /// The type that it has in SQL.
    public static var sqlType: SQLType { SQLType("numeric", .bytes) }

    /// The number as text, such as `12.50`. If a function returns a text that is not a number, its row fails.
    public var text: String

    /// The number with these digits.
    public init(_ text: String) { self.text = text }

    /// Reads a row of a column.
    public init(_ column: ColumnReader, row: Int) { text = String(column, row: row) }

    /// Adds the value as the column's next row.
    public func write(to column: ColumnWriter) { text.write(to: column) }
}

/// SQL's `jsonb`, as text.
public struct JSON: SQLValue, Hashable, Codable, Sendable {
    /// The type that it has in SQL.
    public static var sqlType: SQLType { SQLType("jsonb", .bytes) }

    /// The JSON text. If a function returns a text that is not JSON, its row fails.
    public var text: String

    /// The value that this text describes.
    public init(_ text: String) { self.text = text }

    /// Reads a row of a column.
    public init(_ column: ColumnReader, row: Int) { text = String(column, row: row) }

    /// Adds the value as the column's next row.
    public func write(to column: ColumnWriter) { text.write(to: column) }
}
