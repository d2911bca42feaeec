// Runs a join whose state is on disk. For a new row, the join reads only the other side's rows of that key. Insertions
// and retractions are added to their own side's store without a read. That works because a row's count of partners
// follows from the other side, so a retraction has the same count as the stored row and cancels it.

extension ColdOperator {
    /// Joins a batch with the other side's stored rows. Returns the bytes of state that were read for keys with few
    /// rows.
    func join(_ input: Input, _ kind: OperatorKind.Join.Kind, _ emit: (Delta) -> Void) -> Int {
        let (own, other): (Int, Int) = (input.port, 1 - input.port)
        let isTallied: [Bool] = [kind.tracksLeft, kind.tracksRight]
        if own == 1, kind.tracksLeft, lookup?.port == 0 { return count(input, emit) }
        /// `partners` passes on rows of the other side.
        func meet(_ rows: Input, keepsOwn: Bool, _ partners: ((ColdBatch) -> Void) -> Void) {
            let operation: Operator = shape.make()
            operation.lookup = lookup
            partners { stored in
                load(stored, other, into: operation)
                if isTallied[other] { stores[other].remove(stored) }
            }
            run(operation, rows, emit)
            let tables: [StateTable] = operation.tables
            if keepsOwn { stores[own].add(all: tables[own]) }
            if isTallied[other] { stores[other].add(all: tables[other]) }
        }
        let (keys, version): ([UInt64], ColdVersion) = (input.batch.keys, versions[other])
        let large: [UInt64] = version.large(among: keys)
        for key in large where stop?.isSet != true {
            let rows: Input = input.kept { $0 == key }
            if isTallied[own] {
                meet(rows, keepsOwn: true) { version.forEachBatch(key...key, on: disk, $0) }
                continue
            }
            // Nothing depends on all partners together, so they need not fit into memory.
            version.forEachBatch(key...key, on: disk) { stored in meet(rows, keepsOwn: false) { $0(stored) } }
            meet(rows, keepsOwn: true) { _ in }
        }
        let (found, done): (ColdBatch, Set<UInt64>) = (version.read(keys.without(large), on: disk), Set(large))
        meet(done.isEmpty ? input : input.kept { !done.contains($0) }, keepsOwn: true) { $0(found) }
        return found.byteCount
    }

    /// Processes right rows for a join that looks up its left rows in a table. Such a join stores only the counts of
    /// its right side, so it must read and replace these counts.
    private func count(_ input: Input, _ emit: (Delta) -> Void) -> Int {
        let operation: Operator = shape.make()
        operation.lookup = lookup
        let counts: ColdBatch = versions[1].read(input.batch.keys, on: disk)
        load(counts, 1, into: operation)
        run(operation, input, emit)
        stores[1].remove(counts)
        stores[1].add(all: operation.tables[1])
        return counts.byteCount
    }
}
