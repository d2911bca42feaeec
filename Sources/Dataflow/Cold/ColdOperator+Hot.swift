// A `ColdOperator` runs an operator, such as a GROUP BY, whose state has outgrown memory and lies in stores on disk.
// Reading a frequent ("hot") key from disk again and again would be slow, so such keys stay in memory, in `HotKeys`.
// This file routes the rows of hot keys to memory, and loads the keys that have become frequent.

extension ColdOperator {
    /// Processes insertions for hot keys at once. Other rows wait for the end of the *epoch*, the pipeline's present
    /// step, so that the disk is read in order. Returns these other rows, with the hashes of their keys.
    func passHot(_ rows: Delta, _ hashes: [UInt64], _ emit: (Delta) -> Void) -> (Delta, [UInt64]) {
        guard let hot, let operation: Operator = hot.operation, rows.weights == nil, !hot.isOverfull else {
            return (rows, hashes)
        }
        let own: Delta = rows.kept { hot.has(hashes[$0]) }
        guard own.count > 0 else { return (rows, hashes) }
        hot.note(hits: own.count)
        asPart(operation) { operation.process(own, port: 0, emit: emit) }
        return (rows.kept { !hot.has(hashes[$0]) }, hashes.filter { !hot.has($0) })
    }

    /// Processes the waiting rows of hot keys. Returns the other rows.
    func takeHot(_ input: Input, _ emit: (Delta) -> Void) -> Input {
        guard let hot, let operation: Operator = hot.operation else { return input }
        let own: Input = input.kept(hot.has)
        guard !own.batch.entries.isEmpty else { return input }
        hot.note(hits: own.batch.entries.count)
        run(operation, own, emit)
        return input.kept { !hot.has($0) }
    }

    /// Moves the keys that have become frequent from the stores into memory. Returns the number of bytes read.
    func admitHot(among input: Input) -> Int {
        guard let keys: [UInt64] = hot?.admit(among: input.batch, make: shape.make), !keys.isEmpty,
            let operation: Operator = hot?.operation
        else { return 0 }
        return stores.indices.reduce(0) { bytes, table in
            let old: ColdBatch = versions[table].read(keys, on: disk)
            load(old, table, into: operation)
            stores[table].replace(old, by: nil)
            return bytes + old.byteCount
        }
    }
}
