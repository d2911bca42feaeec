// Detects calls with side effects or changing results in an expression, such as `random()` or `nextval()`. The
// optimiser must not repeat, skip or move such calls. A call of `pg_sleep` must not run on a *worker* at all, because
// that thread also computes views.

extension Expression {
    /// Whether it calls `nextval`, or one of ``VolatileFunctions``. It must then be computed exactly once for each row.
    package var isVolatile: Bool {
        if case .call(let key, _, _) = self, VolatileFunctions.isVolatile(key: key) { return true }
        if case .call(let key, _, .bigint) = self, key.hasPrefix(SystemSignature.keyPrefix + "nextval(") { return true }
        return children.contains(where: \.isVolatile)
    }

    /// Whether it calls `pg_sleep`, which no worker may do.
    package var sleeps: Bool {
        if case .call(let key, _, .text) = self, VolatileFunctions.isVolatile(key: key) { return true }
        return children.contains(where: \.sleeps)
    }
}
