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

extension Delta {
    /// Gives each row as often as its weight says, in batches without weights.
    func singly(_ body: (Delta) -> Void) {
        var rows: [Int32] = []
        func flush() {
            rows.withUnsafeBufferPointer { rows in
                body(Delta(columns: columns.map { $0.gather(rows) }, count: rows.count))
            }
            rows.removeAll(keepingCapacity: true)
        }
        for row in 0..<count {
            for _ in 0..<weight(at: row) {
                rows.append(Int32(row))
                guard rows.count == Self.rowsMax else { continue }
                flush()
                if LongWork.isOver { return }
            }
        }
        if !rows.isEmpty { flush() }
    }

    /// Whether a row counts several times, and none is taken back.
    var repeatsRows: Bool {
        weights?.withValues(as: Int64.self) { values in (0..<count).allSatisfy { values[$0] >= 0 } } ?? false
    }
}
