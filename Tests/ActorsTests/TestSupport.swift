// Each test target has a link to this file.
import Glibc

/// How much the seeded tests do. `TEST_TIER=2` in the environment asks for the sizes of `make test-all`.
enum TestTier {
    static let isSecond: Bool = getenv("TEST_TIER").map { String(cString: $0) == "2" } ?? false

    static func size(_ first: Int, _ second: Int) -> Int { isSecond ? second : first }

    static func seeds(_ first: UInt64, _ second: UInt64, from start: UInt64 = 0) -> Range<UInt64> {
        start..<start + (isSecond ? second : first)
    }
}

extension Duration {
    /// The limit for a call that must succeed. Only a hang reaches it.
    static let ample: Duration = .seconds(600)
}

/// Asks less and less often, until the answer is yes or the task is cancelled.
func until(_ isDone: () async throws -> Bool) async rethrows {
    var pause: UInt64 = 1_000_000
    while try await !isDone() {
        do {
            try await Task.sleep(nanoseconds: pause)  // tidy: allow
        } catch {
            return
        }
        pause = min(2 * pause, 200_000_000)
    }
}
