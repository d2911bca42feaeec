/// Converts between UTC and the local time of one time zone, as `timestamptz` values and `AT TIME ZONE` need. It knows
/// the zone's offsets from UTC at all times. They come from a file of the system's time zone database (TZif, RFC 8536,
/// which this file also parses), from a yearly rule, or from a fixed offset.
package final class TimeZone: Sendable {
    package let name: String
    /// The times at which offsets begin, in seconds since 1970 UTC; ascending.
    private let transitions: [Int64]
    /// Seconds east of Greenwich: first the offset before all transitions, then the one after each.
    private let offsets: [Int32]
    /// Whether the last 400 years of transitions repeat forever.
    private let repeats: Bool
    /// The newest abbreviation for each offset.
    private let abbreviations: [Int32: String]

    /// The Gregorian calendar's period, in seconds.
    private static let period: Int64 = 146_097 * 86_400
    /// The years for which transitions are computed from the rule.
    private static let ruleYears = 1970..<2440

    /// A zone with a fixed offset, in seconds east of Greenwich.
    package init(name: String, offset: Int) {
        self.name = name
        transitions = []
        offsets = [Int32(offset)]
        repeats = false
        abbreviations = [:]
    }

    /// A zone that has only a rule. It has no daylight saving time before 1970.
    init(name: String, rule: TimeZoneRule) {
        self.name = name
        let changes = Self.changes(rule)
        transitions = changes.map(\.second)
        offsets = [Int32(rule.standard)] + changes.map(\.offset)
        repeats = !changes.isEmpty
        abbreviations = [:]
    }

    /// The changes that a rule makes in ``ruleYears``, after a given second.
    private static func changes(_ rule: TimeZoneRule, after last: Int64 = .min) -> [(second: Int64, offset: Int32)] {
        guard let daylight = rule.daylight else { return [] }
        return ruleYears.flatMap { year in
            // The offset before the change tells its time in UTC.
            let begin = Int64(daylight.begins.second(in: year) - rule.standard)
            let end = Int64(daylight.ends.second(in: year) - daylight.offset)
            let changes = [
                (second: begin, offset: Int32(daylight.offset)), (second: end, offset: Int32(rule.standard)),
            ]
            return end < begin ? changes.reversed() : changes
        }
        .filter { $0.second > last }
    }

    /// nil if the bytes are not a TZif file of version 2 or later.
    package init?(name: String, tzif bytes: [UInt8]) {
        guard let contents = TZif(bytes) else { return nil }
        self.name = name
        var transitions = contents.transitions
        var offsets = contents.offsets
        var repeats = false
        if let rule = TimeZoneRule(contents.footer[...]) {
            if rule.daylight != nil {
                repeats = true
                let changes = Self.changes(rule, after: transitions.last ?? .min)
                transitions += changes.map(\.second)
                offsets += changes.map(\.offset)
            } else if transitions.isEmpty {
                offsets = [Int32(rule.standard)]
            }
        }
        self.transitions = transitions
        self.offsets = offsets
        self.repeats = repeats
        abbreviations = contents.abbreviations
    }

    package var isUTC: Bool { offsets.allSatisfy { $0 == 0 } }

    /// The greatest difference between two of its offsets, in microseconds.
    package var spread: Int64 { Int64((offsets.max() ?? 0) - (offsets.min() ?? 0)) * 1_000_000 }

    /// Returns the abbreviation for an offset, such as `CEST`. A zone that is given by a rule has the rule's first
    /// name.
    package func abbreviation(ofOffset offset: Int) -> String {
        if let known: String = abbreviations[Int32(clamping: offset)] { return known }
        return String(name.first == "<" ? name.dropFirst().prefix { $0 != ">" } : name.prefix { $0.isLetter })
    }

    /// Months and days move the local time. nil if the result is out of range.
    package func add(_ interval: Interval, to time: Int64) -> Int64? {
        var result: Int64? = time
        for step in [Interval(months: interval.months), Interval(days: interval.days)]
        where step.months != 0 || step.days != 0 {
            result = result.flatMap(local).flatMap { Calendar.add(step, to: $0) }.flatMap(instant)
        }
        return result.flatMap { Calendar.add(Interval(microseconds: interval.microseconds), to: $0) }
    }

    /// The offsets two days before and after an instant, and when the one becomes the other. All are microseconds.
    package func change(near time: Int64) -> (at: Int64, before: Int64, after: Int64) {
        var (low, high): (Int64, Int64) = (Self.second(time) - 2 * 86_400, Self.second(time) + 2 * 86_400)
        let (before, after): (Int, Int) = (offset(at: low), offset(at: high))
        guard before != after, time.magnitude < 1 << 62 else {
            return (time, Int64(before) * 1_000_000, Int64(before) * 1_000_000)
        }
        while high - low > 1 {
            let middle: Int64 = (low + high) / 2
            if offset(at: middle) == before { low = middle } else { high = middle }
        }
        return (high * 1_000_000, Int64(before) * 1_000_000, Int64(after) * 1_000_000)
    }

    /// Moves a second by whole periods into the computed years; also returns by how much.
    private func folded(_ second: Int64) -> (second: Int64, periods: Int64) {
        guard repeats, let last = transitions.last, second >= last - 2 * 366 * 86_400 else { return (second, 0) }
        let start = last - 2 * 366 * 86_400 - Self.period
        let periods = (second - start) / Self.period
        return (second - periods * Self.period, periods)
    }

    /// The number of transitions up to this second, inclusive.
    private func position(_ second: Int64) -> Int {
        var (low, high) = (0, transitions.count)
        while low < high {
            let middle = (low + high) / 2
            if transitions[middle] <= second { low = middle + 1 } else { high = middle }
        }
        return low
    }

    /// Seconds east of Greenwich at a time in seconds since 1970 UTC.
    package func offset(at second: Int64) -> Int { Int(offsets[position(folded(second).second)]) }

    /// Seconds east of Greenwich at a local time in seconds since 1970. As in PostgreSQL, a local time that a change
    /// skips uses the offset before it, and one that occurs twice uses the offset after it.
    package func offset(atLocal second: Int64) -> Int {
        let (local, _) = folded(second)
        let position = position(local - 86_400)
        let before = Int64(offsets[position])
        guard position < transitions.count else { return Int(before) }
        let boundary = transitions[position]
        let after = Int64(offsets[position + 1])
        let (beforeTime, afterTime) = (local - before, local - after)
        if beforeTime < boundary, afterTime < boundary { return Int(before) }
        if beforeTime >= boundary, afterTime >= boundary { return Int(after) }
        return Int(beforeTime > afterTime ? before : after)
    }

    /// The local time of an instant, both in microseconds; nil if it is out of range. Infinities stay infinite.
    package func local(_ instant: Int64) -> Int64? {
        guard Calendar.isFinite(instant) else { return instant }
        return Self.moved(instant, by: offset(at: Self.second(instant)))
    }

    /// The instant of a local time, both in microseconds; nil if it is out of range. Infinities stay infinite.
    package func instant(_ local: Int64) -> Int64? {
        guard Calendar.isFinite(local) else { return local }
        return Self.moved(local, by: -offset(atLocal: Self.second(local)))
    }

    private static func second(_ microseconds: Int64) -> Int64 {
        let (quotient, remainder) = microseconds.quotientAndRemainder(dividingBy: 1_000_000)
        return remainder < 0 ? quotient - 1 : quotient
    }

    package static func moved(_ time: Int64, by seconds: Int) -> Int64? {
        let (sum, overflow) = time.addingReportingOverflow(Int64(seconds) * 1_000_000)
        return overflow || sum < Calendar.earliest || sum >= Timestamp.infinity ? nil : sum
    }
}

