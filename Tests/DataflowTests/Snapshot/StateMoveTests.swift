// State that is written while it changes and taken back by another number of workers, against workers that just go on:
// finds what a snapshot lacks of any kind of operator, what it has twice, and rows that come out again.
import Dataflow
import Testing

@Suite struct StateMoveTests {
    @Test(arguments: StateCases.all)
    func movedStateGivesTheSameRows(_ item: StateCases.Case) throws {
        for seed in TestTier.seeds(1, 6, from: 1) { #expect(try StateCases.difference(item, seed: seed) == nil) }
    }

    /// The test above would also pass if every table were read from the files.
    @Test(arguments: ["aggregates of other", "top 2 ", "top 20", "window functions", "latest rows", "full join"])
    func stateStaysInMemory(_ kind: String) throws {
        let item = try #require(StateCases.all.last { $0.description.contains(kind) })
        let cluster = Cluster(workers: 2, seed: 1, moves: true)
        try cluster.install(item.nodes, orderedBy: item.orderedBy)
        for _ in 1...24 { cluster.run([:]) }
        #expect(cluster.moves?.inherited != 0)
    }

    /// The first test would also pass if every changed key were written whole.
    @Test(arguments: [
        "aggregates of bigint by [0]", "aggregates of other", "top 20 by rank", "sessions", "window functions",
        "the clock",
        "left join, form 0", "the nearest",
    ])
    func largeKeysComeBackFromTheirChanges(_ kind: String) throws {
        let item = try #require(
            StateCases.all.first { $0.description.contains(kind) && !$0.description.hasSuffix("only") })
        var changesRead = 0
        #expect(try StateCases.difference(item, seed: 3, epochs: 24) { changesRead = $0.changesRead } == nil)
        #expect(changesRead > 0)
    }
}

@Suite struct StateSnapshotTests {
    private static let types: [DataType] = [.bigint, .text]

    private static func put(_ numbers: Range<Int64>, _ weight: Int64, into table: ViewTable) {
        let rows = numbers.map { [Datum.bigint($0), .text("row \($0)")] }
        table.apply(Values.delta(rows, types, weights: rows.map { _ in weight }), epoch: 1)
    }

    private static func write(_ table: ViewTable) -> [StateBlock] {
        write([table.stateTable(name: "v", place: .columns([0]))])
    }

    private static func write(_ tables: [StateTable]) -> [StateBlock] {
        var blocks: [StateBlock] = []
        let snapshot = StateSnapshot(tables, worker: 0) { blocks.append($0) }
        while snapshot.advance() {}
        return blocks
    }

    private static func count(_ blocks: [StateBlock], _ kind: StateBlock.Kind) -> Int {
        blocks.filter { $0.kind == kind }.reduce(0) { $0 + $1.rows.count }
    }

    /// The first file has everything, by vnode; those behind it have what came and name what went. Two workers read
    /// back their shares.
    @Test func aFileHasWhatHasChanged() throws {
        let table = ViewTable(types: Self.types, key: [0])
        Self.put(0..<5000, 1, into: table)
        let first = Self.write(table)
        #expect(first.contains { $0.kind == .whole } && Self.count(first, .rows) == 5000)
        let vnodes = first.filter { $0.kind == .rows }.map(\.vnodes)
        #expect(zip(vnodes, vnodes.dropFirst()).allSatisfy { $0.upperBound <= $1.lowerBound } && vnodes.count > 2)
        Self.put(4000..<4100, -1, into: table)
        Self.put(9000..<9050, 1, into: table)
        let second = Self.write(table)
        #expect(!second.contains { $0.kind == .whole })
        #expect(Self.count(second, .rows) == 50 && Self.count(second, .gone) == 100)
        #expect(Self.write(table).isEmpty)

        var found = Bag()
        let owners = (0..<VNode.count).map { Int32($0 % 2) }
        for worker in 0..<2 {
            let copy = ViewTable(types: Self.types, key: [0])
            let loader = StateLoader(
                [copy.stateTable(name: "v", place: .columns([0]))], worker: worker, workerCount: 2, owners: owners)
            loader.begin(former: 0, owners: owners.map { _ in 0 })
            for block in second { try loader.take(block) }
            loader.beginFile()
            for block in first { try loader.take(block) }
            #expect((2000..<3000).contains(copy.rowCount))
            found.add(copy.rows(asOf: 1))
        }
        var expected = Bag()
        expected.add(table.rows(asOf: 1))
        #expect(found == expected)
    }

