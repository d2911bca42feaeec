/// A ``KeyedProcessor`` is a user's stream function with a state and a timer for each key. When these states outgrow
/// memory, ``ProcessOperator`` moves them to this class, which keeps them on disk and loads only the keys that have new
/// rows or a due timer. To find the due timers quickly, a second store lists the keys in the order of their timers.
final class ColdKeyStates {
    /// The rows of the ``ProcessOperator``'s second table, whose last column is the time of the key's timer.
    let store: ColdStore
    /// The store of timers. It is built when it is first needed, because a snapshot has only the states.
    private var timers: ColdStore? { store.copies.first }
    /// A lower bound for the times of all timers.
    private var earliest: Int64 = .min

    init(_ table: StateTable, on disk: ColdDisk) {
        store = ColdStore(key: table.key, on: disk)
        store.add(all: table)
    }

    /// Updates the store of timers for these states, which were added (a positive `weight`) or removed (a negative
    /// one).
    func note(_ states: Delta, weight: Int64) {
        let wakes: [Int64] = states.columns[states.columns.count - 1].withValues(as: Int64.self) { Array($0) }
        let keys: Delta = Delta(columns: store.key.map { states.columns[$0] }, count: states.count).kept {
            wakes[$0] != .max
        }
        earliest = wakes.reduce(earliest, min)
        timers?.add(weight < 0 ? keys.negated() : keys, hashes: wakes.filter { $0 != .max }.map(ColdIndex.place))
    }

    /// Processes the keys of `rows`, and then the keys with timers up to `until`, in batches. Each batch's states are
    /// loaded from disk and written back.
    ///
    /// - Parameters:
    ///   - empty: returns a new table for the states of one batch.
    ///   - step: runs the processor on the loaded keys, with these rows and their timers. Returns false if the work has
    ///     ended.
    func run(_ rows: [Delta], until: Int64, empty: () -> StateTable, step: ([Delta]) -> Bool) {
        let disk: ColdDisk = store.disk
        if timers == nil {
            store.copies = [ColdStore(key: [], on: disk)]
            store.version.forEachList(on: disk) { note($1, weight: 1) }
        }
        var goesOn: Bool = true
        func run(_ keys: [UInt64], _ rows: [Delta]) {
            guard goesOn, !keys.isEmpty else { return }
            let (version, table): (ColdVersion, StateTable) = (store.version, empty())
            let old: ColdBatch = version.read(ColdCodec.keys(keys), on: disk)
            version.codec.decode(old) { list, states in
                note(states, weight: -1)
                do throws(StateError) { try table.read(states, list) } catch { disk.fail(error) }
            }
            goesOn = step(rows)
            table.showAll { note($0, weight: 1) }
            store.replace(old, by: table)
        }
        run(rows.flatMap { part in ColdCodec.hashes(store.key.map { part.columns[$0] }, count: part.count) }, rows)
        guard earliest <= until, let due: ColdVersion = timers?.version else { return }
        due.forEachBatch(ColdIndex.place(earliest)...ColdIndex.place(until), on: disk) { batch in
            due.codec.decode(batch) { run(ColdCodec.hashes($1.columns, count: $1.count), []) }
        }
        earliest = until
    }
}