/// The needed parts of a TZif file, from its 64-bit block.
private struct TZif {
    var transitions: [Int64] = []
    /// One more than there are transitions: the first applies before all of them.
    var offsets: [Int32] = []
    var footer = ""
    var abbreviations: [Int32: String] = [:]

    init?(_ bytes: [UInt8]) {
        func word(_ at: Int) -> Int {
            (0..<4).reduce(0) { $0 << 8 | Int(bytes[at + $1]) }
        }
        func counts(_ at: Int) -> (utc: Int, standard: Int, leaps: Int, times: Int, types: Int, characters: Int)? {
            guard bytes.count >= at + 44, bytes[at..<(at + 4)].elementsEqual("TZif".utf8) else { return nil }
            return (
                word(at + 20), word(at + 24), word(at + 28), word(at + 32), word(at + 36), word(at + 40)
            )
        }
        guard let first = counts(0), bytes[4] >= UInt8(ascii: "2") else { return nil }
        let header =
            44 + first.times * 5 + first.types * 6 + first.characters + first.leaps * 8 + first.standard + first.utc
        guard let second = counts(header), second.types > 0 else { return nil }
        let times = header + 44
        let indices = times + second.times * 8
        let types = indices + second.times
        let end =
            types + second.types * 6 + second.characters + second.leaps * 12 + second.standard + second.utc
        guard bytes.count >= end else { return nil }
        func offset(_ type: Int) -> Int32? {
            type < second.types ? Int32(truncatingIfNeeded: word(types + type * 6)) : nil
        }
        guard let initial = offset(0) else { return nil }
        offsets = [initial]
        var names: [Int32: String] = [:]
        defer { abbreviations = names }
        func note(_ type: Int, _ offset: Int32) {
            let start: Int = types + second.types * 6 + Int(bytes[types + type * 6 + 5])
            names[offset] = String(decoding: bytes.dropFirst(start).prefix { $0 != 0 }, as: UTF8.self)
        }
        note(0, initial)
        for index in 0..<second.times {
            let high = Int64(word(times + index * 8)) << 32
            guard let value = offset(Int(bytes[indices + index])) else { return nil }
            note(Int(bytes[indices + index]), value)
            transitions.append(high | Int64(word(times + index * 8 + 4)))
            offsets.append(value)
        }
        let text = bytes[end...]
        if text.first == 0x0A, let close = text.dropFirst().firstIndex(of: 0x0A) {
            footer = String(decoding: bytes[(end + 1)..<close], as: UTF8.self)
        }
    }
}
