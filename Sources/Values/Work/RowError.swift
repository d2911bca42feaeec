// The errors that computing or parsing a single value can raise. A function reports a `RowFailure`, and the caller that
// knows the row's index turns the failure into a `RowError`.

/// An error in one row, such as a division by zero.
package struct RowError: Error, Hashable, Sendable {
    /// The row in its batch.
    package var row: Int
    package var code: SQLState
    package var message: String

    package init(row: Int, code: SQLState, message: String) {
        self.row = row
        self.code = code
        self.message = message
    }
}

/// The error that a row's function reports instead of a value.
package struct RowFailure: Error {
    package let code: SQLState
    package let message: String

    package init(_ code: SQLState, _ message: String) {
        self.code = code
        self.message = message
    }

    package static func outOfRange(_ type: DataType) -> RowFailure {
        type == .double || type == .real
            ? .doubleOverflow : RowFailure(.numericValueOutOfRange, "\(type.name) out of range")
    }

    package static func outOfRangeText(_ value: Decimal, _ type: DataType) -> RowFailure {
        var text: [UInt8] = []
        DecimalText.append(value, to: &text)
        return RowFailure(
            .numericValueOutOfRange,
            "\"\(String(decoding: text, as: UTF8.self))\" is out of range for type \(type.name)")
    }

    package static let doubleOverflow = RowFailure(.numericValueOutOfRange, "value out of range: overflow")
    package static let doubleUnderflow = RowFailure(.numericValueOutOfRange, "value out of range: underflow")
    package static let numericOverflow = RowFailure(.numericValueOutOfRange, "value overflows numeric format")
    package static let divisionByZero = RowFailure(.divisionByZero, "division by zero")
    package static let intervalRange = RowFailure(.datetimeFieldOverflow, "interval out of range")
    package static let timestampRange = RowFailure(.datetimeFieldOverflow, "timestamp out of range")
    package static let textTooLong = RowFailure(.programLimitExceeded, "requested length too large")
}

extension RowError {
    package init(row: Int, _ failure: RowFailure) {
        self.init(row: row, code: failure.code, message: failure.message)
    }
}
