/// When a node joins or leaves, keys get new owners among the *workers*, the threads that compute views. The operators'
/// state for these keys must follow. This class takes that state out of one worker's state tables, in memory or on disk
/// ("cold"), and sends it to the new owners. It runs between two *epochs*, the steps of the pipeline.
///
/// Keys are hashed to *vnodes*, fixed hash ranges, and the rows of a vnode follow it to its new owner. The rows travel
/// in the form that a snapshot uses.
package final class StateSender {
    /// Which rows of a table go where.
    package enum Route {
        case keys(KeyTargets)
        /// About this number of rows goes to one worker. Any rows will do.
        case portion(Int, to: Int)
        /// These workers get a copy of all rows.
        case copy(to: Set<Int>)
    }

    /// The cost of the rows that were sent, and of the rows that were read to find them. See ``cost(of:)``.
    package private(set) var sentBytes: Int = 0
    package private(set) var scannedBytes: Int = 0
    /// Whether rows remain in a table after ``Route/portion(_:to:)`` has sent its share.
    package private(set) var hasMore: Bool = false
    private let put: (_ rows: Delta, _ table: String, _ list: Int, _ target: Int) -> Void

    package init(put: @escaping (_ rows: Delta, _ table: String, _ list: Int, _ target: Int) -> Void) { self.put = put }

    /// Estimates the memory that rows take, including an entry in a hash table for each.
    static func cost(of rows: Delta) -> Int { rows.byteCount + 48 * rows.count }

    /// Sends rows of the tables of one operator or shard. A table may refer to the keys of another table, so no key is
    /// removed before all tables are read.
    package func send(_ tables: [StateTable], by route: (StateTable) -> Route?) throws(StateError) {
        var removals: [() -> Void] = []
        for table in tables {
            switch route(table) {
            case nil: break
            case .copy(let targets):
                table.forEachPart { list, rows in for target in targets { send(rows, of: table, list, to: target) } }
            case .portion(let count, let target): sendSome(count, of: table, to: target)
            case .keys(let targets):
                let emptyKeyPart = VNode.of(hash: Worker.emptyKeyHash, shift: VNode.partShift)
                if targets.ranges.isEmpty || table.place == .columns([]) && targets.ofPart[emptyKeyPart] < 0 {
                    continue
                }
                if let store: ColdStore = table.cold {
                    sendCold(store, of: table, targets)
                } else if table.hasVNodeInKey {
                    let slots = sendKeys(of: table, targets)
                    if !slots.isEmpty { removals.append { table.remove(slots, of: targets.vnodes) } }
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
    private func sendKeys(of table: StateTable, _ targets: KeyTargets) -> [Int32] {
        guard let keys: KeyTable = table.keys else { return [] }
        _ = table.findParts(keysMax: .max)
        let slots = keys.parts.slots(in: targets.span).filter { targets.ofPart[keys.parts[$0]] >= 0 && keys.isLive($0) }
        for target in targets.workers {
            send(KeyTable.select(slots) { targets.ofPart[keys.parts[$0]] == target }, of: table, to: Int(target))
        }
        return slots
    }

    /// Sends the rows that belong to another worker, and returns them.
    private func sendLeaving(_ rows: Delta, of table: StateTable, _ list: Int, _ targets: KeyTargets) -> Delta {
        scannedBytes += Self.cost(of: rows)
        let own: [Int32] = targets.of(rows, at: table.place)
        for target in targets.workers where own.contains(target) {
            send(rows.kept { own[$0] == target }, of: table, list, to: Int(target))
        }
        return rows.kept { own[$0] >= 0 }
    }

    /// Handles a table in which the rows of one key may belong to several vnodes. An affected key is removed, and then
    /// added again with the rows that stay.
    private func sendRows(of table: StateTable, _ targets: KeyTargets) throws(StateError) {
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
                let own: [Int32] = targets.of(rows, at: table.place)
                return rows.kept { own[$0] < 0 }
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

    private func sendCold(_ store: ColdStore, of table: StateTable, _ targets: KeyTargets) {
        guard table.place == .columns(store.key) else {
            return store.version.forEachList(on: store.disk) { list, rows in
                let gone = sendLeaving(rows, of: table, list, targets).negated()
                guard gone.count > 0 else { return }
                table.willChangeCold?(gone)
                store.add(gone, list: list)
            }
        }
        for parts in targets.ranges {
            let first = UInt64(parts.lowerBound) << VNode.partShift
            let last = UInt64(parts.upperBound) << VNode.partShift &- 1
            _ = sendCold(first...last, rowsMax: .max, store, of: table, to: Int(targets.ofPart[parts.lowerBound]))
        }
    }

    /// Sends the rows in a range of hashes, and removes them from the store. Returns whether it has stopped at
    /// `rowsMax`.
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
