package import Actors
internal import Glibc

/// Posts data to servers over HTTP. ``HTTPSink`` sends through this protocol, so that the sink is independent of the
/// network code in ``HTTPPoster``.
package protocol Poster: Sendable {
    /// Redirects are not followed.
    ///
    /// - Throws: an error if no answer comes in time.
    func post(
        _ body: [UInt8], to url: String, headers: [(name: String, value: String)]
    ) async throws(ConnectorError) -> PostAnswer
}

/// What a server has answered.
package struct PostAnswer: Sendable {
    package var status: Int
    /// The beginning of the body.
    package var text: String
    /// How long the server asks to wait before the next request.
    package var retryAfter: Duration?

    /// A server that asks for more is tried again after this many seconds.
    private static let waitMax: Double = 3600

    /// - Parameter retryAfter: the header `Retry-After`: seconds, or a date.
    package init(status: Int, text: String = "", retryAfter: String? = nil) {
        (self.status, self.text) = (status, text)
        self.retryAfter = retryAfter.flatMap(Self.seconds).map {
            .seconds(Int(min(max($0, 0), Self.waitMax).rounded(.up)))
        }
    }

    private static func seconds(_ header: String) -> Double? {
        if header.utf8.allSatisfy({ $0 &- 0x30 <= 9 }) { return Double(header) }
        // Such as: Sun, 06 Nov 1994 08:49:37 GMT
        let words = header.split(whereSeparator: { $0 == " " || $0 == ":" })
        let months: [Substring] = ["Jan", "Feb", "Mar", "Apr", "May", "Jun", "Jul", "Aug", "Sep", "Oct", "Nov", "Dec"]
        let numbers = words.compactMap { Int16($0) }.map { Int32($0) }
        guard words.count == 8, numbers.count == 5, let month = months.firstIndex(of: words[2]) else { return nil }
        var parts = tm()
        (parts.tm_mday, parts.tm_mon, parts.tm_year) = (numbers[0], Int32(month), numbers[1] - 1900)
        (parts.tm_hour, parts.tm_min, parts.tm_sec) = (numbers[2], numbers[3], numbers[4])
        return Double(timegm(&parts) - time(nil))
    }
}
