/// An ordinary operator that has the large keys of a ``ColdOperator``, so that a change need not read them.
///
/// Only the changed rows go to the stores, at once. So these always have all state, and it can be dropped at any time. If
/// it exceeds memory, its blocks become mappings of files (``StateDisk``).
final class LargeKeys {
    let operation: Operator
    /// Their hashes.
    private(set) var keys: Set<UInt64> = []
    /// One for each table.
    private let journals: [RowJournal]

    /// It costs little to read a smaller key again.
    private static var keyBytesMin: Int { 256 << 10 }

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
        operation.stateBytes <= disk.memoryMax / 8 || operation.stateBytes > keys.count * Self.keyBytesMin
    }

    /// `load` gives the operator all that the stores have of the key.
    func admit(_ key: UInt64, load: (Operator) -> Void) {
        keys.insert(key)
        load(operation)
    }

    /// The stores get all that `body` changes.
    func change(_ stores: [ColdStore], _ body: (Operator) -> Void) {
        for journal in journals { journal.isCopying = true }
        DecimalScratch.scoped { body(operation) }
        for (journal, store) in zip(journals, stores) {
            journal.isCopying = false
            for (list, rows, _) in journal.take() { store.add(rows, list: list) }
        }
    }
}
