import Dataflow
import Testing

@Suite("State on disk")
struct ColdStateTests {
    static let disk = ColdDisk(folder: "/tmp", memoryMax: 0, diskMax: .max / 2) { preconditionFailure("\($0)") }

    private func compare(_ item: StateCases.Case, epochs: Int, size: Int, disk: ColdDisk = Self.disk) throws {
        let (cold, hot) = (Cluster(workers: 2, seed: 5), Cluster(workers: 2, seed: 5))
        for cluster in [cold, hot] { try cluster.install(item.nodes, orderedBy: item.orderedBy) }
        guard !cold.workers[0].hotOperators.isEmpty else { return }
        var changes = item.sources.sorted { $0.key < $1.key }.map {
            ($0.key, Changes($0.value.types, isAppendOnly: $0.value.isAppendOnly, seed: UInt64($0.key.rawValue)))
        }
        for epoch in 0..<epochs {
            // The second worker has state by then.
            for worker in cold.workers where 2 * worker.index == epoch {
                for hot in worker.hotOperators { worker.spill(hot.id, to: disk) }
            }
            // As a snapshot does, this sends hot keys back.
            if epoch % 4 == 3 { _ = cold.workers[0].stateTables }
            var input: [OperatorID: [(row: Row, weight: Int64)]] = [:]
            for index in changes.indices { input[changes[index].0] = changes[index].1.epoch(size) }
            for cluster in [cold, hot] { cluster.run(input) }
        }
        let (rows, expected) = (cold.rows("v"), hot.rows("v"))
        if rows != expected { Issue.record("\(rows.difference(from: expected))") }
        #expect(cold.errors == hot.errors)
    }

    @Test("each operator gives the rows and errors that it gives in memory", arguments: StateCases.all)
    func operators(item: StateCases.Case) throws { try compare(item, epochs: 6, size: TestTier.size(50, 100)) }

    @Test(
        "the same with memory for hot keys", arguments: StateCases.all, [1 << 20, 64 << 20].prefix(TestTier.size(1, 2)))
    func hotKeys(item: StateCases.Case, memory: Int) throws {
        let disk = ColdDisk(folder: "/tmp", memoryMax: memory, diskMax: .max / 2) { preconditionFailure("\($0)") }
        try compare(item, epochs: TestTier.size(5, 10), size: 60, disk: disk)
    }

    private func pairs(_ deltas: [Delta]) -> [Int64: Int64] {
        var found: [Int64: Int64] = [:]
        for delta in deltas {
            let (keys, values) = (
                delta.columns[0].withValues(as: Int64.self) { Array($0) },
                delta.columns[1].withValues(as: Int64.self) { Array($0) }
            )
            for row in 0..<delta.count { found[keys[row], default: 0] += values[row] * delta.weight(at: row) }
        }
        return found.filter { $0.value != 0 }
    }

    @Test("keys are found past the kernel's cache as through it", arguments: [0, Int.max])
    func directReads(cacheBytes: Int) {
        let disk = ColdDisk(folder: "/var/tmp", memoryMax: 1 << 20, diskMax: .max / 2, cacheBytes: cacheBytes) {
            preconditionFailure("\($0)")
        }
        let table = ViewTable(types: [.bigint, .bigint], key: [0])
        table.spill(to: disk)
        for epoch: Int64 in 1...50 {
            let keys = Array((epoch - 1) * 4000..<epoch * 4000)
            table.apply(Delta(columns: [.bigints(keys), .bigints(keys.map { 3 * $0 + 1 })], count: 4000), epoch: epoch)
        }
        table.forget(before: 50)
        for step in [20_011, 997, 53] {
            let keys = Array(stride(from: 0, to: Int64(210_000), by: step))
            let wanted = Dictionary(uniqueKeysWithValues: keys.filter { $0 < 200_000 }.map { ($0, 3 * $0 + 1) })
            #expect(pairs(table.rows(asOf: 50, key: [Column.bigints(keys)])) == wanted)
        }
        #expect(disk.counters.reads > 200)
    }

    @Test("a read of rows that are not in a file yet takes no buffer for reading past the cache")
    func directReadsOfMemory() {
        func allocations(cacheBytes: Int) -> Int {
            let disk = ColdDisk(folder: "/var/tmp", memoryMax: 1 << 30, diskMax: .max / 2, cacheBytes: cacheBytes) {
                preconditionFailure("\($0)")
            }
            let table = ViewTable(types: [.bigint], key: [0])
            table.spill(to: disk)
            table.apply(Delta(columns: [.bigints(Array(0..<60_000))], count: 60_000), epoch: 1)
            let keys = Column.bigints(Array(stride(from: 0, to: Int64(60_000), by: 4000)))
            _ = table.rows(asOf: 1, key: [keys])
            let before = WorkCount.allocations
            _ = table.rows(asOf: 1, key: [keys])
            return WorkCount.allocations - before
        }
        // The reader that is refused is one object. Nothing would free a buffer of it.
        #expect(allocations(cacheBytes: -1) <= allocations(cacheBytes: .max) + 1)
    }

    @Test("a view is read as of recent epochs while its files are compacted")
    func epochs() {
        let table = ViewTable(types: [.bigint, .bigint], key: [0])
        var (rng, past) = (EngineRandom(seed: 3), [[Int64: Int64]()])
        for epoch in 1...60 {
            var (now, changes) = (past[epoch - 1], [[Int64]]())
            for _ in 0..<rng.below(1500) + 1 {
                let key = Int64(rng.below(5000))
                if let old = now[key] { changes.append([key, old, -1]) }
                now[key] = rng.chance(80) ? Int64(epoch) : nil
                if let new = now[key] { changes.append([key, new, 1]) }
            }
            let columns = (0..<3).map { place in Column.bigints(changes.map { $0[place] }) }
            table.apply(
                Delta(columns: Array(columns[..<2]), weights: columns[2], count: changes.count), epoch: Int64(epoch))
            past.append(now)
            if epoch == 5 { table.spill(to: Self.disk) }
            let old = max(epoch - 3, 0)
            table.forget(before: Int64(old))
            let parts = stride(from: 0, to: table.slotEnd, by: 1000).flatMap {
                table.rows(asOf: Int64(old), slots: $0..<$0 + 1000)
            }
            #expect(pairs(parts) == past[old])
            #expect(pairs(parts + table.changes(from: Int64(old), to: Int64(epoch))) == now)
            #expect(
                pairs(table.rows(asOf: Int64(old), key: [Column.bigints(Array(0..<99))]))
                    == past[old].filter { $0.key < 99 })
            #expect(table.rowCount == now.count)
        }
        #expect(table.diskBytes ?? 0 > 0)
        table.restore(to: 58)
        #expect(pairs(table.rows(asOf: 58)) == past[58])
    }
}