    @Test func aBusyWorkerSortsOnlyWholeTables() {
        let table = ViewTable(types: Self.types, key: [0])
        let isSorted = [Int64(0), 20_000].map { first in
            Self.put(first..<first + 20_000, 1, into: table)
            var blocks: [StateBlock] = []
            let snapshot = StateSnapshot([table.stateTable(name: "v", place: .columns([0]))], worker: 0) {
                if $0.kind == .rows { blocks.append($0) }
            }
            while snapshot.advance(isBusy: true) {}
            #expect(Self.count(blocks, .rows) == 20_000)
            return blocks.contains { $0.vnodes != StateBlock.allVNodes }
        }
        #expect(isSorted == [true, false])
    }

    /// The older of two ways back must not bring back what came between the two, and too many changes end both.
    @Test(arguments: [0, 1], [100, 3000]) func aViewGoesBackToEitherSnapshot(_ which: Int, _ removed: Int64) {
        let (table, worker) = (ViewTable(types: Self.types, key: [0]), Worker(index: 0, workerCount: 1))
        Self.put(0..<5000, 1, into: table)
        var points: [(undo: StateUndo, rows: Bag)] = []
        for first: Int64 in [5000, 5050] {
            var rows = Bag()
            rows.add(table.rows(asOf: 1))
            points.append((StateUndo([table.stateTable(name: "v", place: .columns([0]))], of: worker), rows))
            Self.put(first - 70..<first + 50, 1, into: table)
        }
        Self.put(5100 - removed..<5100, -1, into: table)
        for (undo, _) in points { undo.end() }
        let (copy, count) = (ViewTable(types: Self.types, key: [0]), table.rowCount)
        let isBack = copy.inherit(table, name: "v", place: .columns([0]), points[which].undo, on: worker)
        var found = Bag()
        found.add(copy.rows(asOf: 1))
        #expect(isBack == (removed == 100) && found == (isBack ? points[which].rows : Bag()))
        #expect(table.rowCount == count)
    }

    /// After a burst, the way back ends early. It is long again as soon as little has changed.
    @Test func aTableThatChangesMuchGetsABriefWayBack() {
        let (table, worker) = (ViewTable(types: Self.types, key: [0]), Worker(index: 0, workerCount: 1))
        func survives(_ changed: Int64) -> Bool {
            let undo = StateUndo([table.stateTable(name: "v", place: .columns([0]))], of: worker, mayBeBrief: true)
            Self.put(0..<changed, 1, into: table)
            return undo.covers("v")
        }
        Self.put(0..<50_000, 1, into: table)
        #expect([survives(5_000), survives(5_000), survives(50_000)] == [false, true, false])
    }

    /// A table that grows after its blocks were set aside must not be copied into blocks that are too small.
    @Test(arguments: [0, 20_000]) func aCopyUsesSpareMemoryThatFits(_ added: Int64) {
        let (table, worker) = (ViewTable(types: Self.types, key: [0]), Worker(index: 0, workerCount: 1))
        Self.put(0..<260_000, 1, into: table)
        let undo = StateUndo([table.stateTable(name: "v", place: .columns([0]))], of: worker)
        let spare = SpareMemory(table.blockSizes)
        while spare.advance() {}
        #expect(spare.count > 1)
        Self.put(260_000..<260_000 + added, 1, into: table)
        undo.end()
        let copy = ViewTable(types: Self.types, key: [0])
        #expect(copy.inherit(table, name: "v", place: .columns([0]), undo, on: worker, spare: spare))
        #expect((spare.count == 0) == (added == 0))
        Self.put(0..<260_000, -1, into: copy)
        #expect(copy.rows(asOf: 1).isEmpty && table.rowCount == 260_000 + Int(added))
    }

