/// A cache of frequent keys for a ``ColdOperator``, which runs an operator such as a GROUP BY with its state on disk.
/// This class detects the keys that get many rows, and keeps their state in an ordinary operator in memory, so that
/// their rows need no disk access.
///
/// A key's state is either here or in the stores on disk, never in both. All keys are written back before anything else
/// reads the stores, as a snapshot does. A key that is still frequent is loaded again with its next row.
final class HotKeys {
    /// The operator that holds the frequent keys. nil while there are none.
    private(set) var operation: Operator?
    private let disk: ColdDisk
    /// A table that detects frequent keys. A key's hash selects one position, which has the last hash that arrived
    /// there, and how many times in a row that hash has arrived.
    private var hashes: [UInt64] = []
    private var counts: [UInt8] = []
    private var keyCount: Int = 0
    /// The rows since the last review that found their key here, and the others.
    private var tally: (hits: Int, misses: Int) = (0, 0)

    private static var frequent: UInt8 { 3 }
    /// The value in `counts` that marks a key as being in memory.
    private static var resident: UInt8 { .max }

    init(on disk: ColdDisk) {
        self.disk = disk
        disk.count { $0.hotSets += 1 }
    }

    deinit { disk.count { $0.hotSets -= 1 } }

    var countBytes: Int { 9 * hashes.count }
    var byteCount: Int { countBytes + (operation?.stateBytes ?? 0) }
    var isOverfull: Bool { byteCount > disk.hotBytes }

    @inline(__always)
    private func place(of hash: UInt64) -> Int { Int(truncatingIfNeeded: hash) & (hashes.count &- 1) }

    /// Whether the key is in memory. Call it only while `operation` is not nil.
    @inline(__always)
    func has(_ hash: UInt64) -> Bool { counts[place(of: hash)] == Self.resident && hashes[place(of: hash)] == hash }

    func note(hits: Int) { tally.hits += hits }

    /// Counts rows whose keys are in the stores. Returns the keys that must move here now, in the rows' order.
    func admit(among rows: ColdBatch, make: () -> Operator) -> [UInt64] {
        if hashes.isEmpty {
            hashes = Array(
                repeating: 0, count: min(1 << (Int.bitWidth - (disk.hotBytes / 128).leadingZeroBitCount), 1 << 20))
            counts = Array(repeating: 0, count: hashes.count)
        }
        tally.misses += rows.entries.count
        // The operator's tables grow in steps, so a third of the budget is left free.
        let hasRoom: Bool = byteCount < disk.hotBytes / 3 * 2
        var admitted: [UInt64] = []
        for entry in rows.entries {
            let place: Int = place(of: entry.hash)
            guard counts[place] != Self.resident else { continue }
            counts[place] =
                exchange(&hashes[place], with: entry.hash) == entry.hash ? min(counts[place] + 1, Self.frequent) : 1
            guard hasRoom, counts[place] == Self.frequent else { continue }
            counts[place] = Self.resident
            admitted.append(entry.hash)
        }
        keyCount += admitted.count
        if operation == nil, keyCount > 0 { operation = make() }
        return admitted
    }

    /// Called after each *epoch*, a step of the pipeline. Writes the keys back if they have outgrown their memory, or
    /// get few of the rows.
    func review(_ stores: [ColdStore]) {
        let isDue: Bool = tally.hits + tally.misses > 16 * keyCount
        if isOverfull || isDue && tally.hits < keyCount { release(to: stores) }
        if isDue { tally = (0, 0) }
    }

    /// Writes all keys back to the stores. The operator must have flushed.
    func release(to stores: [ColdStore]) {
        guard let leaving: Operator = operation.take() else { return }
        for (store, table) in zip(stores, leaving.tables) { store.add(all: table) }
        for place in counts.indices { counts[place] = min(counts[place], Self.frequent) }
        keyCount = 0
        tally = (0, 0)
    }
}
