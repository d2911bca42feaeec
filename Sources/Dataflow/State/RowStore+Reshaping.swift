// Changes the columns of a `RowStore` without copying the columns that stay. So a table's new version can take over the
// stored rows when columns are added, dropped or reordered.

extension RowStore {
    /// Hands the memory of all columns to new stores, in which the rows keep their numbers. This store is empty
    /// afterwards.
    ///
    /// - Returns: the store with the new columns, and a read-only store with the dropped columns, if there are any.
    func reshaped(_ origins: ColumnOrigins) -> (rows: RowStore, unused: RowStore?) {
        let kept: [Storage] = origins.values.map { value in
            switch value {
            case .column(let origin, _): columns[origin]
            case .literal(let datum, let type): storage(repeating: datum, type: type)
            default: preconditionFailure("a column comes from another one, or from a constant")
            }
        }
        let left: [Storage] = origins.unused(among: columns.count).map { columns[$0] }
        let stores: (rows: RowStore, unused: RowStore?) = (store(of: kept), left.isEmpty ? nil : store(of: left))
        stores.rows.free = exchange(&free, with: [])
        stores.rows.isLeaving = isLeaving
        columns = []
        count = 0
        return stores
    }

    private func store(of own: [Storage]) -> RowStore {
        let store = RowStore(types: own.map(\.type))
        // A temporary store takes the new store's empty columns, and frees their blocks.
        RowStore(types: []).columns = exchange(&store.columns, with: own)
        store.capacity = capacity
        store.count = count
        store.rowEnd = rowEnd
        store.hasWides = hasWides
        return store
    }

    /// A column in which each row has this value. A text is stored once, so it takes a few bytes for each row.
    private func storage(repeating datum: Datum, type: DataType) -> Storage {
        let sample = RowStore(types: [type])
        guard capacity > 0 else { return sample.columns.removeLast() }
        var number: Int32 = 0
        withUnsafePointer(to: Int32(0)) {
            sample.insert(
                [Column.repeating(datum, type: type, count: 1)], rows: UnsafeBufferPointer(start: $0, count: 1),
                numbers: &number)
        }
        var storage: Storage = sample.columns.removeLast()
        storage.heapShared = storage.heapUsed
        storage.values = StateMemory.growRaw(
            storage.values, from: sample.capacity * storage.stride, to: capacity * storage.stride)
        storage.valid = StateMemory.grow(storage.valid, from: sample.capacity, to: capacity)
        Self.fill(storage.values, bytes: Int(rowEnd) * storage.stride, withFirst: storage.stride)
        if storage.mayHaveNulls { Self.fill(UnsafeMutableRawPointer(storage.valid), bytes: Int(rowEnd), withFirst: 1) }
        return storage
    }

    /// Repeats the first bytes of a block up to its end.
    private static func fill(_ block: UnsafeMutableRawPointer, bytes: Int, withFirst first: Int) {
        var filled: Int = first
        while filled < bytes {
            (block + filled).copyMemory(from: block, byteCount: min(filled, bytes - filled))
            filled *= 2
        }
    }
}
