// Which views snapshots leave out. The oracle's pipelines check their rows after every move.
import Dataflow
import Testing

@Suite struct DerivedViewTests {
    private static let types: [DataType] = [.bigint, .bigint]
    private static let count = AggregateCall(function: .count, argument: 1, type: .bigint)

    /// A view of groups by the first column, with a projection to `columns` between them.
    private static func cluster(_ call: AggregateCall = count, columns: [Int] = [1, 0], expiry: Expiry? = nil) throws
        -> Cluster
    {
        var aggregate = OperatorKind.Aggregate(groupBy: [0], calls: [call], inputIsAppendOnly: false)
        aggregate.expiry = expiry
        return try cluster(of: .aggregate(aggregate), columns: columns)
    }

    private static func top(isAppendOnly: Bool, expiry: Expiry? = nil) -> OperatorKind {
        .topN(
            OperatorKind.TopN(
                partitionBy: [0], orderBy: [SortKey(column: 1, descending: true, nullsFirst: true)], limit: 2,
                ranking: .rowNumber, emitsRowNumber: false, inputIsAppendOnly: isAppendOnly, expiry: expiry))
    }

    private static func cluster(of kind: OperatorKind, columns: [Int] = [1, 0]) throws -> Cluster {
        let kinds: [OperatorKind] = [
            .source(table: "t"), .exchange(key: [0]), kind,
            .project(columns.map { .column($0, type: .bigint) }), .view(.init(id: "v", key: [])),
        ]
        let cluster = Cluster(workers: 1, seed: 1)
        try cluster.install(
            kinds.enumerated().map { id, kind in
                GraphNode(
                    id: OperatorID(id + 1), kind: kind, inputs: id == 0 ? [] : [OperatorID(id)], types: types,
                    owner: "v")
            })
        return cluster
    }

    @Test func aViewIsDerivedOnlyIfItsGroupsTellAll() throws {
        #expect(try Self.cluster().workers[0].derivedViews.map(\.source) == ["3.0"])
        // The view keeps the rows of groups that have expired.
        let expiry = Expiry(column: 0, offset: 0, sources: ["t"])
        #expect(try Self.cluster(expiry: expiry).workers[0].derivedViews.isEmpty)
        // Without the key, a move puts an exchange before the view.
        #expect(try Self.cluster(columns: [1, 1]).workers[0].derivedViews.isEmpty)
        let distinct = AggregateCall(function: .count, argument: 1, isDistinct: true, type: .bigint)
        #expect(try Self.cluster(distinct).workers[0].derivedViews.isEmpty)
    }

    @Test(arguments: [false, true]) func anEmptyViewGetsTheGroupsThatAreThere(_ isInherited: Bool) throws {
        let cluster = try Self.cluster()
        cluster.run([OperatorID(1): (0..<300).map { (row: [Datum.bigint($0 % 100), .bigint($0)], weight: Int64(1)) }])
        let table = ViewTable(types: Self.types, key: [])
        cluster.workers[0].fillDerivedViews(
            { table.stateTable(name: $0.rawValue, place: .columns([1])) }, inherited: isInherited ? ["v"] : []
        ) {}
        var (found, expected) = (Bag(), Bag())
        found.add(table.rows(asOf: 1))
        if !isInherited { expected.add(cluster.rowOutputs[0].views["v", default: []]) }
        #expect(found == expected && table.rowCount == (isInherited ? 0 : 100))
    }

    @Test(arguments: [false, true]) func theViewOfATopIsDerivedUnlessItsRowsExpire(_ isAppendOnly: Bool) throws {
        let expiring = Self.top(isAppendOnly: isAppendOnly, expiry: Expiry(column: 0, offset: 0, sources: ["t"]))
        #expect(try Self.cluster(of: expiring).workers[0].derivedViews.isEmpty)
        let cluster = try Self.cluster(of: Self.top(isAppendOnly: isAppendOnly))
        #expect(cluster.workers[0].derivedViews.count == 1)
        cluster.run([OperatorID(1): (0..<300).map { (row: [Datum.bigint($0 % 100), .bigint($0)], weight: Int64(1)) }])
        let table = ViewTable(types: Self.types, key: [])
        cluster.workers[0].fillDerivedViews(
            { table.stateTable(name: $0.rawValue, place: .columns([1])) }, inherited: []
        ) {}
        var (found, expected) = (Bag(), Bag())
        found.add(table.rows(asOf: 1))
        expected.add(cluster.rowOutputs[0].views["v", default: []])
        #expect(found == expected && table.rowCount == 200)
    }

    ///  A reader that expects rows must not take the view for empty.
    @Test func aSnapshotSaysThatItLeavesTheRowsOut() throws {
        let view = ViewTable(types: Self.types, key: [0])
        view.apply(Values.delta([[.bigint(1), .bigint(2)]], Self.types), epoch: 1)
        var table = view.stateTable(name: "v", place: .columns([0]))
        table.isDerived = true
        var blocks: [StateBlock] = []
        let snapshot = StateSnapshot([table], worker: 0) { blocks.append($0) }
        while snapshot.advance() {}
        #expect(blocks.map(\.kind) == [.derived])
        let owners = [Int32](repeating: 0, count: VNode.count)
        let loader = StateLoader([table], worker: 0, workerCount: 1, owners: owners)
        loader.begin(former: 0, owners: owners)
        #expect(throws: StateError.self) { try loader.take(blocks[0]) }
    }
}
