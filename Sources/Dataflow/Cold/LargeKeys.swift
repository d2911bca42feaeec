/// A cache for a ``ColdOperator``, which runs an operator with its state on disk and normally loads all rows of a key
/// to change that key. For a key with a million rows, each small change would then be very slow. So this class keeps
/// such keys loaded in an ordinary operator.
///
/// Changed rows are written through to the stores at once. So the stores always have all state, and this cache can be
/// dropped at any time. If the cache exceeds memory, its blocks become mappings of files (``StateDisk``).
final class LargeKeys {
    let operation: Operator
    /// The hashes of the keys that `operation` holds.
    private(set) var keys: Set<UInt64> = []
    /// The hashes of the keys that have received rows lately.
    private var used: Set<UInt64> = []
    private var rowsSinceCount: Int = 0
    /// For each of the operator's tables, the journal that reports its changed rows, so that they can be written
    /// through.
    private let journals: [RowJournal]

    /// A smaller key is not worth keeping, because it costs little to read it again.
    private static var keyBytesMin: Int { 256 << 10 }

    /// About what a small row takes.
    private static var rowBytes: Int { 32 }

    init(_ operation: Operator) {
        self.operation = operation
        journals = operation.tables.map { table in
            guard let journal: RowJournal = table.journal ?? table.copied else {
                preconditionFailure("a table has no journal")
            }
            journal.isResident = true
            return journal
        }
    }

    func isWorthKeeping(on disk: ColdDisk) -> Bool {
        operation.stateBytes <= disk.memoryMax / 8
            || operation.stateBytes > keys.count * Self.keyBytesMin && StateDisk.shared.problem == nil
    }

    /// Adds a key to the cache. `load` must give the operator all stored rows of the key.
    func admit(_ key: UInt64, load: (Operator) -> Void) {
        keys.insert(key)
        load(operation)
    }

    /// Runs `body` on the operator, and writes all its changes through to the stores.
    func change(_ stores: [ColdStore], _ body: (Operator) -> Void) {
        for (journal, store) in zip(journals, stores) { journal.copy = { store.add($1, list: $0) } }
        DecimalScratch.scoped { body(operation) }
        for journal in journals { journal.copy = nil }
    }

    /// Notes a batch of the ``ColdOperator``: its number of rows, and the cached keys that it has touched. Returns
    /// false if the cache should be dropped. That is so if the cache is large, and most of its keys have been idle
    /// during enough rows to outweigh the cost of reading the busy keys again.
    func isBusy(rows: Int, keys touched: [UInt64], on disk: ColdDisk) -> Bool {
        used.formUnion(touched)
        rowsSinceCount += rows
        guard rowsSinceCount * Self.rowBytes > operation.stateBytes else { return true }
        rowsSinceCount = 0
        return exchange(&used, with: []).count * 2 > keys.count || operation.stateBytes <= disk.memoryMax / 8
    }
}
