import Dataflow
import Testing

@Suite("A join that looks up a few columns of a table on disk")
struct NarrowRowsTests {
    private static let accounts: [DataType] = [.bigint, .bigint, .text]
    private static let keyCount = 3000

    /// Joins events, which are only a key, with these columns of the accounts.
    private func nodes(columns: [Int]) -> [GraphNode] {
        func node(_ id: Int, _ kind: OperatorKind, _ inputs: [Int], _ types: [DataType]) -> GraphNode {
            GraphNode(id: OperatorID(id), kind: kind, inputs: inputs.map { OperatorID($0) }, types: types, owner: "v")
        }
        let side = columns.map { Self.accounts[$0] }
        return [
            node(1, .source(table: "accounts"), [], Self.accounts), node(2, .upsert(key: [0]), [1], Self.accounts),
            node(3, .project(columns.map { .column($0, type: Self.accounts[$0]) }), [2], side),
            node(4, .source(table: "events"), [], [.bigint]),
            node(5, .join(.init(kind: .inner, leftKeys: [0], rightKeys: [0])), [4, 3], [.bigint] + side),
            node(6, .view(.init(id: "v", key: [])), [5], [.bigint] + side),
        ]
    }

    /// Changes and deletes accounts while events come. Returns the reads from files that the last events have needed.
    private func lastReads(columns: [Int]) throws -> Int {
        let disk = ColdDisk(folder: "/tmp", memoryMax: 8 << 20, diskMax: .max / 2) { preconditionFailure("\($0)") }
        let cluster = Cluster(workers: 1, seed: 1)
        try cluster.install(nodes(columns: columns))
        cluster.workers[0].spill(OperatorID(2), to: disk)
        var rng = EngineRandom(seed: 2)
        var accounts: [Int: Row] = [:]
        var events: [Int] = []
        func run(changing keys: some Sequence<Int>, eventCount: Int) {
            var changes: [(row: Row, weight: Int64)] = []
            for key in keys {
                let note = String(repeating: "n", count: 500)
                let row: Row = [.bigint(Int64(key)), .bigint(Int64(rng.below(1_000_000))), .text(note)]
                accounts[key] = rng.chance(90) ? row : nil
                changes.append((row, accounts[key] == nil ? -1 : 1))
            }
            let added = (0..<eventCount).map { _ in rng.below(Self.keyCount) }
            events += added
            cluster.run([OperatorID(1): changes, OperatorID(4): added.map { ([.bigint(Int64($0))], 1) }])
        }
        run(changing: 0..<Self.keyCount, eventCount: 0)
        // In some epochs, keys change again and again while nothing reads them.
        for epoch in 0..<40 {
            run(changing: (0..<200).map { _ in rng.below(Self.keyCount) }, eventCount: epoch % 3 == 0 ? 100 : 0)
        }
        let before = disk.counters.reads
        run(changing: [], eventCount: 500)
        let expected = Bag(events.compactMap { key in accounts[key].map { row in [row[0]] + columns.map { row[$0] } } })
        if cluster.rows("v") != expected { Issue.record("\(cluster.rows("v").difference(from: expected))") }
        return disk.counters.reads - before
    }

    @Test("it finds the present rows, and in the end it no longer reads the table")
    func narrow() throws { #expect(try lastReads(columns: [0, 1]) == 0) }

    @Test("columns that are most of the table get no store of their own")
    func wide() throws { #expect(try lastReads(columns: [0, 2]) > 0) }
}
