// Window functions beside their definitions: finds a row that a change reaches but that is not computed again, an accumulator
// that has lost its place, and a row that is dropped while a frame can still have it.
import Dataflow
import Testing

@Suite struct OverOperatorTests {
    /// key, time, value, distance.
    private static let types: [DataType] = [.integer, .timestamp, .bigint, .integer]

    private static func graph(_ spec: OperatorKind.Over, _ types: [DataType] = types) -> [GraphNode] {
        let output = types + spec.calls.map(\.type)
        return [
            WorkerTests.node(1, .source(table: "t"), [], types, "t"),
            WorkerTests.node(2, .exchange(key: [0]), [1], types),
            WorkerTests.node(3, .over(spec), [2], output),
            WorkerTests.node(4, .view(.init(id: "v", key: [])), [3], output),
        ]
    }

    private static func call(_ rng: inout EngineRandom) -> OverCall {
        let unit = rng.pick([WindowFrame.Unit.rows, .range, .groups])
        func bound(_ distance: Int) -> WindowFrame.Bound {
            let offset: Datum =
                unit == .range ? .interval(Interval(microseconds: Int64(abs(distance)))) : .bigint(Int64(abs(distance)))
            if abs(distance) == 999 { return distance < 0 ? .unboundedPreceding : .unboundedFollowing }
            return distance == 0 ? .currentRow : distance < 0 ? .preceding(offset) : .following(offset)
        }
        let start = rng.pick([-999, -999, -40, -40, -3, -1, 0, 2])
        let end = rng.pick([-2, 0, 0, 0, 1, 4, 35, 999].filter { $0 >= start })
        let exclusion = rng.chance(75) ? .none : rng.pick([WindowFrame.Exclusion.currentRow, .group, .ties])
        let frame = WindowFrame(unit: unit, start: bound(start), end: bound(end), exclusion: exclusion)
        func aggregate(_ function: AggregateCall.Function) -> (OverCall.Function, [Int]) {
            (.aggregate(AggregateCall(function: function, argument: 2, type: .bigint)), [2])
        }
        let (function, arguments) = rng.pick([
            aggregate(.count), aggregate(.count), aggregate(.max), aggregate(.min), (.rowNumber, []), (.rank, []),
            (.denseRank, []), (.lag, [2]), (.lead, [2]), (.lag, [2, 3]), (.lead, [2, 3, 2]), (.firstValue, [2]),
            (.lastValue, [2]), (.nthValue, [2, 3]),
        ])
        return OverCall(function: function, arguments: arguments, frame: frame, type: .bigint)
    }

    private static func number(_ datum: Datum) -> Int? {
        switch datum {
        case .integer(let value): Int(value)
        case .bigint(let value), .timestamp(let value): Int(value)
        case .interval(let value): Int(value.microseconds)
        default: nil
        }
    }

    /// The rows that the calls must give, by looking at all rows for each.
    private static func expected(_ all: [Row], _ spec: OperatorKind.Over) -> Bag {
        var bag = Bag()
        for partition in Dictionary(grouping: all, by: { number($0[0]) }).values {
            // Ascending, and without any offset reaching a NULL.
            func time(_ row: Row) -> Int {
                guard let time = number(row[1]) else { return spec.orderBy[0].nullsFirst ? -1 << 40 : 1 << 40 }
                return spec.orderBy[0].descending ? -time : time
            }
            func order(_ row: Row) -> [Int] { [time(row), number(row[2]) ?? .max, number(row[3]) ?? .max] }
            let rows = partition.map { (order($0), $0) }.sorted { $0.0.lexicographicallyPrecedes($1.0) }.map(\.1)
            let (times, values) = (rows.map(time), rows.map { number($0[2]) })
            let distinct = Set(times).sorted()
            let groups = times.map { distinct.firstIndex(of: $0) ?? 0 }
            for (own, row) in rows.enumerated() {
                let results: [Int??] = spec.calls.map { call in
                    result(call, own, distance: number(row[3]), times, groups, values)
                }
                guard !results.contains(where: { $0 == .none }) else { continue }
                bag.add(row + results.map { ($0 ?? nil).map { .bigint(Int64($0)) } ?? .null }, 1)
            }
        }
        return bag
    }

