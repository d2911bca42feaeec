/// What has changed in a ``ColdStore`` between two moments. Any thread may read it.
struct ColdChanges: Sendable {
    /// nil if the first moment is not known. Then all rows count as new ones.
    let before: ColdVersion?
    let after: ColdVersion
    /// The hashes of the keys that may have changed, in any order.
    let keys: [UInt64]

    /// At most so many keys have changed.
    var keyCount: Int { before == nil ? after.parts.keyCount : keys.count }

    /// Passes on the old rows of some changed keys, then their new rows, and so on.
    ///
    /// - Parameter cutsKeys: whether the new rows of a large key may come in several batches.
    func forEachBatch(
        cutsKeys: Bool, on disk: ColdDisk, _ body: (ColdBatch, ColdCodec, _ isOld: Bool) throws(StateError) -> Void
    ) throws(StateError) {
        guard let before else {
            var failure: StateError?
            try after.scan(cutsKeys: cutsKeys) { batch in
                do throws(StateError) { try body(batch, after.codec, false) } catch { failure = error }
                return failure == nil ? Delta.rowsMax : 0
            }
            if let failure { throw failure }
            return
        }
        let sorted: [UInt64] = ColdCodec.keys(keys)
        for start in stride(from: 0, to: sorted.count, by: Delta.rowsMax) {
            let some: [UInt64] = Array(sorted[start...].prefix(Delta.rowsMax))
            try body(before.read(some, on: disk), before.codec, true)
            try body(after.read(some, on: disk), after.codec, false)
        }
    }
}
