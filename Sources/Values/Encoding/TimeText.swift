/// Prints and parses dates, times, timestamps and intervals, in PostgreSQL's DateStyle ISO and IntervalStyle postgres.
package enum TimeText {
    package static func append(timestamp value: Int64, to text: inout [UInt8]) {
        if value == Timestamp.infinity { return text.append(contentsOf: "infinity".utf8) }
        if value == Timestamp.negativeInfinity { return text.append(contentsOf: "-infinity".utf8) }
        let fields = Calendar.fields(value)
        append(year: fields.year, month: fields.month, day: fields.day, to: &text)
        text.append(UInt8(ascii: " "))
        appendClock(fields.microsecondsOfDay, to: &text)
        if fields.year <= 0 { text.append(contentsOf: " BC".utf8) }
    }

    /// Appends a text such as `2024-01-02 03:04:05+00`. Without a zone, the time is shown in UTC.
    package static func append(timestamptz value: Int64, in zone: TimeZone? = nil, to text: inout [UInt8]) {
        guard Calendar.isFinite(value) else { return append(timestamp: value, to: &text) }
        let local: Int64 = zone?.local(value) ?? value
        let fields = Calendar.fields(local)
        append(year: fields.year, month: fields.month, day: fields.day, to: &text)
        text.append(UInt8(ascii: " "))
        appendClock(fields.microsecondsOfDay, to: &text)
        let seconds: Int = Int(abs(local - value) / 1_000_000)
        text.append(UInt8(ascii: local < value ? "-" : "+"))
        IntegerText.append(seconds / 3600, width: 2, to: &text)
        for size in [60, 1] where seconds % (size * 60) != 0 {
            text.append(UInt8(ascii: ":"))
            IntegerText.append(seconds / size % 60, width: 2, to: &text)
        }
        if fields.year <= 0 { text.append(contentsOf: " BC".utf8) }
    }

    package static func append(date value: Int32, to text: inout [UInt8]) {
        if value == DateValue.infinity { return text.append(contentsOf: "infinity".utf8) }
        if value == DateValue.negativeInfinity { return text.append(contentsOf: "-infinity".utf8) }
        let (year, month, day) = Calendar.date(days: Int(value))
        append(year: year, month: month, day: day, to: &text)
        if year <= 0 { text.append(contentsOf: " BC".utf8) }
    }

    /// `24:00:00` is the end of the day.
    package static func append(time value: Int64, to text: inout [UInt8]) { appendClock(value, to: &text) }

    private static func append(year: Int, month: Int, day: Int, to text: inout [UInt8]) {
        IntegerText.append(year > 0 ? year : 1 - year, width: 4, to: &text)
        text.append(UInt8(ascii: "-"))
        IntegerText.append(month, width: 2, to: &text)
        text.append(UInt8(ascii: "-"))
        IntegerText.append(day, width: 2, to: &text)
    }

    /// `HH:MM:SS[.ffffff]` of microseconds that are not negative, without trailing zeros.
    private static func appendClock(_ microseconds: Int64, to text: inout [UInt8]) {
        let seconds = microseconds / 1_000_000
        IntegerText.append(Int(seconds / 3600), width: 2, to: &text)
        text.append(UInt8(ascii: ":"))
        IntegerText.append(Int(seconds / 60 % 60), width: 2, to: &text)
        text.append(UInt8(ascii: ":"))
        IntegerText.append(Int(seconds % 60), width: 2, to: &text)
        var fraction = Int(microseconds % 1_000_000)
        if fraction > 0 {
            text.append(UInt8(ascii: "."))
            var width = 6
            while fraction % 10 == 0 {
                fraction /= 10
                width -= 1
            }
            IntegerText.append(fraction, width: width, to: &text)
        }
    }

    package static func append(interval value: Interval, to text: inout [UInt8]) {
        let start = text.count
        var isNegativeBefore = false
        func part(_ number: Int, _ unit: String) {
            guard number != 0 else { return }
            if text.count > start { text.append(UInt8(ascii: " ")) }
            if isNegativeBefore, number > 0 { text.append(UInt8(ascii: "+")) }
            IntegerText.append(Int64(number), to: &text)
            text.append(UInt8(ascii: " "))
            text.append(contentsOf: unit.utf8)
            if number != 1 { text.append(UInt8(ascii: "s")) }
            isNegativeBefore = number < 0
        }
        part(Int(value.months / 12), "year")
        part(Int(value.months % 12), "mon")
        part(Int(value.days), "day")
        if value.microseconds != 0 || text.count == start {
            if text.count > start { text.append(UInt8(ascii: " ")) }
            if value.microseconds < 0 {
                text.append(UInt8(ascii: "-"))
            } else if isNegativeBefore {
                text.append(UInt8(ascii: "+"))
            }
            let magnitude = value.microseconds.magnitude
            appendClock(Int64(min(magnitude, UInt64(Int64.max))), to: &text)
        }
    }

    /// Reads the input text of a timestamp. nil if it is not one.
    package static func parseTimestamp(_ text: UnsafeBufferPointer<UInt8>) -> Int64? {
        do throws(TimeTextError) { return try TimestampText.parse(text) } catch { return nil }
    }

    /// Reads the input text of a timestamp with time zone. nil if it is not one.
    package static func parseZoned(_ text: UnsafeBufferPointer<UInt8>) -> Int64? {
        do throws(TimeTextError) { return try TimestampText.parseZoned(text) } catch { return nil }
    }

    /// Reads the input text of an interval. nil if it is not one.
    package static func parseInterval(_ text: UnsafeBufferPointer<UInt8>) -> Interval? {
        do throws(TimeTextError) { return try IntervalText.parse(text) } catch { return nil }
    }
}
