internal import Dataflow

/// Builds the *route* of a sink's row (its MQTT topic, NATS subject or AMQP routing key) from a template such as
/// `orders.{region}`.
///
/// A value such as `eu.west` must not add a level to the route. So a byte that would end the level is written as `%`
/// and two hexadecimal digits: `orders.eu%2Ewest`. Only a template that is nothing but one column takes the value as it
/// is.
struct RouteTemplate: Sendable {
    let template: RowTemplate
    /// The byte between the levels of a route.
    private let levelMark: UInt8

    /// The byte that stands for NULL in a route. No UTF-8 text contains it.
    static let null: UInt8 = 0xFF
    private static let percent = UInt8(ascii: "%")
    private static let digits: [UInt8] = Array("0123456789ABCDEF".utf8)

    init(_ text: String, option: String, levelMark: UInt8, columns: [ColumnSchema]) throws(OptionProblem) {
        template = try RowTemplate(text, option: option, columns: columns)
        self.levelMark = levelMark
        try template.checkSeparators(option: option, columns: columns) {
            $0.contains(levelMark) || !$0.contains(Self.percent)
        }
    }

    var columns: [Int] { template.columns }

    /// Appends the route of one row to `bytes`.
    ///
    /// - Parameters:
    ///   - escapes: false for the route that Dataprism up to 0.6.0 gave the row.
    ///   - value: scratch space.
    func append(_ columns: [Column], row: Int, escapes: Bool = true, value: inout [UInt8], to bytes: inout [UInt8]) {
        template.append(to: &bytes) { slot, bytes in
            guard !columns[slot.column].isNull(row) else { return bytes.append(Self.null) }
            guard escapes, template.chunks.count > 1 else {
                return TextFormat.append(columns[slot.column], row: row, to: &bytes)
            }
            value.removeAll(keepingCapacity: true)
            TextFormat.append(columns[slot.column], row: row, to: &value)
            var isEscaped: Bool = false
            for (index, byte) in value.enumerated() {
                // The later bytes of a character follow its first.
                if byte & 0xC0 != 0x80 { isEscaped = needsEscape(at: index, of: value, in: slot) }
                guard isEscaped else {
                    bytes.append(byte)
                    continue
                }
                bytes += [Self.percent, Self.digits[Int(byte >> 4)], Self.digits[Int(byte & 15)]]
            }
        }
    }

    private func needsEscape(at index: Int, of value: [UInt8], in slot: RowTemplate.Slot) -> Bool {
        switch value[index] {
        case levelMark: return true
        // Brokers reserve the routes that begin with `$`.
        case UInt8(ascii: "$") where index == 0 && slot.isAtStart: return true
        case Self.percent:
            // A percent sign stays as it is unless a reader could take it for an escape. The next value may begin with
            // any digit.
            let following = value[(index + 1)...].prefix(2) + (slot.separator.map { $0 + "00".utf8 } ?? [])
            return following.prefix(2).count { Character(Unicode.Scalar($0)).isHexDigit } == 2
        default: return slot.looksLikeEnd(at: index, of: value)
        }
    }
}
