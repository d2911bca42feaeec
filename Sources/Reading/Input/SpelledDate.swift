/// Input files often hold dates as people write them: all in numbers, such as 5.1.2026, 05/01/2026 or 1-31-26, or with
/// the English name of the month, such as 5-Jan-2026 or January 5, 2026. This type parses such a date and rewrites it
/// as `YYYY-MM-DD`, which the ordinary date parser accepts. It also tells whether the date proves that its file puts
/// the day or the month first, as 31/01/2026 does.
struct SpelledDate {
    /// If the month has a name, the first number is the day.
    private var first = 0
    private var second = 0
    private var year = 0
    private var hasWholeYear = false
    private var isNamed = false
    private var separator: UInt8 = 0x20
    /// Whether the year may be an hour instead, as in `Mar 17 10`. It cannot if a time follows.
    private(set) var mayEndWithHour = false
    /// The text behind the date, which may be a time.
    private let rest: Slice<UnsafeBufferPointer<UInt8>>

    /// Returns nil if the text does not begin with such a date.
    /// - Parameter takesHourForYear: whether the 10 in `Mar 17 10:20` is read as a year. Tables whose reading rules are
    ///   older than ``ReadingRules/origins`` do so.
    init?(_ text: UnsafeBufferPointer<UInt8>, takesHourForYear: Bool = false) {
        var scanner = Scanner(text)
        if let month = scanner.month() {
            scanner.skip { $0 == 0x20 || $0 == 0x2E }
            guard let day = scanner.number(2), let mark = scanner.next, mark == 0x20 || mark == 0x2C else { return nil }
            scanner.skip { $0 == 0x20 || $0 == 0x2C }
            (first, second, isNamed) = (day.value, month, true)
        } else {
            guard let number = scanner.number(2), let mark = scanner.next else { return nil }
            (first, separator) = (number.value, mark)
            guard [0x2E, 0x2F, 0x2D, 0x20].contains(mark) else { return nil }
            scanner.position += 1
            scanner.skip { $0 == 0x20 }
            if let month = scanner.month() {
                scanner.skip { [0x2E, 0x2F, 0x2D, 0x20, 0x2C].contains($0) }
                (second, isNamed) = (month, true)
            } else {
                guard mark != 0x20, let number = scanner.number(2), scanner.next == mark else { return nil }
                second = number.value
                scanner.position += 1
                scanner.skip { $0 == 0x20 }
            }
        }
        guard let year = scanner.number(4), year.digits == 4 || year.digits == 2 else { return nil }
        (self.year, hasWholeYear) = (year.value, year.digits == 4)
        if !hasWholeYear, !takesHourForYear, Self.isHour(endingAt: scanner.position, in: text) { return nil }
        if isNamed, !hasWholeYear, year.value <= 24, text[scanner.position - 3] == 0x20 {
            let next: UInt8? = text[scanner.position...].first { $0 > 0x20 && $0 != 0x2C && $0 | 0x20 != 0x74 }
            mayEndWithHour = next.map { $0 &- 0x30 > 9 } ?? true
        }
        if let next = scanner.next {
            guard next <= 0x20 || [0x2C, 0x3A, 0x54, 0x74].contains(next) else { return nil }
            // Some people write a comma between date and time.
            if next == 0x2C { scanner.position += 1 }
        }
        rest = text[scanner.position...]
    }

    /// Whether two digits are an hour, as in `Mar 17 10:20:31` or `Mar 17 10 PM`. In `17/Mar/26:10:20:31` they are not.
    private static func isHour(endingAt end: Int, in text: UnsafeBufferPointer<UInt8>) -> Bool {
        let rest = text[end...]
        if rest.first == 0x3A { return text[end - 3] == 0x20 || rest.prefix(9).count { $0 == 0x3A } < 3 }
        let word = rest.drop { $0 == 0x20 }.prefix(2).map { $0 | 0x20 }
        return word.elementsEqual("am".utf8) || word.elementsEqual("pm".utf8)
    }

    /// Which of the two numbers is the day, if only one can be. With points it is the first, by custom.
    var provenOrder: DateOrder? {
        if isNamed { return nil }
        if second > 12 && first <= 12 { return .monthFirst }
        guard hasWholeYear else { return nil }
        if first > 12 && second <= 12 { return .dayFirst }
        return separator == 0x2E ? .dayFirst : nil
    }

    /// Whether the date is like 05.01.26. It probably begins with the day, but some countries begin with the year.
    var isShortWithPoints: Bool { !isNamed && !hasWholeYear && separator == 0x2E }

    /// Appends `YYYY-MM-DD` and what follows.
    /// - Parameter order: what an option says or other dates of the same file prove.
    func append(_ order: DateOrder?, to text: inout [UInt8]) throws(RowFailure) {
        let own: DateOrder? = isNamed || first == second && hasWholeYear ? .dayFirst : provenOrder
        guard let order = isNamed ? own : order ?? own else {
            let shown = String(decoding: rest.base[..<rest.startIndex], as: UTF8.self)
            throw RowFailure(
                .invalidDatetimeFormat,
                "it is not clear which part of \(shown) is the day: set date_order = 'dmy' or 'mdy'")
        }
        let (month, day) = order == .dayFirst ? (second, first) : (first, second)
        IntegerText.append(hasWholeYear ? year : year + (year < 70 ? 2000 : 1900), width: 4, to: &text)
        text.append(0x2D)
        IntegerText.append(month, width: 2, to: &text)
        text.append(0x2D)
        IntegerText.append(day, width: 2, to: &text)
        // Web servers write a colon before the time.
        if rest.first == 0x3A { text.append(0x20) }
        text.append(contentsOf: rest.drop { $0 == 0x3A })
    }

    private struct Scanner {
        private let text: UnsafeBufferPointer<UInt8>
        var position = 0

        private static let weekdays = ["monday", "tuesday", "wednesday", "thursday", "friday", "saturday", "sunday"]
        private static let months = [
            "january", "february", "march", "april", "may", "june", "july", "august", "september", "october",
            "november", "december",
        ]

        init(_ text: UnsafeBufferPointer<UInt8>) {
            self.text = text
            skip { $0 <= 0x20 }
            if name(of: Self.weekdays) != nil { skip { $0 == 0x20 || $0 == 0x2C } }
        }

        var next: UInt8? { position < text.count ? text[position] : nil }

        mutating func skip(_ isSkipped: (UInt8) -> Bool) {
            while let next, isSkipped(next) { position += 1 }
        }

        mutating func number(_ digitsMax: Int) -> (value: Int, digits: Int)? {
            let start = position
            var value = 0
            while let next, next &- 0x30 <= 9, position - start < digitsMax {
                value = value * 10 + Int(next - 0x30)
                position += 1
            }
            return position > start ? (value, position - start) : nil
        }

        mutating func month() -> Int? { name(of: Self.months) }

        /// Reads one of the names, or at least its first three letters. Returns its number, from 1.
        private mutating func name(of names: [String]) -> Int? {
            let letters = text[position...].prefix { $0 | 0x20 >= 0x61 && $0 | 0x20 <= 0x7A }
            guard (3...9).contains(letters.count) else { return nil }
            let index = names.firstIndex { $0.utf8.starts(with: letters.lazy.map { $0 | 0x20 }) }
            guard let index else { return nil }
            position += letters.count
            return index + 1
        }
    }
}
