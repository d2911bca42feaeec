/// Takes rows out of a worker's tables for other workers, between two epochs. They travel as a snapshot would have them.
package final class StateSender {
    /// Which rows of a table go where.
    package enum Route {
        /// Each vnode goes to this worker. Those with −1 stay.
        case vnodes([Int32])
        /// About so many rows go to one worker. It does not matter which.
        case portion(Int, to: Int)
        /// These workers get a copy of all rows.
        case copy(to: Set<Int>)
    }

    /// What the rows cost that were sent, and those that were only read to find them. See ``cost(of:)``.
    package private(set) var sentBytes: Int = 0
    package private(set) var scannedBytes: Int = 0
    /// Whether ``Route/portion(_:to:)`` has left rows.
    package private(set) var hasMore: Bool = false
    private let put: (_ rows: Delta, _ table: String, _ list: Int, _ target: Int) -> Void

    package init(put: @escaping (_ rows: Delta, _ table: String, _ list: Int, _ target: Int) -> Void) { self.put = put }

    /// A row also takes a place in a hash table.
    static func cost(of rows: Delta) -> Int { rows.byteCount + 48 * rows.count }

    /// Sends rows of the tables of one operator or shard. One of them may know its keys by those of another, so no key goes before all are read.
    package func send(_ tables: [StateTable], by route: (StateTable) -> Route?) throws(StateError) {
        var removals: [() -> Void] = []
        for table in tables {
            switch route(table) {
            case nil: break
            case .copy(let targets):
                table.forEachPart { list, rows in for target in targets { send(rows, of: table, list, to: target) } }
            case .portion(let count, let target): sendSome(count, of: table, to: target)
            case .vnodes(let targets):
                if table.place == .columns([]), targets[Worker.emptyKeyVNode] < 0 { continue }
                if let store: ColdStore = table.cold {
                    sendCold(store, of: table, targets)
                } else if table.hasVNodeInKey {
                    let slots = sendKeys(of: table, targets)
                    if !slots.isEmpty { removals.append { table.remove(slots, asVNodes: targets) } }
                } else {
                    try sendRows(of: table, targets)
                }
            }
        }
        for removal in removals { DecimalScratch.scoped(removal) }
    }

    private func send(_ rows: Delta, of table: StateTable, _ list: Int, to target: Int) {
        guard rows.count > 0 else { return }
        sentBytes += Self.cost(of: rows)
        put(rows, table.name, list, target)
    }

    private func send(_ slots: [Int32], of table: StateTable, to target: Int) {
        TableRows.forEachBatch(of: slots) { part in
            DecimalScratch.scoped { table.write(part) { send($1, of: table, $0, to: target) } }
        }
    }

    /// Returns the slots that were sent.
    private func sendKeys(of table: StateTable, _ targets: [Int32]) -> [Int32] {
        guard let keys: KeyTable = table.keys else { return [] }
        _ = table.findVNodes(keysMax: .max)
        let slots: [Int32] = keys.vnodes.slots(in: targets.map { $0 >= 0 }).filter(keys.isLive)
        for target in Set(targets) where target >= 0 {
            send(KeyTable.select(slots) { targets[keys.vnodes[$0]] == target }, of: table, to: Int(target))
        }
        return slots
    }

    /// Sends those of the rows that must go, and returns them.
    private func sendLeaving(_ rows: Delta, of table: StateTable, _ list: Int, _ targets: [Int32]) -> Delta {
        scannedBytes += Self.cost(of: rows)
        let own: [Int32] = table.place.vnodes(of: rows).map { targets[$0] }
        for target in Set(targets) where target >= 0 && own.contains(target) {
            send(rows.kept { own[$0] == target }, of: table, list, to: Int(target))
        }
        return rows.kept { own[$0] >= 0 }
    }

    /// The rows of a key may belong to several vnodes. So the key goes, and comes back with the rows that stay.
    private func sendRows(of table: StateTable, _ targets: [Int32]) throws(StateError) {
        for slots in table.batches {
            var hit: [Int32] = []
            var isHit = false
            for (list, rows) in table.rows(of: slots) {
                let leaving = sendLeaving(rows, of: table, list, targets)
                guard leaving.count > 0 else { continue }
                isHit = true
                guard let keys: KeyTable = table.keys else { continue }
                var found = [Int32](repeating: -1, count: leaving.count)
                keys.find(table.encode(table.key.map { leaving.columns[$0] }, leaving.count), &found)
                hit += found
            }
            guard isHit else { continue }
            hit = Set(hit).sorted()
            let all = table.rows(of: hit)
            table.remove(hit)
            try table.take(all) { rows in
                let vnodes = table.place.vnodes(of: rows)
                return rows.kept { targets[vnodes[$0]] < 0 }
            }
        }
    }

    private func sendSome(_ count: Int, of table: StateTable, to target: Int) {
        if let store: ColdStore = table.cold {
            if sendCold(0 ... .max, rowsMax: count, store, of: table, to: target) { hasMore = true }
            return
        }
        var slots: [Int32] = []
        for batch in table.batches where !batch.isEmpty {
            guard slots.count < count else {
                hasMore = true
                break
            }
            slots += batch
        }
        guard !slots.isEmpty else { return }
        send(slots, of: table, to: target)
        table.remove(slots)
    }

    private func sendCold(_ store: ColdStore, of table: StateTable, _ targets: [Int32]) {
        guard table.place == .columns(store.key) else {
            return store.version.forEachList(on: store.disk) { list, rows in
                let gone = sendLeaving(rows, of: table, list, targets).negated()
                guard gone.count > 0 else { return }
                table.willChangeCold?(gone)
                store.add(gone, list: list)
            }
        }
        for (vnode, target) in targets.enumerated() where target >= 0 {
            let hashes = (UInt64(vnode) << VNode.shift)...(UInt64(vnode + 1) << VNode.shift &- 1)
            _ = sendCold(hashes, rowsMax: .max, store, of: table, to: Int(target))
        }
    }

    /// Returns whether it has stopped at the limit.
    private func sendCold(
        _ hashes: ClosedRange<UInt64>, rowsMax: Int, _ store: ColdStore, of table: StateTable, to target: Int
    ) -> Bool {
        let version = store.version
        var left = rowsMax
        do throws(StateError) {
            try version.scan(hashes, rows: store.disk.batchRows, cutsKeys: rowsMax == .max) { batch in
                version.codec.decode(batch) { list, rows in
                    send(rows, of: table, list, to: target)
                    table.willChangeCold?(rows.negated())
                }
                store.replace(batch, by: nil)
                left -= batch.entries.count
                return left > 0 ? store.disk.batchRows : 0
            }
        } catch { store.disk.fail(error) }
        return left <= 0
    }
}
