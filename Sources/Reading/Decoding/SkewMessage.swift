/// Writes the message for a record that is refused because its event time is too far in the future (*skew*). The
/// message says how far ahead the time is, and points out the common cause that a local time was sent as UTC.
package enum SkewMessage {
    package static func text(_ time: Int64, appendTime: Int64, allowed: Int64) -> String {
        let shown = "the event time \(TextFormat.string(.timestamp(time)))"
        guard Calendar.isFinite(time), time > appendTime else { return shown + " is too far ahead" }
        let ahead = time - appendTime
        return shown
            + " is \(duration(ahead)) ahead of the clock, \(TextFormat.string(.timestamp(appendTime / 1_000_000 * 1_000_000))) UTC; at most \(duration(allowed)) is allowed"
            + (isLocal(ahead) ? ". It looks like a local time that was sent as UTC" : "")
    }

    private static let minute: Int64 = 60_000_000

    /// Time zones east of Greenwich differ by multiples of half an hour, up to 14 hours. Events are usually sent within
    /// some minutes.
    private static func isLocal(_ ahead: Int64) -> Bool {
        let under = (30 * minute - ahead % (30 * minute)) % (30 * minute)
        return ahead <= 14 * 60 * minute && (under <= 5 * minute || ahead % (30 * minute) <= minute / 2)
    }

    private static func duration(_ time: Int64) -> String {
        let minutes = (time + minute / 2) / minute
        guard minutes > 0 else { return "\(time / 1_000_000) s" }
        if minutes >= 48 * 60 { return "\(minutes / (24 * 60)) days" }
        let parts = [minutes / 60 > 0 ? "\(minutes / 60) h" : nil, minutes % 60 > 0 ? "\(minutes % 60) min" : nil]
        return parts.compactMap { $0 }.joined(separator: " ")
    }
}
