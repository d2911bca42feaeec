/// A sleep that is usually cancelled long before its end.
///
/// A cancelled `Task.sleep` keeps almost a kilobyte until its time is over, which may be never. This one sleeps in steps
/// that double, so what it leaves behind is soon freed.
package enum Timeout {
    package static func sleep(for duration: Duration) async throws {
        let began: ContinuousClock.Instant = .now
        var passed: Duration = .zero
        repeat {
            try await Task.sleep(for: min(duration - passed, max(passed, .seconds(1))))
            passed = began.duration(to: .now)
        } while passed < duration
    }
}
