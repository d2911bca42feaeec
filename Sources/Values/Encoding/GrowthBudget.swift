/// Keeps a small input from exhausting a node's memory, by limiting how many bytes it may grow while it is decoded.
///
/// A few bytes can stand for a huge value: `1e131071` has 131,072 digits, and `char(n)` pads each element of an array.
/// A parser takes such bytes from its budget before it allocates them, and fails when the budget is used up. Growth by
/// a small factor is not counted, so that the fast path for decoding simple records needs no budget and still accepts
/// the same records.
package struct GrowthBudget {
    /// The limit of a record, a statement or a single value.
    package static let standardBytes: Int = 1 << 20
    /// The limit for stored data that earlier versions of Dataprism wrote without any limit, and that must still be
    /// read.
    package static let storedBytes: Int = 64 << 20

    /// The largest exponent and the longest padding that are not charged to the budget. The fast path for decoding
    /// records has the same limits.
    private static let smallExponent: Int = 40
    package static let smallPadding: Int = 1024
    /// The most digits that a numeric can have before its point.
    private static let digitsMax: Int = 131_072

    /// How many digits exponents may add for each byte of the input. That is enough for a list of any floats, such as
    /// `5e-324`, and it keeps many short records from filling the memory together.
    package static let digitsPerByte: Int = 64
    /// How many digits exponents may add to even the shortest record.
    private static let freeDigits: Int = 1024

    private let limit: Int
    private var used: Int
    /// How many more digits exponents may add, in proportion to the size of a record.
    private var digitsLeft: Int = .max

    /// - Parameter used: the bytes of the text itself, if they count towards the limit.
    package init(limit: Int = GrowthBudget.standardBytes, used: Int = 0) {
        self.limit = limit
        self.used = used
    }

    /// The budget of a record that may grow only in proportion to its size.
    package init(limit: Int, proportionalTo recordBytes: Int) {
        self.init(limit: limit, used: recordBytes)
        digitsLeft = max(Self.freeDigits, Self.digitsPerByte * recordBytes)
    }

    /// Whether a request for bytes has failed.
    package var isExceeded: Bool { used > limit || isOutOfProportion }

    /// Whether exponents have added more digits than the size of the record allows.
    package var isOutOfProportion: Bool { digitsLeft < 0 }

    /// The error to report once the budget is exceeded.
    package var failure: RowFailure {
        RowFailure(
            .programLimitExceeded,
            "the value has more than \(limit) bytes once its exponents are written out and its elements are padded: "
                + "send smaller values, or keep them as text")
    }

    package mutating func take(_ bytes: Int) throws(RowFailure) {
        guard bytes > 0 else { return }
        used += bytes
        if isExceeded { throw failure }
    }

    /// Takes the digits that the exponent of a number stands for, if the number has one.
    package mutating func take(exponentOf number: UnsafeBufferPointer<UInt8>) throws(RowFailure) {
        guard let mark: Int = number.lastIndex(where: { $0 | 0x20 == UInt8(ascii: "e") }) else { return }
        var exponent: Int = 0
        for byte in number[(mark + 1)...] where byte &- 0x30 <= 9 {
            exponent = min(exponent * 10 + Int(byte - 0x30), 1 << 32)
        }
        // With a still larger exponent, the number is either zero or refused as out of range.
        guard exponent > Self.smallExponent, exponent <= Self.digitsMax + number.count else { return }
        digitsLeft -= exponent
        try take(exponent)
    }

    /// Whether the input text of a value of this type can have an exponent that is written out.
    package static func mayGrow(_ type: DataType) -> Bool {
        if case .range(let bound) = type { return bound.type == .numeric }
        return type == .numeric || type == .jsonb
    }

    /// Takes from the budget the bytes by which the input text of a single value will grow.
    package mutating func take(growthOf text: UnsafeBufferPointer<UInt8>, as type: DataType) throws(RowFailure) {
        switch type {
        case .numeric: try take(exponentOf: text)
        case .jsonb: try JSONBParser.check(text, within: &self)
        case .range(let bound) where bound.type == .numeric:
            for part in text.split(separator: UInt8(ascii: ",")) {
                try take(exponentOf: UnsafeBufferPointer(rebasing: part))
            }
        default: break
        }
    }

    /// Takes the blanks or zeros that a modifier will add to a value.
    package mutating func take(paddingOf value: Datum, by modifier: TypeModifier) throws(RowFailure) {
        if case .character = value, case .length(let length) = modifier, length <= Self.smallPadding { return }
        try take(Self.padding(of: value, by: modifier))
    }

    private static func padding(of value: Datum, by modifier: TypeModifier) -> Int {
        switch (value, modifier) {
        case (.array(let elements, _, _), _): elements.reduce(0) { $0 + padding(of: $1, by: modifier) }
        case (.character(let text), .length(let length)): max(0, length - text.unicodeScalars.count)
        case (.numeric, .numeric(let numeric)): numeric.scale > smallExponent ? Int(numeric.scale) : 0
        default: 0
        }
    }
}
