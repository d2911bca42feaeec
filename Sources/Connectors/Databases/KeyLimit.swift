internal import Dataflow

/// Checks whether a key from a database fits the key column of the source's table, which may be narrower than the
/// database's column: `integer` against `bigint`, for example. ``RowEncoder`` checks each row.
///
/// A hash of the key decides a record's partition in the log, so a record whose key is out of range has no correct
/// partition. The record is refused permanently, because otherwise it would become a row in the wrong partition when
/// the column is widened.
enum KeyLimit {
    case number(most: UInt64)
    case characters(Int)

    /// Returns nil for a type that rounds values instead of refusing them.
    init?(_ column: ColumnSchema) {
        switch (column.type, column.modifier) {
        case (.smallint, _): self = .number(most: UInt64(Int16.max))
        case (.integer, _): self = .number(most: UInt64(Int32.max))
        case (.bigint, _): self = .number(most: UInt64(Int64.max))
        case (.text, .length(let count)?): self = .characters(count)
        default: return nil
        }
    }

    func admits(_ text: UnsafeBufferPointer<UInt8>) -> Bool {
        switch self {
        case .characters(let most): return text.count { $0 & 0xC0 != 0x80 } <= most
        case .number(let most):
            let sign: Int = text.first == UInt8(ascii: "-") ? 1 : 0
            let digits: Slice<UnsafeBufferPointer<UInt8>> = text.dropFirst(sign).prefix { $0 &- 0x30 <= 9 }
            let number: UInt64 = digits.reduce(0) { $0 &* 10 &+ UInt64($1 & 15) }
            let isWhole: Bool = text[digits.endIndex...].allSatisfy { $0 == UInt8(ascii: ".") || $0 == 0x30 }
            return isWhole && digits.count < 20 && number <= most + UInt64(sign)
        }
    }
}