    /// More keys than one run has, and more gone ones than are freed at once.
    @Test(arguments: [false, true]) func slotsOfGoneKeysAreUsedAgain(_ isWhole: Bool) {
        let table = ViewTable(types: Self.types, key: [0])
        Self.put(0..<100_000, 1, into: table)
        #expect(Self.count(Self.write(table), .rows) == 100_000)
        Self.put(0..<40_000, -1, into: table)
        if isWhole { table.stateTable(name: "v", place: .anywhere).forgetSnapshots() }
        #expect(Self.count(Self.write(table), .gone) == (isWhole ? 0 : 40_000))
        Self.put(100_000..<140_000, 1, into: table)
        #expect(table.slotEnd == 100_000 && Self.count(Self.write(table), .rows) == 40_000)
        Self.put(40_000..<140_000, -1, into: table)
        #expect(table.rows(asOf: 1).isEmpty)
    }

    /// Only pages with changes are looked at. A change during one snapshot belongs to the next.
    @Test func changesFarApartAreAllFound() {
        let table = ViewTable(types: Self.types, key: [0])
        Self.put(0..<50_000, 1, into: table)
        #expect(Self.count(Self.write(table), .rows) == 50_000)
        let snapshot = StateSnapshot([table.stateTable(name: "v", place: .columns([0]))], worker: 0) { _ in }
        for number: Int64 in [0, 255, 256, 16_384, 49_999] { Self.put(number..<number + 1, 1, into: table) }
        while snapshot.advance() {}
        #expect(Self.count(Self.write(table), .rows) == 5 && Self.write(table).isEmpty)
    }

    /// The bug: a key's new row belongs to another worker, and its old row comes back from an older file.
    @Test func aRowThatMovesDoesNotComeBack() throws {
        // Rows lie by their text, and are kept by their number.
        let kinds: [OperatorKind] = [.source(table: "t"), .exchange(key: [1]), .upsert(key: [0])]
        let nodes = kinds.enumerated().map { id, kind in
            GraphNode(
                id: OperatorID(id + 1), kind: kind, inputs: id == 0 ? [] : [OperatorID(id)], types: Self.types,
                owner: "t")
        }
        let owners = (0..<VNode.count).map { Int32($0 % 2) }
        let former = Worker(index: 0, workerCount: 1)
        let successors = (0..<2).map { Worker(index: $0, workerCount: 2, owners: owners) }
        for worker in successors + [former] { try worker.install(nodes, rowOutputs: Cluster.RowOutputs()) }
        let files = ["old", "new"].map { text in
            let rows = (0..<200).map { [Datum.bigint($0), .text("\(text) \($0)")] }
            former.beginEpoch(watermarks: [:])
            former.push(Values.delta(rows, Self.types, weights: rows.map { _ in 1 }), source: OperatorID(1))
            former.finishSources()
            return Self.write(former.stateTables)
        }
        var (found, expected) = (Bag(), Bag())
        for successor in successors {
            let loader = StateLoader(successor.stateTables, worker: successor.index, workerCount: 2, owners: owners)
            loader.begin(former: 0, owners: owners.map { _ in 0 })
            for block in files[1] { try loader.take(block) }
            loader.beginFile()
            for block in files[0] { try loader.take(block) }
            found.add(Self.write(successor.stateTables).filter { $0.kind == .rows }.map(\.rows))
        }
        expected.add(files[1].map(\.rows))
        #expect(found == expected && Self.count(files[1], .rows) == 200)
    }

    /// A key that changes while the snapshot is written is in it as it was.
    @Test func rowsAreThoseOfTheBarrier() throws {
        let table = ViewTable(types: Self.types, key: [0])
        Self.put(0..<50_000, 1, into: table)
        var rows = Bag()
        let snapshot = StateSnapshot([table.stateTable(name: "v", place: .columns([0]))], worker: 0) {
            if $0.kind == .rows { rows.add([$0.rows]) }
        }
        var (number, isGoingOn) = (Int64(0), true)
        while isGoingOn {
            Self.put(number..<number + 500, -1, into: table)
            Self.put(number + 60_000..<number + 60_500, 1, into: table)
            number += 500
            isGoingOn = snapshot.advance()
        }
        #expect(rows.entries.count == 50_000 && rows.entries.values.allSatisfy { $0.weight == 1 })
        #expect(number > 5_000)
    }

