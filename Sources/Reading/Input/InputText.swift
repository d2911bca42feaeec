internal import CRecords

/// People and spreadsheets write values such as `17.03.2026` or `1.234,50`, or a time as seconds since 1970, which
/// SQL's own parser would refuse. This type converts such a field to its column's type, for ``JSONValueReader``. It
/// accepts PostgreSQL's spellings as well. An ambiguous text, such as `05/01/2026`, is refused with advice until an
/// option of the table says which reading is meant.
struct InputText {
    private let options: ReadingOptions
    private let takesHourForYear: Bool
    private let unit: dp_time_unit
    let keepsNegativeZero: Bool

    init(_ options: ReadingOptions, rules: ReadingRules = .newest) {
        self.options = options
        unit = TimeUnit.code(options.timeUnit, rules: rules)
        takesHourForYear = rules.takesHourForYear
        keepsNegativeZero = rules.keepsNegativeZero
    }

    func datum(
        _ text: UnsafeBufferPointer<UInt8>, _ type: DataType, _ modifier: TypeModifier?
    ) throws(RowFailure) -> Datum {
        switch type {
        case .timestamp, .timestamptz:
            if let time = epochTime(text) { return type == .timestamp ? .timestamp(time) : .timestamptz(time) }
            return try date(text, type, modifier)
        case .date: return try date(text, type, modifier)
        case .smallint, .integer, .bigint, .numeric, .real, .double: return try number(text, type)
        default: return try JSONValueReader.parse(text, as: type, modifier)
        }
    }

    private func date(
        _ text: UnsafeBufferPointer<UInt8>, _ type: DataType, _ modifier: TypeModifier?
    ) throws(RowFailure) -> Datum {
        var plain: [UInt8] = []
        if let date = SpelledDate(text, takesHourForYear: takesHourForYear) {
            if date.mayEndWithHour, type != .date, !takesHourForYear {
                throw RowFailure(
                    .invalidDatetimeFormat,
                    "\(String(decoding: text.prefix(200), as: UTF8.self)) may end with a year or with an hour: "
                        + "write the year with four digits, as in 2026-03-17 10:00")
            }
            try date.append(options.dateOrder, to: &plain)
        } else if text.count == 14, text.allSatisfy({ $0 &- 0x30 <= 9 }), text.starts(with: "20".utf8) {
            // Date and time without separators.
            plain = Array(text)
            plain.insert(0x20, at: 8)
        } else {
            do throws(RowFailure) {
                return try JSONValueReader.parse(text, as: type, modifier)
            } catch {
                if let reason = Self.reason(text) { throw reason }
                if SpelledDate(text, takesHourForYear: true) != nil {
                    if let moved: [UInt8] = Self.withYearBeforeTime(text) {
                        return try moved.withUnsafeBufferPointer { text throws(RowFailure) in
                            try date(text, type, modifier)
                        }
                    }
                    throw RowFailure(
                        .invalidDatetimeFormat,
                        "\(String(decoding: text.prefix(200), as: UTF8.self)) has no year: "
                            + "send the year, or read it as text and add the year in a view")
                }
                if type != .date, let time = Self.milliseconds(text) {
                    if !takesHourForYear, Self.mayBePartOfTime(text) {
                        throw RowFailure(
                            .invalidDatetimeFormat,
                            "\(String(decoding: text, as: UTF8.self)) may be only a part of a time: write all of it, "
                                + "as in 2026-03-17 10:00, or set time_unit if it counts from 1970")
                    }
                    if unit == DP_PLAUSIBLE, time != 0 {
                        throw RowFailure(
                            .invalidDatetimeFormat,
                            String(decoding: text, as: UTF8.self) + String(cString: dp_unclear_time()))
                    }
                    return type == .timestamp ? .timestamp(time) : .timestamptz(time)
                }
                plain.append(contentsOf: text)
            }
        }
        // Browsers and Java write a narrow blank before AM and PM.
        if let at = plain.firstIndex(of: 0xE2), plain[at...].starts(with: [0xE2, 0x80, 0xAF]) {
            plain.replaceSubrange(at..<at + 3, with: [0x20])
        }
        // Many programs write a comma before the fractions of a second.
        if let comma = plain.lastIndex(of: 0x2C), comma >= 3, plain[comma - 3] == 0x3A { plain[comma] = 0x2E }
        return try plain.withUnsafeBufferPointer { text throws(RowFailure) -> Datum in
            try JSONValueReader.parse(text, as: type, modifier)
        }
    }

    /// `Mar 17 10:20:31 UTC 2026`, as `date` and C write it, becomes `Mar 17 2026 10:20:31 UTC`.
    private static func withYearBeforeTime(_ text: UnsafeBufferPointer<UInt8>) -> [UInt8]? {
        let year = text.suffix(5)
        guard year.first == 0x20, year.dropFirst().allSatisfy({ $0 &- 0x30 <= 9 }),
            let colon: Int = text.firstIndex(of: 0x3A), let blank: Int = text[..<colon].lastIndex(of: 0x20)
        else { return nil }
        let moved: [UInt8] = Array(text[..<blank]) + year + text[blank..<year.startIndex]
        return moved.withUnsafeBufferPointer { SpelledDate($0) != nil } ? moved : nil
    }

    /// Why a number is neither a date nor a time; nil if it may be one, or is no number.
    private static func reason(_ text: UnsafeBufferPointer<UInt8>) -> RowFailure? {
        let shown = String(decoding: text.prefix(200), as: UTF8.self)
        guard let number = Double(shown), number.isFinite else { return nil }
        // Spreadsheets count days from 1899-12-30. These are the years 1954 to 2118.
        if number >= 20_000, number < 80_000 {
            let date = TextFormat.string(.date(Int32(number) - 25_569))
            return RowFailure(
                .invalidDatetimeFormat,
                "\(shown) may be a spreadsheet's number for \(date): format the column as a date, and save the file again"
            )
        }
        return nil
    }

