/// The modifier in brackets after a type's name, as in `varchar(5)`. It restricts the values of a column or of a cast.
/// A modifier also marks an SQL type that is stored as another type, such as an enum, which is stored as `text`.
package enum TypeModifier: Hashable, Sendable, Codable {
    /// Values are rounded to the scale; too many digits before the point are an error.
    case numeric(NumericModifier)
    /// The length in characters of `varchar(n)` (type text) and `char(n)` (type character, which is padded).
    case length(Int)
    /// Digits after the point of the seconds, 0 … 6, for types of times.
    case fraction(Int)
    /// The fields of an interval: `interval day to minute`.
    case fields(IntervalFields)
    /// The labels that a text may be.
    indirect case enumeration(EnumType)
    /// A text in the form of a `tsvector` or a `tsquery`.
    case searchVector, searchQuery
    /// A text in the form of an `inet` or a `cidr`.
    case inet, cidr
    /// A `real[]` as pgvector's `vector`, with so many dimensions if that is given.
    case vector(Int?)
    /// A text in the form of a vector. An array of vectors stores its elements in this form.
    case vectorText
    /// A text in the form of a row with these fields.
    indirect case record([RecordField])
    /// A text that stands for a value of another database's type.
    indirect case upstream(UpstreamType)

    package var enumType: EnumType? { if case .enumeration(let type) = self { type } else { nil } }

    package var upstreamType: UpstreamType? { if case .upstream(let type) = self { type } else { nil } }
    package var isAddress: Bool { self == .inet || self == .cidr }
    /// Whether a source that reads a database may detect this type for a column that would otherwise be plain text.
    package var isFoundInDatabases: Bool { upstreamType != nil || isAddress }

    package var isVector: Bool { if case .vector = self { true } else { false } }
    /// The SQL name of a vector type, such as `vector(3)`, or nil for other types.
    package var vectorName: String? {
        if case .vector(let count) = self { count.map { "vector(\($0))" } ?? "vector" } else { nil }
    }

    /// Whether SQL treats the values as a type of their own, instead of the type in which they are stored.
    package var isOwnType: Bool {
        switch self {
        case .enumeration, .searchVector, .searchQuery, .inet, .cidr, .record, .vector, .vectorText, .upstream: true
        case .numeric, .length, .fraction, .fields: false
        }
    }

    /// The type as SQL writes it. Other systems lack our enums, so a type that is held in a text is `text` here.
    package static func describe(_ type: DataType, _ modifier: TypeModifier?) -> String {
        let element = type.element ?? type
        let suffix = type.element == nil ? "" : "[]"
        switch modifier {
        case nil, .enumeration, .searchVector, .searchQuery, .inet, .cidr, .record, .vector, .vectorText, .upstream:
            return type.name
        case .numeric(let numeric): return "\(element.name)(\(numeric.precision),\(numeric.scale))\(suffix)"
        case .length(let length):
            return "\(element == .text ? "character varying" : element.name)(\(length))\(suffix)"
        case .fraction(let digits):
            let words = element.name.split(separator: " ", maxSplits: 1)
            let rest = words.count > 1 ? " \(words[1])" : ""
            return "\(words[0])(\(digits))\(rest)\(suffix)"
        case .fields(let fields): return "\(element.name) \(fields)\(suffix)"
        }
    }

    /// Applies the modifier to a value, whose type is the modifier's or an array of it. An explicit cast cuts a text to
    /// its length; an assignment may only cut blanks.
    package func applied(to datum: Datum, isExplicit: Bool) throws(RowFailure) -> Datum {
        if case .vector(let count) = self, !datum.isNull {
            try ValueBytes.withRaw(of: datum) { raw in
                Result { () throws(RowFailure) in try VectorBytes(raw).check(dimensions: count) }
            }.get()
            return datum
        }
        if case .array(let values, let element, let starts) = datum {
            var budget = GrowthBudget(limit: GrowthBudget.storedBytes)
            try budget.take(paddingOf: datum, by: self)
            var results: [Datum] = []
            for value in values { results.append(try applied(to: value, isExplicit: isExplicit)) }
            return .array(results, element, starts: starts)
        }
        switch (self, datum) {
        case (.numeric(let modifier), .numeric(let value)):
            return try Self.fit(value, modifier)
        case (.numeric(let modifier), .wideNumeric(let block)):
            let scratch = DecimalScratch.count
            defer { DecimalScratch.release(to: scratch) }
            return try Self.fit(block.withUnsafeBytes { DecimalScratch.copy($0) }, modifier)
        case (.length(let length), .text(let text)):
            return .text(try Self.fit(text, to: length, isExplicit, .text))
        case (.length(let length), .character(let text)):
            let fitted = try Self.fit(text, to: length, isExplicit, .character)
            let missing = length - fitted.unicodeScalars.count
            return .character(missing > 0 ? fitted + String(repeating: " ", count: missing) : fitted)
        case (.fraction(let digits), .time(let value)): return .time(Self.round(value, to: digits))
        case (.fraction(let digits), .timestamp(let value)): return .timestamp(Self.roundTimestamp(value, to: digits))
        case (.fraction(let digits), .timestamptz(let value)):
            return .timestamptz(Self.roundTimestamp(value, to: digits))
        case (.fraction(let digits), .interval(var value)):
            value.microseconds = Self.round(value.microseconds, to: digits)
            return .interval(value)
        case (.fields(let fields), .interval(let value)):
            return .interval(value.cut(to: fields.last, digits: fields.digits))
        case (.enumeration(let type), .text(let text)) where type.place(of: text) == nil:
            throw EnumType.refusal(of: text, by: type.name)
        case (.inet, .text(let text)), (.cidr, .text(let text)):
            return .text(
                try NetworkAddress(parsing: text.utf8, isNetwork: self == .cidr).text(showsLength: self == .cidr))
        case (.vectorText, .text(let text)): return .text(try VectorBytes.text(of: VectorBytes.value(of: text)))
        case (.searchVector, .text(let text)):
            return .text(String(decoding: try SearchVector(parsing: text.utf8).text, as: UTF8.self))
        case (.searchQuery, .text(let text)):
            return .text(String(decoding: try SearchQuery(parsing: text.utf8).text, as: UTF8.self))
        default: return datum
        }
    }

    private static func fit(_ value: Decimal, _ modifier: NumericModifier) throws(RowFailure) -> Datum {
        let scratch = DecimalScratch.count
        defer { DecimalScratch.release(to: scratch) }
        guard let fitted = value.fitting(modifier) else {
            throw RowFailure(.numericValueOutOfRange, "numeric field overflow")
        }
        return fitted.isWide ? .wideNumeric(Array(fitted.block)) : .numeric(fitted)
    }

    private static func fit(_ text: String, to length: Int, _ isExplicit: Bool, _ type: DataType) throws(RowFailure)
        -> String
    {
        let scalars = text.unicodeScalars
        guard let end = scalars.index(scalars.startIndex, offsetBy: length, limitedBy: scalars.endIndex),
            end != scalars.endIndex
        else { return text }
        if !isExplicit, scalars[end...].contains(where: { $0 != " " }) {
            throw RowFailure(.stringDataRightTruncation, "value too long for type \(describe(type, .length(length)))")
        }
        return String(scalars[..<end])
    }

    private static let units: [Int64] = [1_000_000, 100_000, 10_000, 1000, 100, 10, 1]

    /// Rounds microseconds half away from zero; infinities stay infinite.
    @inline(__always)
    package static func round(_ value: Int64, to digits: Int) -> Int64 {
        let unit = units[min(max(digits, 0), 6)]
        guard unit > 1, Calendar.isFinite(value) else { return value }
        let half = value < 0 ? -unit / 2 : unit / 2
        let (sum, overflow) = value.addingReportingOverflow(half)
        return overflow ? value : sum / unit * unit
    }

    /// Like ``round(_:to:)``, but half away from the year 2000, from which PostgreSQL counts.
    @inline(__always)
    package static func roundTimestamp(_ value: Int64, to digits: Int) -> Int64 {
        guard Calendar.isFinite(value), value >= Calendar.earliest else { return value }
        let (sum, overflow) = round(value - Timestamp.year2000, to: digits).addingReportingOverflow(Timestamp.year2000)
        return overflow ? value : sum
    }
}

package struct NumericModifier: Hashable, Sendable, Codable {
    package var precision: Int
    package var scale: Int

    package init(precision: Int, scale: Int) {
        self.precision = precision
        self.scale = scale
    }
}

package struct RecordField: Hashable, Sendable, Codable {
    package var name: String
    package var type: DataType
    package var ownType: TypeModifier?

    package init(name: String, type: DataType, ownType: TypeModifier?) {
        self.name = name
        self.type = type
        self.ownType = ownType
    }
}
