extension Expression {
    /// Whether it calls one of ``VolatileFunctions``. It must then be computed exactly once for each row.
    package var isVolatile: Bool {
        if case .call(let key, _, _) = self, VolatileFunctions.isVolatile(key: key) { return true }
        return children.contains(where: \.isVolatile)
    }

    /// Whether it calls `pg_sleep`, which no worker may do.
    package var sleeps: Bool {
        if case .call(let key, _, .text) = self, VolatileFunctions.isVolatile(key: key) { return true }
        return children.contains(where: \.sleeps)
    }
}
