/// One SQL value of any type, for literals, tests and everything outside of hot loops.
package indirect enum Datum: Hashable, Sendable, Codable {
    case null
    case boolean(Bool)
    case smallint(Int16)
    case integer(Int32)
    case bigint(Int64)
    /// A number with at most 38 digits, NaN or an infinity.
    case numeric(Decimal)
    /// A number with more digits, in the binary form that ``WideDecimal`` describes.
    case wideNumeric([UInt8])
    case real(Float)
    case double(Double)
    case text(String)
    /// Includes the blanks that pad it.
    case character(String)
    case bytea([UInt8])
    case uuid(UUIDValue)
    /// Days since 1970-01-01; see ``DateValue``.
    case date(Int32)
    /// Microseconds since midnight, 0 … 86 400 000 000.
    case time(Int64)
    /// Microseconds since 1970-01-01 00:00:00.
    case timestamp(Int64)
    /// Microseconds since 1970-01-01 00:00:00 UTC.
    case timestamptz(Int64)
    case interval(Interval)
    /// The text as PostgreSQL prints it.
    case jsonb(String)
    /// The text as it was written.
    case json(String)
    /// The text as PostgreSQL prints it, and the type of the bounds.
    case range(String, DataType)
    /// The elements and their type. An array of several dimensions is nested, and each level names the same element
    /// type. On the outermost level, `starts` has the first index of each dimension, or is nil if all are 1.
    case array([Datum], DataType, starts: [Int]? = nil)

    // Uses a pattern, not `==`: Swift 6.3.1 without optimisation copies the 128-bit payload to an unaligned address.
    package var isNull: Bool { if case .null = self { true } else { false } }

    /// Whether it is an array with several dimensions, or with a first index other than 1.
    package var hasShape: Bool {
        guard case .array(let parts, _, let starts) = self else { return false }
        if case .array? = parts.first { return true }
        return starts != nil
    }

    /// Whether this is the JSON value `null`, which is not SQL's NULL.
    package var isJSONNull: Bool { if case .jsonb("null") = self { true } else { false } }
}

extension Datum {
    /// Whether the value contains a number with more than 38 digits. Tables that were created with the oldest rules for
    /// decoding records refuse such a number.
    package var hasWideNumeric: Bool {
        switch self {
        case .wideNumeric: true
        case .array(let values, .numeric, _): values.contains(where: \.hasWideNumeric)
        default: false
        }
    }
}
