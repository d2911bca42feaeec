internal import Synchronization

/// Registers functions for one run of a query. System functions such as `current_user` answer from the query's session,
/// but a compiled query can name a function only by a key into the global ``FunctionRegistry``. So the lease makes each
/// such function available there under a unique key, and removes it when the lease is deallocated.
package final class FunctionLease: Sendable {
    private static let lent: Mutex<(functions: [String: ScalarFunction], count: Int)> = Mutex(([:], 0))
    private let keys: Mutex<[String]> = Mutex([])

    package init() {}

    deinit {
        let own: [String] = keys.withLock { $0 }
        Self.lent.withLock { lent in for key in own { lent.functions[key] = nil } }
    }

    /// Returns the key by which a plan calls the function.
    package func lend(_ function: ScalarFunction) -> String {
        let key: String = Self.lent.withLock { lent in
            lent.count += 1
            let key: String = "\(function.key)@\(lent.count)"
            lent.functions[key] = function
            return key
        }
        keys.withLock { $0.append(key) }
        return key
    }

    static func function(key: String) -> ScalarFunction? { lent.withLock { $0.functions[key] } }
}