    /// The outer nil is an error.
    private static func result(
        _ call: OverCall, _ own: Int, distance: Int?, _ times: [Int], _ groups: [Int], _ values: [Int?]
    ) -> Int?? {
        func edge(_ bound: WindowFrame.Bound) -> Int {
            switch bound {
            case .unboundedPreceding: return .min
            case .unboundedFollowing: return .max
            case .currentRow: return 0
            case .preceding(let offset), .following(let offset):
                if call.frame.unit == .range, abs(times[own]) == 1 << 40 { return 0 }
                return (number(offset) ?? 0) * (bound == .preceding(offset) ? -1 : 1)
            }
        }
        let (start, end) = (edge(call.frame.start), edge(call.frame.end))
        let scale = call.frame.unit == .rows ? Array(times.indices) : call.frame.unit == .range ? times : groups
        var frame: [Int?] = []
        var other = 0
        while other < times.count {
            defer { other += 1 }
            guard scale[other] - scale[own] >= start, scale[other] - scale[own] <= end else { continue }
            switch call.frame.exclusion {
            case .currentRow where other == own, .group where times[other] == times[own]: break
            case .ties where times[other] == times[own] && other != own: break
            default: frame.append(values[other])
            }
        }
        switch call.function {
        case .rowNumber: return own + 1
        case .rank: return times.count { $0 < times[own] } + 1
        case .denseRank: return groups[own] + 1
        case .lag, .lead:
            guard let steps = call.arguments.count > 1 ? distance : 1 else { return .some(nil) }
            let other = own + (call.function == .lag ? -steps : steps)
            return .some(values.indices.contains(other) ? values[other] : call.arguments.count > 2 ? values[own] : nil)
        case .firstValue: return .some(frame.first ?? nil)
        case .lastValue: return .some(frame.last ?? nil)
        case .nthValue:
            guard let distance else { return .some(nil) }
            return distance > 0 ? .some(frame.dropFirst(distance - 1).first ?? nil) : .none
        case .aggregate(let aggregate):
            let given = frame.compactMap { $0 }
            return .some(
                aggregate.function == .count ? given.count : aggregate.function == .max ? given.max() : given.min())
        default: preconditionFailure("\(call.function) is not tried here")
        }
    }

    private static func row(_ rng: inout EngineRandom, keys: Int, time: Int?) -> Row {
        [
            .integer(Int32(rng.below(keys))), time.map { .timestamp(Int64($0)) } ?? .null,
            rng.chance(10) ? .null : .bigint(Int64(rng.below(rng.chance(50) ? 2 : 1000))),
            rng.chance(5) ? .null : .integer(Int32(rng.chance(70) ? 2 : rng.below(7) - 2)),
        ]
    }

    private static func changes(_ rows: inout [Row], adding new: [Row], removing count: Int, _ rng: inout EngineRandom)
        -> [(row: Row, weight: Int64)]
    {
        rows += new
        var changes = new.map { (row: $0, weight: Int64(1)) }
        for _ in 0..<min(count, rows.count) { changes.append((rows.remove(at: rng.below(rows.count)), -1)) }
        return changes
    }

