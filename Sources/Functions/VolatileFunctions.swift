import Glibc

/// Defines SQL's *volatile* functions: `random` and `gen_random_uuid`, which give another value each time, and
/// `pg_sleep`. Only one-off queries and writes may call them. A materialized view may not, because it must give the
/// same rows whenever it is computed again.
///
/// Their last argument is the call's position in its statement, so that the planner never merges two calls into one.
package enum VolatileFunctions {
    private static let prefix: String = "volatile "

    package static func isVolatile(key: String) -> Bool { key.hasPrefix(prefix) }

    package static func named(_ name: String) -> ScalarFunction? { all.first { $0.name == prefix + name } }

    static func function(key: String) -> ScalarFunction? { isVolatile(key: key) ? all.first { $0.key == key } : nil }

    private static let all: [ScalarFunction] = [
        RowKernels.value(prefix + "random", [.integer], .double, "A number from 0 to below 1.", state: { Entropy() }) {
            (_, entropy) throws(RowFailure) -> Double? in Double(entropy.next() >> 11) * 0x1p-53
        },
        RowKernels.value(prefix + "gen_random_uuid", [.integer], .uuid, "A uuid of version 4.", state: { Entropy() }) {
            (_, entropy) throws(RowFailure) -> UUIDValue? in
            UUIDValue(high: entropy.next() & ~0xF000 | 0x4000, low: entropy.next() >> 2 | 1 << 63)
        },
        RowKernels.bytes(prefix + "pg_sleep", [.double, .integer], "Waits so many seconds.") {
            (row, _) throws(RowFailure) in
            let began: ContinuousClock.Instant = .now
            while case let left:Double = row.double(0) - (ContinuousClock.now - began) / .seconds(1), left > 0 {
                try LongWork.check()
                usleep(UInt32(min(left, 0.01) * 1e6) + 1)
            }
        },
    ]

    /// Random bits from the system's generator, which are fetched many at once.
    private struct Entropy {
        private var words: [UInt64] = []
        private var size: Int = 1

        mutating func next() -> UInt64 {
            if let word: UInt64 = words.popLast() { return word }
            size = min(size * 4, 32)
            words = [UInt64](repeating: 0, count: size)
            if getentropy(&words, size * 8) != 0 { words = [UInt64.random(in: 0 ... .max)] }
            return words.removeLast()
        }
    }
}
