/// An error in one row, such as a division by zero.
package struct RowError: Error, Hashable, Sendable {
    /// The row in its batch.
    package var row: Int
    /// PostgreSQL's SQLSTATE.
    package var code: String
    package var message: String

    package init(row: Int, code: String, message: String) {
        self.row = row
        self.code = code
        self.message = message
    }
}

/// The error that a row's function reports instead of a value.
package struct RowFailure: Error {
    package let code: String
    package let message: String

    package init(_ code: String, _ message: String) {
        self.code = code
        self.message = message
    }

    package static func outOfRange(_ type: DataType) -> RowFailure {
        type == .double || type == .real ? .doubleOverflow : RowFailure("22003", "\(type.name) out of range")
    }

    package static func outOfRangeText(_ value: Decimal, _ type: DataType) -> RowFailure {
        var text: [UInt8] = []
        DecimalText.append(value, to: &text)
        return RowFailure(
            "22003", "\"\(String(decoding: text, as: UTF8.self))\" is out of range for type \(type.name)")
    }

    package static let doubleOverflow = RowFailure("22003", "value out of range: overflow")
    package static let doubleUnderflow = RowFailure("22003", "value out of range: underflow")
    package static let numericOverflow = RowFailure("22003", "value overflows numeric format")
    package static let divisionByZero = RowFailure("22012", "division by zero")
    package static let intervalRange = RowFailure("22008", "interval out of range")
    package static let timestampRange = RowFailure("22008", "timestamp out of range")
    package static let textTooLong = RowFailure("54000", "requested length too large")
}

extension RowError {
    package init(row: Int, _ failure: RowFailure) {
        self.init(row: row, code: failure.code, message: failure.message)
    }
}
