internal import Synchronization

/// Caches decoded columns of the log's records for queries that scan the same table again and again, so that the
/// records are not decoded each time.
///
/// The cache uses only spare memory, and gives it back at once when it is needed elsewhere.
package final class ColumnCache: Sendable {
    /// A range of records of one table. Their rows never change.
    package struct Key: Hashable, Sendable {
        let source: OperatorID
        let partition: Int
        let offsets: Range<Int64>

        package init(source: OperatorID, partition: Int, offsets: Range<Int64>) {
            (self.source, self.partition, self.offsets) = (source, partition, offsets)
        }
    }

    /// Some decoded columns of the records that a ``Key`` names.
    // SAFETY: one thread fills the stores. They never change once the cache has them.
    package struct Chunk: @unchecked Sendable {
        package private(set) var count: Int = 0
        fileprivate var stores: [Int: RowStore] = [:]

        /// Creates empty stores for these columns.
        package init(_ columns: Set<Int>, of types: [DataType]) {
            for column in columns { stores[column] = RowStore(types: [types[column]]) }
        }

        package var byteCount: Int { stores.values.reduce(0) { $0 + $1.byteCount } }

        /// Returns the columns among `columns` that are not cached.
        package func lacks(_ columns: Set<Int>) -> Set<Int> { columns.subtracting(stores.keys) }

        package mutating func append(_ rows: Delta) {
            var numbers: [Int32] = Array(repeating: 0, count: rows.count)
            RowPrefilter.all(0..<Int32(rows.count)).withUnsafeBufferPointer { places in
                for (column, store) in stores { store.insert([rows.columns[column]], rows: places, numbers: &numbers) }
            }
            count += rows.count
        }

        /// Returns the rows at some positions that pass a prefilter. Columns that are not `needed` get placeholders
        /// from `unread`.
        package func rows(
            _ places: Range<Int>, needed: Set<Int>, _ prefilter: RowPrefilter, unread: inout [UnreadColumn]
        )
            -> Delta
        {
            func read(_ column: Int, _ rows: UnsafeBufferPointer<Int32>) -> Column {
                guard let store: RowStore = stores[column] else { preconditionFailure("no column \(column) is kept") }
                return store.gather(column: 0, rows)
            }
            let range: Range<Int32> = Int32(places.lowerBound)..<Int32(places.upperBound)
            return prefilter.narrow(prefilter.candidates(range) { stores[$0].map { ($0, 0) } }, read)
                .withUnsafeBufferPointer { rows in
                    let columns: [Column] = unread.indices.map {
                        needed.contains($0) ? read($0, rows) : unread[$0].column(count: rows.count)
                    }
                    return Delta(columns: columns, count: rows.count)
                }
        }
    }

    /// The key of a cache entry: one column of a chunk. The entry whose `column` is nil has no values. It records that
    /// the chunk was scanned, and how many rows the chunk has.
    private struct Name: Hashable {
        let key: Key
        let column: Int?
    }

    private struct Entry {
        var chunk: Chunk
        var bytes: Int
        /// The ``State/time`` of its last use.
        var used: Int
    }

    private struct State {
        var entries: [Name: Entry] = [:]
        var bytes: Int = 0
        /// Whether a caller has been told to call ``ColumnCache/sweep()`` regularly, which drops unused entries.
        var isSwept: Bool = false
        /// A counter that increases with each scan and each sweep.
        var time: Int = 0
        /// The times of the last sweeps.
        var sweeps: [Int] = []

        /// Drops the entries that were used longest ago, but none that was used since `time`.
        mutating func shrink(to limit: Int, usedBefore time: Int) {
            guard bytes > limit else { return }
            for (name, entry) in entries.filter({ $0.value.used < time }).sorted(by: { $0.value.used < $1.value.used })
            {
                guard bytes > limit else { return }
                (entries[name], bytes) = (nil, bytes - entry.bytes)
            }
        }
    }

    private let state: Mutex<State> = Mutex(State())
    /// An entry is dropped if it has not been read for this many sweeps.
    private static let lifetime: Int = 5
    /// The approximate size of an entry without its values.
    private static let entryBytes: Int = 256

    /// Notes that a scan begins, and returns the cache's logical time.
    package func beginScan() -> Int {
        state.withLock { state in
            state.time += 1
            return state.time
        }
    }

    /// Returns the cached columns among `columns`. Returns nil if the records were not scanned lately, in which case
    /// caching them is not worthwhile.
    package func chunk(_ key: Key, columns: Set<Int>) -> Chunk? {
        state.withLock { state in
            guard var chunk: Chunk = state.entries[Name(key: key, column: nil)]?.chunk else { return nil }
            let time: Int = state.time
            state.entries[Name(key: key, column: nil)]?.used = time
            for column in columns {
                let name: Name = Name(key: key, column: column)
                chunk.stores[column] = state.entries[name]?.chunk.stores[column]
                state.entries[name]?.used = time
            }
            return chunk
        }
    }

    /// Adds a complete chunk, as far as the cache stays within `limit` bytes. Entries used since `began` stay, so a
    /// scan that is too large keeps a part instead of pushing out its own chunks. Returns whether sweeps must be
    /// started.
    fileprivate func keep(_ chunk: Chunk, for key: Key, limit: Int, began: Int) -> Bool {
        state.withLock { state in
            for column in [nil] + chunk.stores.keys.map(Optional.some) {
                var part: Chunk = chunk
                part.stores = chunk.stores.filter { $0.key == column }
                let (name, bytes): (Name, Int) = (Name(key: key, column: column), part.byteCount + Self.entryBytes)
                guard state.entries[name] == nil else { continue }
                state.shrink(to: limit - bytes, usedBefore: began)
                guard state.bytes + bytes <= limit else { break }
                state.entries[name] = Entry(chunk: part, bytes: bytes, used: state.time)
                state.bytes += bytes
            }
            return !exchange(&state.isSwept, with: true)
        }
    }

    /// Drops the entries that have not been used lately. Returns whether any entry is left.
    package func sweep() -> Bool {
        state.withLock { state in
            state.time += 1
            state.sweeps.append(state.time)
            if state.sweeps.count > Self.lifetime { state.shrink(to: 0, usedBefore: state.sweeps.removeFirst()) }
            state.isSwept = !state.entries.isEmpty
            return state.isSwept
        }
    }

    func shrink(to limit: Int) {
        state.withLock { if $0.bytes > max(limit, 0) { $0.shrink(to: limit, usedBefore: .max) } }
    }
}

extension MemoryBudget {
    /// Caches the columns that a scan has decoded. The cache gets only free memory, and at most half of ``others``, the
    /// budget of queries, answers and buffers.
    ///
    /// If it returns true, call ``ColumnCache/sweep()`` once a minute, for as long as that returns true.
    package func keep(_ chunk: ColumnCache.Chunk, for key: ColumnCache.Key, scanBegan: Int) -> Bool {
        let free: Int = Kind.allCases.reduce(others) { $0 - held($1) }
        return columns.keep(chunk, for: key, limit: min(others / 2, free), began: scanBegan)
    }
}
