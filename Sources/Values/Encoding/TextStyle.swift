import Glibc

/// The settings of a session that affect how values are printed and parsed, such as the time zone and the date order.
///
/// ``apply(_:)`` makes a style the current thread's style while a closure runs. In this way it reaches values inside
/// arrays, ranges and JSON without being passed along. All other code parses and prints in the standard style, so
/// stored records never depend on a session's settings.
package final class TextStyle: Hashable, Sendable {
    /// The time zone, or nil for UTC.
    package let zone: TimeZone?
    /// If this is below 1, floating-point numbers are rounded to 15 digits (6 for `real`) plus this number.
    package let extraFloatDigits: Int
    package let escapesBytes: Bool
    package let hasISOIntervals: Bool
    /// Whether `01/02/2024` is in February.
    package let readsDayFirst: Bool

    package static let standard: TextStyle = TextStyle()

    package init(
        zone: TimeZone? = nil, extraFloatDigits: Int = 1, escapesBytes: Bool = false, hasISOIntervals: Bool = false,
        readsDayFirst: Bool = false
    ) {
        (self.zone, self.extraFloatDigits, self.escapesBytes) = (zone, extraFloatDigits, escapesBytes)
        (self.hasISOIntervals, self.readsDayFirst) = (hasISOIntervals, readsDayFirst)
    }

    package static func == (first: TextStyle, second: TextStyle) -> Bool {
        first.zone?.name == second.zone?.name && first.extraFloatDigits == second.extraFloatDigits
            && first.escapesBytes == second.escapesBytes && first.hasISOIntervals == second.hasISOIntervals
            && first.readsDayFirst == second.readsDayFirst
    }

    package func hash(into hasher: inout Hasher) { hasher.combine(zone?.name) }

    private static let key: pthread_key_t = {
        var key: pthread_key_t = pthread_key_t()
        let result: Int32 = pthread_key_create(&key, nil)
        precondition(result == 0, "no key for the threads' styles: error \(result)")
        return key
    }()

    /// The style of this thread. It is nil outside of ``apply(_:)``, and for the standard style.
    package static var current: TextStyle? {
        pthread_getspecific(key).map { Unmanaged<TextStyle>.fromOpaque($0).takeUnretainedValue() }
    }

    /// Runs `body`, in which ``TextFormat`` reads and prints in this style. Call it once for a batch of rows.
    package func apply<Value, Failure>(_ body: () throws(Failure) -> Value) throws(Failure) -> Value {
        let before: UnsafeMutableRawPointer? = pthread_getspecific(Self.key)
        pthread_setspecific(Self.key, self === Self.standard ? nil : Unmanaged.passUnretained(self).toOpaque())
        defer { withExtendedLifetime(self) { _ = pthread_setspecific(Self.key, before) } }
        return try body()
    }

    package func parse(_ text: UnsafeBufferPointer<UInt8>, as type: DataType) throws(RowError) -> Datum {
        try apply { () throws(RowError) -> Datum in try TextFormat.parse(text, as: type) }
    }

    /// Returns false, and appends nothing, if the value looks as in the standard style.
    func append(_ type: DataType, _ raw: UnsafeRawBufferPointer, to text: inout [UInt8]) -> Bool {
        switch type {
        case .timestamptz where zone != nil:
            TimeText.append(timestamptz: ValueBytes.load(raw), in: zone, to: &text)
        case .double where extraFloatDigits < 1: return append(ValueBytes.load(raw), digits: 15, to: &text)
        case .real where extraFloatDigits < 1:
            return append(Double(ValueBytes.load(raw, as: Float.self)), digits: 6, to: &text)
        case .bytea where escapesBytes:
            for byte in raw {
                if byte == UInt8(ascii: "\\") { text.append(byte) }
                if (0x20...0x7E).contains(byte) {
                    text.append(byte)
                } else {
                    text.append(UInt8(ascii: "\\"))
                    for shift: UInt8 in [6, 3, 0] { text.append(0x30 + (byte >> shift & 7)) }
                }
            }
        case .interval where hasISOIntervals: Self.append(iso: ValueBytes.load(raw), to: &text)
        default: return false
        }
        return true
    }

    private func append(_ value: Double, digits: Int, to text: inout [UInt8]) -> Bool {
        guard value.isFinite else { return false }
        withUnsafeTemporaryAllocation(of: CChar.self, capacity: 64) { buffer in
            let length: Int32 = withVaList([Int32(max(digits + extraFloatDigits, 1)), value]) {
                vsnprintf(buffer.baseAddress, 64, "%.*g", $0)
            }
            text.append(contentsOf: UnsafeRawBufferPointer(buffer).prefix(Int(length)))
        }
        return true
    }

    /// Appends an interval in the form of ISO 8601, such as `P1Y2M3DT4H5M6.7S`.
    private static func append(iso value: Interval, to text: inout [UInt8]) {
        func part(_ number: Int64, _ unit: Unicode.Scalar) {
            guard number != 0 else { return }
            IntegerText.append(number, to: &text)
            text.append(UInt8(ascii: unit))
        }
        if value.months == 0, value.days == 0, value.microseconds == 0 { return text.append(contentsOf: "PT0S".utf8) }
        text.append(UInt8(ascii: "P"))
        part(Int64(value.months / 12), "Y")
        part(Int64(value.months % 12), "M")
        part(Int64(value.days), "D")
        if value.microseconds != 0 { text.append(UInt8(ascii: "T")) }
        part(value.microseconds / 3_600_000_000, "H")
        part(value.microseconds / 60_000_000 % 60, "M")
        let rest: Int64 = value.microseconds % 60_000_000
        guard rest != 0 else { return }
        if rest < 0 { text.append(UInt8(ascii: "-")) }
        IntegerText.append(abs(rest) / 1_000_000, to: &text)
        if rest % 1_000_000 != 0 {
            text.append(UInt8(ascii: "."))
            IntegerText.append(Int(abs(rest) % 1_000_000), width: 6, to: &text)
            while text.last == UInt8(ascii: "0") { text.removeLast() }
        }
        text.append(UInt8(ascii: "S"))
    }
}
