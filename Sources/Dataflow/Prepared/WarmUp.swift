internal import Synchronization
internal import Threads

/// Brings the operators and views into memory that a recovery has opened as state on disk, while epochs go on.
///
/// Another thread loads a copy of each from files that never change. Meanwhile the state on disk takes all changes, and notes
/// their keys. Further rounds bring the copies up to date, and the worker does the last one itself, between two epochs. Then the
/// copies take the place of the state on disk, with the earlier epochs that queries may still read.
package final class WarmUp {
    private let operators: [(id: OperatorID, copy: MemoryCopy<Operator>)]
    private let views: [(view: ViewTable, copy: MemoryCopy<ViewTable>)]
    private var thread: SystemThread?
    private var round: Round?
    private var roundCount: Int = 0

    /// What the worker and the other thread share.
    private final class Round: Sendable {
        let isDone = Atomic<Bool>(false)
        let isCancelled = Atomic<Bool>(false)
    }

    /// The worker catches up with so many changed keys itself, which takes a few milliseconds. Under a load that outruns the
    /// other thread, it also takes more after so many rounds.
    private static let lastKeysMax: Int = 4096
    private static let roundsMax: Int = 5

    init(operators: [OperatorID], views: [ViewTable]) {
        self.operators = operators.map { ($0, MemoryCopy()) }
        self.views = views.map { ($0, MemoryCopy()) }
    }

    deinit { round?.isCancelled.store(true, ordering: .relaxed) }

    /// Between two epochs: does what is due, and never waits. Returns true once all is in memory.
    ///
    /// - Parameter wake: is called on another thread when there is more to do.
    package func advance(on worker: Worker, wake: @escaping @Sendable () -> Void) -> Bool {
        guard round?.isDone.load(ordering: .acquiring) != false else { return false }
        let (loads, keyCount): ([Load], Int) = takeLoads(of: worker)
        guard roundCount == 0 || keyCount > Self.lastKeysMax && roundCount < Self.roundsMax else {
            complete(loads, on: worker)
            return true
        }
        let next = Round()
        do throws(SystemThread.Refusal) {
            thread = try SystemThread {
                SystemThread.name("warm-up")
                for load in loads { load { next.isCancelled.load(ordering: .relaxed) } }
                next.isDone.store(true, ordering: .releasing)
                wake()
            }
        } catch {
            complete(loads, on: worker)
            return true
        }
        round = next
        roundCount += 1
        return false
    }

    /// Between two epochs: returns once all is in memory.
    package func finish(on worker: Worker) { complete(takeLoads(of: worker).loads, on: worker) }

    /// Brings one copy up to date. It ends early if its argument returns true.
    private typealias Load = (_ isCancelled: () -> Bool) -> Void

    /// Waits for the last round, and returns the work of the next one with the number of its keys.
    private func takeLoads(of worker: Worker) -> (loads: [Load], keyCount: Int) {
        thread?.join()
        var loads: [Load] = []
        var keyCount: Int = 0
        func add<Target>(_ copy: MemoryCopy<Target>, _ stores: [ColdStore], make: () -> Target) {
            let changes: [ColdChanges] = copy.takeChanges(of: stores, make: make)
            keyCount += changes.reduce(0) { $0 + $1.keyCount }
            loads.append { [disk = stores[0].disk] in copy.apply(changes, on: disk, isCancelled: $0) }
        }
        for (id, copy) in operators {
            guard let cold: ColdOperator = worker.runningColdOperator(id) else { continue }
            add(copy, cold.tables.compactMap(\.cold), make: cold.shape.make)
        }
        for (view, copy) in views {
            guard let store: ColdStore = view.cold?.store else { continue }
            add(copy, [store]) { ViewTable(types: view.types, key: view.key) }
        }
        return (loads, keyCount)
    }

    private func complete(_ loads: [Load], on worker: Worker) {
        for load in loads { load { false } }
        for (id, copy) in operators {
            guard let cold: ColdOperator = worker.runningColdOperator(id), let loaded: Operator = copy.target else {
                continue
            }
            loaded.presentTables = cold.presentTables
            let reader: TableRows? = cold.reader
            let history: [(epoch: Int64, rows: [Delta])] = reader?.cold?.changesByEpoch ?? []
            for (_, rows) in history.reversed() { loaded.changeTable(by: rows.map { $0.negated() }) }
            worker.replace(id, by: loaded)
            for (epoch, rows) in history { reader?.changing(in: epoch) { loaded.changeTable(by: rows) } }
        }
        for (view, copy) in views where view.isCold {
            if let loaded: ViewTable = copy.target { view.leaveDisk(for: loaded) }
        }
    }
}