    /// Naming more keys than there are would take more memory and more of a file than writing the rest.
    @Test func aTableThatLosesMostOfItsKeysIsWrittenAnew() {
        let table = ViewTable(types: Self.types, key: [0])
        Self.put(0..<150_000, 1, into: table)
        #expect(Self.count(Self.write(table), .rows) == 150_000)
        Self.put(0..<90_000, -1, into: table)
        let second = Self.write(table)
        #expect(second.contains { $0.kind == .whole })
        #expect(Self.count(second, .rows) == 60_000 && Self.count(second, .gone) == 0)
    }

    private static func node(_ id: Int, _ kind: OperatorKind, _ inputs: [Int], _ types: [DataType]) -> GraphNode {
        GraphNode(id: OperatorID(id), kind: kind, inputs: inputs.map { OperatorID($0) }, types: types, owner: "v")
    }

    /// What a worker's operators keep, by table, as of a barrier behind which `after` runs.
    private static func blocks(of cluster: Cluster, while after: () -> Void) -> [String: [StateBlock]] {
        var blocks: [StateBlock] = []
        let snapshot = StateSnapshot(cluster.workers[0].stateTables, worker: 0) { blocks.append($0) }
        after()
        while snapshot.advance() {}
        return Dictionary(grouping: blocks.filter { $0.kind == .rows }, by: \.table)
    }

    /// A join of sources 1 and 2 by their first columns.
    private static func join(_ kind: OperatorKind.Join.Kind) throws -> Cluster {
        let cluster = Cluster(workers: 1, seed: 1)
        cluster.needlessWeights = 0
        try cluster.install([
            node(1, .source(table: "l"), [], types), node(2, .source(table: "r"), [], types),
            node(3, .exchange(key: [0]), [1], types), node(4, .exchange(key: [0]), [2], types),
            node(5, .join(.init(kind: kind, leftKeys: [0], rightKeys: [0])), [3, 4], types + types),
            node(6, .view(.init(id: "v", key: [])), [5], types + types),
        ])
        return cluster
    }

    /// Rows of ten keys.
    private static func run(_ cluster: Cluster, _ numbers: Range<Int64>, weight: Int64 = 1, source: Int = 1) {
        cluster.run([OperatorID(source): numbers.map { ([.bigint($0 % 10), .text("row \($0)")], weight) }])
    }

    /// By keys, each snapshot would have all rows.
    @Test(arguments: [OperatorKind.Join.Kind.inner, .left]) func aGrowingJoinWritesOnlyItsNewRows(
        _ kind: OperatorKind.Join.Kind
    ) throws {
        let cluster = try Self.join(kind)
        func write(while change: () -> Void = {}) -> [Int] {
            var blocks: [StateBlock] = []
            let snapshot = StateSnapshot([cluster.workers[0].stateTables[0]], worker: 0) {
                blocks.append($0)
            }
            change()
            while snapshot.advance() {}
            return [blocks.count { $0.kind == .whole }, Self.count(blocks, .added), Self.count(blocks, .rows)]
        }
        Self.run(cluster, 0..<10, source: 2)
        Self.run(cluster, 0..<1000)
        #expect(write { Self.run(cluster, 1000..<1020) } == [1, 1000, 0])
        #expect(write() == [0, 20, 0])
        #expect(write() == [0, 0, 0])
        cluster.workers[0].stateTables[0].forgetSnapshots()
        // The first deletion comes before its row is written.
        #expect(write { Self.run(cluster, 0..<1, weight: -1) } == [1, 1020, 0])
        #expect(write() == [1, 0, 1019])
        Self.run(cluster, 1020..<1021)
        #expect(write() == [0, 0, 102])
    }

