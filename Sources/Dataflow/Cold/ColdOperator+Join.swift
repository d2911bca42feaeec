// Runs a streaming join whose stored rows have outgrown memory, so that each side's rows lie in a store on disk. For a
// new row, the join reads only the other side's rows with the same key, the row's possible *partners*.
//
// Insertions and retractions (deletions of earlier rows) are appended to their own side's store without reading that
// store. A retraction cancels the stored row only if both are identical. Outer, semi and anti joins store each row with
// its count of partners, but that count follows from the other side. So the retraction gets the same count as the
// stored row.

extension ColdOperator {
    /// Joins a batch with the other side's stored rows. Returns the bytes of state that were read for keys with few
    /// rows.
    func join(_ input: Input, _ kind: OperatorKind.Join.Kind, _ emit: (Delta) -> Void) -> Int {
        let (own, other): (Int, Int) = (input.port, 1 - input.port)
        let isTallied: [Bool] = [kind.tracksLeft, kind.tracksRight]
        if own == 1, kind.tracksLeft, lookup?.port == 0 { return count(input, emit) }
        /// Joins `rows` in a temporary in-memory join. `partners` supplies the stored rows of the other side. With
        /// `keepsOwn`, `rows` are then stored.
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
            // This side needs no count of partners, so the partners can be joined batch by batch, and need not fit into
            // memory together.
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