    /// Whether a whole number looks like a year, a year with its month, or a time of day: 2026, 202603, 1020 or 102031.
    private static func mayBePartOfTime(_ text: UnsafeBufferPointer<UInt8>) -> Bool {
        guard text.count == 4 || text.count == 6, text[0] >= 0x30 else { return false }
        return text.lexicographicallyPrecedes("24".utf8)
    }

    /// Reads a whole number that fits no other rule as milliseconds since 1970, as in JSON.
    private static func milliseconds(_ text: UnsafeBufferPointer<UInt8>) -> Int64? {
        // Such digits are meant as a year, a month and a day.
        let isDate = [8, 12, 14].contains(text.count) && ["19", "20"].contains { text.starts(with: $0.utf8) }
        guard !isDate, let number = Int64(String(decoding: text, as: UTF8.self)) else { return nil }
        var time: Int64 = 0
        return dp_epoch_time(number, DP_MILLISECONDS, &time) != 0 ? time : nil
    }

    private func number(_ text: UnsafeBufferPointer<UInt8>, _ type: DataType) throws(RowFailure) -> Datum {
        let refusal: RowFailure
        if options.decimal == 0x2C, text.contains(0x2E) {
            // The point separates thousands.
            refusal = Self.invalid(text, type)
        } else {
            do throws(RowFailure) {
                return try JSONValueReader.parse(text, as: type)
            } catch {
                refusal = error
            }
        }
        switch Numerals.read(text, decimal: options.decimal) {
        case .other: throw refusal
        case .ambiguous: throw Numerals.ambiguity(text)
        case .plain(let plain):
            return try plain.withUnsafeBufferPointer { plain throws(RowFailure) -> Datum in
                guard type == .smallint || type == .integer || type == .bigint else {
                    return try JSONValueReader.parse(plain, as: type)
                }
                // 12.0 is a whole number too.
                guard let decimal = DecimalText.parse(plain), let whole = Self.whole(decimal) else { throw refusal }
                // Spreadsheets cut numbers of twelve digits or more, such as bar codes, to 4.00638E+12.
                if whole.magnitude >= 100_000_000_000, plain.count <= 12, plain.suffix(4).starts(with: "E+".utf8) {
                    let shown = String(decoding: text, as: UTF8.self)
                    throw RowFailure(
                        .invalidTextRepresentation,
                        "\(shown) may have lost digits in a spreadsheet: save the number with all its digits")
                }
                var digits: [UInt8] = []
                IntegerText.append(whole, to: &digits)
                return try digits.withUnsafeBufferPointer { digits throws(RowFailure) -> Datum in
                    try JSONValueReader.parse(digits, as: type)
                }
            }
        }
    }

    private static func invalid(_ text: UnsafeBufferPointer<UInt8>, _ type: DataType) -> RowFailure {
        RowFailure(
            .invalidTextRepresentation,
            "invalid input syntax for type \(type.name): \"\(String(decoding: text.prefix(200), as: UTF8.self))\"")
    }

    private static func whole(_ value: Decimal) -> Int64? {
        guard value.isNarrow else { return nil }
        var mantissa = value.mantissa
        for _ in 0..<value.scale {
            guard mantissa % 10 == 0 else { return nil }
            mantissa /= 10
        }
        return Int64(exactly: mantissa)
    }

    /// Reads a number that counts seconds or other units since 1970, if an option names the unit or the result is in
    /// the years 2001 to 2100.
    private func epochTime(_ text: UnsafeBufferPointer<UInt8>) -> Int64? {
        var position = 0
        let isNegative = text.first == 0x2D
        if isNegative { position = 1 }
        var number: Int64 = 0
        let start = position
        while position < text.count, text[position] &- 0x30 <= 9 {
            let (product, overflow) = number.multipliedReportingOverflow(by: 10)
            let (sum, overflowToo) = product.addingReportingOverflow(Int64(text[position] - 0x30))
            guard !overflow, !overflowToo else { return nil }
            number = sum
            position += 1
        }
        guard position > start, options.timeUnit != nil || dp_is_plausible_time(number) != 0 else { return nil }
        var unit: dp_time_unit = unit
        var time: Int64 = 0
        guard dp_epoch_time(isNegative ? -number : number, unit, &time) != 0 else { return nil }
        guard position < text.count else { return time }
        guard text[position] == 0x2E, position + 1 < text.count else { return nil }
        // Fractions of a unit count down to microseconds.
        if options.timeUnit == nil { unit = dp_found_unit(number) }
        var part: Int64 = unit == DP_SECONDS ? 1_000_000 : unit == DP_MILLISECONDS ? 1000 : 1
        for digit in text[(position + 1)...] {
            guard digit &- 0x30 <= 9 else { return nil }
            part /= 10
            time += (isNegative ? -1 : 1) * part * Int64(digit - 0x30)
        }
        return time
    }
}

extension TimeUnit {
    /// nil: the unit that gives a plausible time.
    static func code(_ unit: TimeUnit?, rules: ReadingRules) -> dp_time_unit {
        switch unit {
        case nil: rules.refusesAmbiguousInput ? DP_PLAUSIBLE : DP_FOUND
        case .seconds: DP_SECONDS
        case .milliseconds: DP_MILLISECONDS
        case .microseconds: DP_MICROSECONDS
        case .nanoseconds: DP_NANOSECONDS
        }
    }
}