    /// By keys, the way back would need a copy of all rows, and be given up.
    @Test(arguments: [false, true]) func aGrowingJoinGoesBackUnlessItHasLostRows(_ losesRows: Bool) throws {
        let cluster = try Self.join(.inner)
        let successor = try Self.join(.inner)
        Self.run(cluster, 0..<40_000)
        let undo = StateUndo(cluster.workers[0].stateTables, of: cluster.workers[0])
        Self.run(cluster, 40_000..<40_100)
        if losesRows { Self.run(cluster, 0..<1, weight: -1) }
        undo.end()
        #expect(successor.workers[0].inherit(cluster.workers[0], undo).isEmpty == losesRows)
        #expect(Self.count(Self.write(successor.workers[0].stateTables), .added) == (losesRows ? 0 : 40_000))
    }

    /// The bug: one row of a key expires while a snapshot is written, and the snapshot lacks the key's other rows.
    @Test func aKeyKeepsTheRowsThatDoNotExpire() throws {
        let types: [DataType] = [.bigint, .timestamp]
        var join = OperatorKind.Join(kind: .inner, leftKeys: [0], rightKeys: [0])
        join.leftExpiry = Expiry(column: 1, offset: 0, sources: ["r"])
        let cluster = Cluster(workers: 1, seed: 1)
        try cluster.install([
            Self.node(1, .source(table: "l"), [], types), Self.node(2, .source(table: "r"), [], types),
            Self.node(3, .exchange(key: [0]), [1], types), Self.node(4, .exchange(key: [0]), [2], types),
            Self.node(5, .join(join), [3, 4], types + types),
            Self.node(6, .view(.init(id: "v", key: [])), [5], types + types),
        ])
        let rows = [10, 20, 3_000].map { (row: [Datum.bigint(7), .timestamp($0)], weight: Int64(1)) }
        cluster.run([OperatorID(1): rows])
        let tables = Self.blocks(of: cluster) { cluster.run([:], watermarks: ["r": 1_000]) }
        let times = tables["5.0", default: []].flatMap { block in
            (0..<block.rows.count).map { block.rows.columns[1].datum(at: $0) }
        }
        #expect(times.contains(.timestamp(3_000)))
        #expect(cluster.workers[0].statistics().first { $0.id == OperatorID(5) }?.stateEntries == 1)
    }

    /// The bug: distinct values are found by their group's number, which says nothing of where the group lies.
    @Test func aBlockNamesTheVNodesOfItsRows() throws {
        let types: [DataType] = [.bigint, .bigint, .bigint]
        let call = AggregateCall(function: .count, argument: 2, isDistinct: true, type: .bigint)
        let cluster = Cluster(workers: 1, seed: 1)
        try cluster.install([
            Self.node(1, .source(table: "t"), [], types), Self.node(2, .exchange(key: [0, 1]), [1], types),
            Self.node(3, .aggregate(.init(groupBy: [0, 1], calls: [call], inputIsAppendOnly: false)), [2], types),
            Self.node(4, .view(.init(id: "v", key: [0, 1])), [3], types),
        ])
        cluster.run([
            OperatorID(1): (0..<5_000).map { number in
                (row: [Datum.bigint(number % 700), .bigint(number % 3), .bigint(number)], weight: Int64(1))
            }
        ])
        let tables = Self.blocks(of: cluster) {}
        let encoder = KeyEncoder(types: [.bigint, .bigint], equality: .sql)
        for name in ["3.0", "3.1"] {
            let blocks = tables[name, default: []]
            #expect(blocks.count > 1)
            for block in blocks {
                let keys = encoder.encode(Array(block.rows.columns[..<2]), count: block.rows.count)
                #expect((0..<block.rows.count).allSatisfy { block.vnodes.contains(VNode.of(hash: keys.hash(at: $0))) })
            }
        }
    }

    @Test func rowsOfOtherColumnsAreRefused() {
        let table = ViewTable(types: [.bigint, .bigint], key: [0])
        let loader = StateLoader(
            [table.stateTable(name: "v", place: .anywhere)], worker: 0, workerCount: 1,
            owners: [Int32](repeating: 0, count: VNode.count))
        loader.begin(former: 0, owners: [Int32](repeating: 0, count: VNode.count))
        #expect(throws: StateError.self) {
            try loader.take(
                StateBlock(table: "v", kind: .rows, rows: Values.delta([[.bigint(1), .text("x")]], Self.types)))
        }
    }
}