    @Test(arguments: TestTier.seeds(16, 80, from: 1))
    func changesAnywhere(seed: UInt64) throws {
        var rng = EngineRandom(seed: seed)
        let key = SortKey(column: 1, descending: rng.chance(30), nullsFirst: rng.chance(30))
        let calls = (0...rng.below(2)).map { _ in Self.call(&rng) }
        let spec = OperatorKind.Over(partitionBy: [0], orderBy: [key], calls: calls)
        let cluster = Cluster(workers: 1 + rng.below(2), seed: seed, moves: seed % 8 == 0)
        try cluster.install(Self.graph(spec))
        let (keys, spread) = (rng.pick([1, 1, 2, 9]), rng.pick([12, 60, 300]))
        var rows: [Row] = []
        for epoch in 0..<12 {
            let new = (0..<(epoch == 0 ? 70 : rng.below(4))).map { _ in
                let time = rng.chance(5) ? nil : rng.chance(30) ? spread + epoch : rng.below(spread)
                return rng.chance(10) && !rows.isEmpty ? rng.pick(rows) : Self.row(&rng, keys: keys, time: time)
            }
            cluster.run([
                OperatorID(1): Self.changes(&rows, adding: new, removing: epoch == 10 ? 60 : rng.below(3), &rng)
            ])
            guard epoch % 3 == 2 else { continue }
            let expected = Self.expected(rows, spec)
            try #require(
                cluster.rows("v") == expected,
                "epoch \(epoch), \(spec): \(cluster.rows("v").difference(from: expected))")
        }
    }

    @Test(arguments: TestTier.seeds(8, 40, from: 1))
    func oldRowsGo(seed: UInt64) throws {
        var rng = EngineRandom(seed: seed)
        var spec = OperatorKind.Over(
            partitionBy: [0], orderBy: [SortKey(column: 1, descending: false, nullsFirst: false)], calls: [])
        repeat { spec.calls = (0...rng.below(3)).map { _ in Self.call(&rng) } } while spec.reach == nil
        let (whole, expiring) = (Cluster(workers: 1, seed: seed), Cluster(workers: 1, seed: seed, moves: seed % 8 == 0))
        try whole.install(Self.graph(spec))
        spec.rowExpiry = Expiry(column: 1, offset: 0, sources: ["t"])
        try expiring.install(Self.graph(spec))
        let keys = 1 + rng.below(2)
        for epoch in 0..<60 {
            let new = (0..<10).map { _ in
                (row: Self.row(&rng, keys: keys, time: 9 * epoch + rng.below(25)), weight: Int64(1))
            }
            for cluster in [whole, expiring] { cluster.run([OperatorID(1): new], watermarks: ["t": Int64(9 * epoch)]) }
        }
        #expect(
            expiring.rows("v") == whole.rows("v"), "\(spec): \(expiring.rows("v").difference(from: whole.rows("v")))")
        #expect(expiring.workers.flatMap { $0.statistics() }.map(\.stateEntries).reduce(0, +) < 350)
    }

    /// Most changes here must leave most results as they are.
    @Test(arguments: TestTier.seeds(20, 100, from: 1))
    func updatesUnderLongFrames(seed: UInt64) throws {
        var rng = EngineRandom(seed: seed)
        let type = rng.pick([DataType.bigint, .bigint, .numeric, .double])
        let types: [DataType] = [.integer, .timestamp, type, .integer]
        let long = WindowFrame.Bound.preceding(.interval(Interval(microseconds: 200)))
        let frames: [WindowFrame] = [
            .standard, .init(unit: .range, start: long, end: .currentRow),
            .init(unit: .rows, start: .unboundedPreceding, end: .preceding(.bigint(1))),
            .init(unit: .rows, start: .currentRow, end: .unboundedFollowing),
            .init(unit: .rows, start: .preceding(.bigint(150)), end: .following(.bigint(2))),
            .init(unit: .range, start: .unboundedPreceding, end: .unboundedFollowing),
        ]
        let function = rng.pick([
            AggregateCall.Function.sum, .sum, .count, .min, .max, type == .bigint ? .bitXor : .varPop,
        ])
        let result = function == .count ? .bigint : function == .sum && type == .bigint ? .numeric : type
        let call = OverCall(
            function: .aggregate(AggregateCall(function: function, argument: 2, type: result)), arguments: [2],
            frame: rng.pick(frames), type: result)
        let spec = OperatorKind.Over(
            partitionBy: [0], orderBy: [SortKey(column: 1, descending: rng.chance(30), nullsFirst: false)],
            calls: [call])
        let (stepwise, atOnce) = (Cluster(workers: 1, seed: seed), Cluster(workers: 1, seed: seed))
        for cluster in [stepwise, atOnce] { try cluster.install(Self.graph(spec, types)) }
        func value() -> Datum {
            if rng.chance(type == .double ? 1 : 30) { return Values.random(type, using: &rng) }
            let number = rng.below(2000) - 1000
            if type == .double { return .double(Double(number) / 7) }
            return type == .bigint ? .bigint(Int64(number)) : .numeric(Decimal(mantissa: Int128(number), scale: 1))
        }
        var rows: [Row] = (0..<400).map { _ in [.integer(0), .timestamp(Int64(rng.below(400))), value(), .integer(0)] }
        stepwise.run([OperatorID(1): rows.map { ($0, 1) }])
        for _ in 0..<25 {
            var changes: [(row: Row, weight: Int64)] = []
            for place in Set((0...rng.below(3)).map { _ in rng.below(rows.count) }).sorted() {
                changes.append((rows[place], -1))
                let column = 1 + rng.below(3)
                rows[place][column] =
                    [.timestamp(Int64(rng.below(400))), value(), .integer(Int32(rng.below(9)))][column - 1]
                changes.append((rows[place], 1))
            }
            stepwise.run([OperatorID(1): changes])
        }
        atOnce.run([OperatorID(1): rows.map { ($0, 1) }])
        #expect(
            stepwise.rows("v") == atOnce.rows("v"), "\(spec): \(stepwise.rows("v").difference(from: atOnce.rows("v")))")
    }

    /// Its list has three levels.
    @Test func aLargePartition() throws {
        var rng = EngineRandom(seed: 1)
        let recent = WindowFrame(
            unit: .range, start: .preceding(.interval(Interval(microseconds: 300))), end: .currentRow)
        let count = AggregateCall(function: .count, argument: 2, type: .bigint)
        let spec = OperatorKind.Over(
            partitionBy: [0], orderBy: [SortKey(column: 1, descending: false, nullsFirst: false)],
            calls: [
                OverCall(function: .aggregate(count), arguments: [2], frame: recent, type: .bigint),
                OverCall(function: .lag, arguments: [2], frame: .standard, type: .bigint),
            ])
        let (stepwise, atOnce) = (Cluster(workers: 1, seed: 1), Cluster(workers: 1, seed: 1))
        for cluster in [stepwise, atOnce] { try cluster.install(Self.graph(spec)) }
        var rows: [Row] = []
        for (added, removed) in [(2000, 0), (7000, 0), (5, 5), (50, 8000), (20, 3)] {
            let new = (0..<added).map { _ in Self.row(&rng, keys: 1, time: rng.below(50_000)) }
            stepwise.run([OperatorID(1): Self.changes(&rows, adding: new, removing: removed, &rng)])
        }
        atOnce.run([OperatorID(1): rows.map { ($0, 1) }])
        #expect(stepwise.rows("v") == atOnce.rows("v"))
    }
}
