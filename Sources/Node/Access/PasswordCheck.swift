/// Checks passwords one at a time, and makes a client wait after wrong ones. So a client that guesses gains nothing by
/// parallel attempts.
///
/// Failures are counted for each pair of address and user name, and for each address. So nobody can lock out a user who
/// logs in from another address.
actor PasswordCheck {
    private struct Failures {
        var count: Int = 0
        /// No attempt is checked before this time.
        var end: ContinuousClock.Instant = .now
    }

    private static let delayMax: Duration = .seconds(5)
    /// An attempt that would wait longer is refused.
    private static let timeout: Duration = .seconds(10)
    private static let memory: Duration = .seconds(300)
    /// How many failures an address may have before all users at that address are delayed.
    private static let freeFailures: Int = 20
    private static let entriesMax: Int = 10_000

    /// The recent failures. A key is either an address, or an address and a user's name.
    private var failures: [[String]: Failures] = [:]

    func accepts(_ user: String, from address: String, _ isRight: @Sendable () -> Bool) async throws(Failure) -> Bool {
        let (ofAddress, ofUser): ([String], [String]) = (
            [address], [address, String(decoding: user.utf8.prefix(64), as: UTF8.self)]
        )
        let deadline: ContinuousClock.Instant = .now + Self.timeout
        while let end: ContinuousClock.Instant = [ofAddress, ofUser].compactMap({ failures[$0]?.end }).max(), end > .now
        {
            guard end < deadline else {
                throw Failure(.overloaded, "too many wrong passwords have come from this address; try again soon")
            }
            try await sleep(until: end)
        }
        // The delay begins before the check, because the check's duration would reveal something about the verifier.
        let began: ContinuousClock.Instant = .now
        if isRight() {
            failures[ofUser] = nil
            return true
        }
        if failures.count >= Self.entriesMax { forgetOldest() }
        _ = fail(ofAddress, at: began) { $0 > Self.freeFailures ? .milliseconds(250) : .zero }
        try await sleep(until: fail(ofUser, at: began) { min(.milliseconds(100 << min($0, 10)), Self.delayMax) })
        return false
    }

    private func fail(_ key: [String], at time: ContinuousClock.Instant, delay: (Int) -> Duration)
        -> ContinuousClock.Instant
    {
        let count: Int = failures[key].map { .now - $0.end < Self.memory ? $0.count + 1 : 1 } ?? 1
        let end: ContinuousClock.Instant = time + delay(count)
        failures[key] = Failures(count: count, end: end)
        return end
    }

    private func forgetOldest() {
        for (key, _) in failures.sorted(by: { $0.value.end < $1.value.end }).prefix(Self.entriesMax / 2) {
            failures[key] = nil
        }
    }

    private func sleep(until end: ContinuousClock.Instant) async throws(Failure) {
        do { try await Task.sleep(until: end) } catch { throw Failure(.notReady, "the node is stopping") }
    }
}