/// What a ``MemoryCopy`` fills.
private protocol LoadTarget: AnyObject {
    var loadedTables: [StateTable] { get }
    /// Ends the epoch in which rows were read or dropped.
    func endLoad()
}

extension Operator: LoadTarget {
    fileprivate var loadedTables: [StateTable] { tables }

    fileprivate func endLoad() { DecimalScratch.scoped { flush { _ in } } }

    /// Applies the net changes of one epoch to the operator of a table. A key's old row goes before its new one comes.
    fileprivate func changeTable(by changes: [Delta]) {
        for sign: Int64 in [-1, 1] {
            for rows in changes {
                let own: Delta = rows.kept { rows.weight(at: $0).signum() == sign }
                if own.count > 0 { DecimalScratch.scoped { takeBack(own) } }
            }
        }
    }
}

extension ViewTable: LoadTarget {
    fileprivate var loadedTables: [StateTable] { [stateTable(name: "", place: .unmovable)] }

    fileprivate func endLoad() {}
}

/// An operator or a view's table in memory that follows the rows of some stores. One thread at a time uses it.
private final class MemoryCopy<Target: LoadTarget> {
    private(set) var target: Target?

    /// On the worker's thread: what the copy lacks. It begins anew if one of the stores cannot tell its changes.
    func takeChanges(of stores: [ColdStore], make: () -> Target) -> [ColdChanges] {
        let changes: [ColdChanges] = stores.map { $0.takeChanges() }
        guard target == nil || changes.contains(where: { $0.before == nil }) else { return changes }
        target = make()
        return changes.map { ColdChanges(before: nil, after: $0.after, keys: []) }
    }

    func apply(_ changes: [ColdChanges], on disk: ColdDisk, isCancelled: () -> Bool) {
        guard let target else { return }
        for (table, own) in zip(target.loadedTables, changes) {
            if own.before == nil { table.keys?.reserve(own.keyCount) }
            do throws(StateError) {
                try own.forEachBatch(cutsKeys: true, on: disk) { batch, codec, isOld throws(StateError) in
                    guard !isCancelled() else { throw StateError("the state is no longer needed") }
                    if isOld { table.remove(keysOf: batch, codec) } else { try table.read(batch, codec) }
                }
            } catch {
                guard isCancelled() else { disk.fail(error) }
                return
            }
        }
        target.endLoad()
    }
}

extension StateTable {
    /// Takes rows from the disk.
    func read(_ batch: ColdBatch, _ codec: ColdCodec) throws(StateError) {
        var failure: StateError?
        codec.decode(batch) { list, rows in
            do throws(StateError) { try read(rows, list) } catch { failure = error }
        }
        if let failure { throw failure }
    }

    /// Drops the keys that these rows have.
    fileprivate func remove(keysOf batch: ColdBatch, _ codec: ColdCodec) {
        codec.decode(batch) { _, rows in
            var slots: [Int32] = Array(repeating: -1, count: rows.count)
            keys?.find(encode(key.map { rows.columns[$0] }, rows.count), &slots)
            remove(Set(slots.filter { $0 >= 0 }).sorted())
        }
    }
}

extension Worker {
    /// nil if the operator was removed or given up, or is no longer on disk.
    fileprivate func runningColdOperator(_ id: OperatorID) -> ColdOperator? {
        nodes[id].flatMap { $0.stop.isSet ? nil : $0.operation as? ColdOperator }
    }
}
