// Joins of every kind against nested loops over all rows, after every epoch: finds rows that are shown with a partner and without
// one, NULL keys that meet or vanish, and rows that stay when the last partner goes in the epoch in which they come.
import Dataflow
import Testing

@Suite struct OuterJoinOperatorTests {
    struct Case: Sendable, CustomTestStringConvertible {
        var kind: OperatorKind.Join.Kind
        var isNullSafe: Bool
        var hasCondition: Bool
        var hasKeys: Bool
        /// Of one without keys: how many of two inequalities an index serves; the second one is there only then.
        var bounds = 0

        var testDescription: String {
            "\(kind)\(hasKeys ? "" : " without keys, \(bounds) bounds")\(isNullSafe ? ", NULL is NULL" : "")\(hasCondition ? ", a condition" : "")"
        }
    }

    static let cases: [Case] = {
        var cases: [Case] = []
        for kind in [OperatorKind.Join.Kind.inner, .left, .full, .semi, .anti] {
            for isNullSafe in [false, true] {
                for hasCondition in [false, true] {
                    cases.append(Case(kind: kind, isNullSafe: isNullSafe, hasCondition: hasCondition, hasKeys: true))
                }
            }
            for bounds in 0...2 {
                cases.append(Case(kind: kind, isNullSafe: false, hasCondition: true, hasKeys: false, bounds: bounds))
            }
        }
        return cases
    }()

    /// left: text, key, number; right: key, number. The condition is that the left number is below the right one; of two bounds also that
    /// the left key is no less than the right one.
    static let types: (left: [DataType], right: [DataType]) = ([.text, .numeric, .bigint], [.numeric, .bigint])

    static func spec(_ wanted: Case) -> OperatorKind.Join {
        let below = Expression.call(
            "<(bigint,bigint)", [.column(2, type: .bigint), .column(4, type: .bigint)], type: .boolean)
        let above = Expression.call(
            ">=(numeric,numeric)", [.column(1, type: .numeric), .column(3, type: .numeric)], type: .boolean)
        return OperatorKind.Join(
            kind: wanted.kind, leftKeys: wanted.hasKeys ? [1] : [], rightKeys: wanted.hasKeys ? [0] : [],
            nullSafe: wanted.isNullSafe ? [0] : [],
            condition: wanted.bounds == 2 ? .and([below, above]) : wanted.hasCondition ? below : nil,
            range: wanted.bounds == 0
                ? nil
                : .init(
                    upper: .init(left: 2, right: 1), lower: wanted.bounds == 2 ? .init(left: 1, right: 0) : nil))
    }

    static func meets(_ wanted: Case, _ a: Row, _ b: Row) -> Bool {
        if wanted.hasKeys {
            if a[1].isNull || b[0].isNull {
                if !wanted.isNullSafe || !(a[1].isNull && b[0].isNull) { return false }
            } else if Values.key(a[1]) != Values.key(b[0]) {
                return false
            }
        }
        if wanted.bounds == 2, a[1].isNull || b[0].isNull || Values.compare(a[1], b[0]) < 0 { return false }
        return !wanted.hasCondition || !a[2].isNull && !b[1].isNull && Values.compare(a[2], b[1]) < 0
    }

    static func joined(_ wanted: Case, _ left: Bag, _ right: Bag) -> Bag {
        var output = Bag()
        var partnersOfRight: [String: Int64] = [:]
        for a in left.entries.values {
            var partners: Int64 = 0
            for (key, b) in right.entries where meets(wanted, a.row, b.row) {
                partners += b.weight
                partnersOfRight[key, default: 0] += a.weight
                if wanted.kind.isWide { output.add(a.row + b.row, a.weight * b.weight) }
            }
            switch wanted.kind {
            case .left, .full: if partners == 0 { output.add(a.row + [.null, .null], a.weight) }
            case .semi: if partners > 0 { output.add(a.row, a.weight) }
            case .anti: if partners == 0 { output.add(a.row, a.weight) }
            case .inner: break
            }
        }
        guard wanted.kind == .full else { return output }
        for (key, b) in right.entries where partnersOfRight[key] == nil {
            output.add([.null, .null, .null] + b.row, b.weight)
        }
        return output
    }

    static func graph(_ wanted: Case) -> [GraphNode] {
        let spec = spec(wanted)
        let output = wanted.kind.isWide ? types.left + types.right : types.left
        // Without keys the left rows may be anywhere, unless both sides must be whole.
        let isSpread = !wanted.hasKeys && wanted.kind != .full
        return [
            GraphNode(id: OperatorID(1), kind: .source(table: "l"), inputs: [], types: types.left, owner: "l"),
            GraphNode(id: OperatorID(2), kind: .source(table: "r"), inputs: [], types: types.right, owner: "r"),
            GraphNode(
                id: OperatorID(3), kind: .exchange(key: isSpread ? [0, 1, 2] : spec.leftKeys), inputs: [OperatorID(1)],
                types: types.left, owner: "v"),
            GraphNode(
                id: OperatorID(4), kind: isSpread ? .broadcast : .exchange(key: spec.rightKeys),
                inputs: [OperatorID(2)], types: types.right, owner: "v"),
            GraphNode(
                id: OperatorID(5), kind: .join(spec), inputs: [OperatorID(3), OperatorID(4)], types: output,
                owner: "v"),
            GraphNode(
                id: OperatorID(6), kind: .view(.init(id: "v", key: [])), inputs: [OperatorID(5)], types: output,
                owner: "v"),
        ]
    }

    @Test(arguments: cases, [1, 2, 4])
    func equalsNestedLoops(_ wanted: Case, _ workers: Int) throws {
        for seed in TestTier.seeds(2, 8, from: 1) {
            let cluster = Cluster(workers: workers, seed: seed)
            try cluster.install(Self.graph(wanted))
            var (a, b) = (
                Changes(Self.types.left, isAppendOnly: seed % 3 == 0, seed: seed),
                Changes(Self.types.right, isAppendOnly: seed % 2 == 0, seed: seed + 100)
            )
            for epoch in 1...6 {
                cluster.run([OperatorID(1): a.epoch(20), OperatorID(2): b.epoch(20)])
                let (rows, expected) = (cluster.rows("v"), Self.joined(wanted, a.current, b.current))
                let isRight = rows == expected
                #expect(isRight, "seed \(seed), epoch \(epoch): \(rows.difference(from: expected))")
                guard isRight else { return }
            }
            // Nothing is kept of what is gone.
            cluster.run([
                OperatorID(1): a.current.entries.values.map { ($0.row, -$0.weight) },
                OperatorID(2): b.current.entries.values.map { ($0.row, -$0.weight) },
            ])
            #expect(cluster.rows("v") == Bag())
            #expect(cluster.stateEntries == 0)
        }
    }

    @Test(arguments: cases.filter { $0.kind != .full }, [(1, true), (2, true), (4, true), (1, false), (4, false)])
    func whatMeetsConstantsIsNotKept(_ wanted: Case, _ setting: (workers: Int, isRight: Bool)) throws {
        let (workers, isRight) = setting
        var spec = Self.spec(wanted)
        spec.constant = isRight ? .right : .left
        var nodes = Self.graph(wanted)
        nodes[4].kind = .join(spec)
        // Right constants go to all workers; left ones meet the others on one, where a product has no keys.
        if isRight {
            (nodes[2].kind, nodes[3].kind) = (.exchange(key: [0, 1, 2]), .broadcast)
        } else if !wanted.hasKeys {
            (nodes[2].kind, nodes[3].kind) = (.exchange(key: []), .exchange(key: []))
        }
        for seed in TestTier.seeds(2, 8, from: 1) {
            let cluster = Cluster(workers: workers, seed: seed)
            try cluster.install(nodes)
            var a = Changes(Self.types.left, isAppendOnly: seed % 3 == 0 || !isRight, seed: seed)
            var b = Changes(Self.types.right, isAppendOnly: seed % 3 == 0 || isRight, seed: seed + 100)
            for epoch in 1...6 {
                cluster.run([
                    OperatorID(1): isRight ? a.epoch(20) : epoch == 1 ? a.epoch(4) : [],
                    OperatorID(2): !isRight ? b.epoch(20) : epoch == 1 ? b.epoch(4) : [],
                ])
                let (rows, expected) = (cluster.rows("v"), Self.joined(wanted, a.current, b.current))
                let isRight = rows == expected
                #expect(isRight, "seed \(seed), epoch \(epoch): \(rows.difference(from: expected))")
                guard isRight else { return }
                let constants = (isRight ? b : a).current.entries.values.reduce(0) { $0 + Int($1.weight) }
                #expect(cluster.stateEntries <= constants * workers, "seed \(seed), epoch \(epoch)")
            }
        }
    }

    @Test func aPartnerReplacedInOneEpochIsNotSeenToGo() throws {
        let wanted = Case(kind: .left, isNullSafe: false, hasCondition: false, hasKeys: true)
        let cluster = Cluster(workers: 1, seed: 3)
        try cluster.install(Self.graph(wanted))
        let key = Datum.numeric(Decimal(mantissa: 7, scale: 0))
        cluster.run([
            OperatorID(1): [([.text("a"), key, .bigint(1)], 1)], OperatorID(2): [([key, .bigint(1)], 1)],
        ])
        cluster.run([OperatorID(2): [([key, .bigint(1)], -1), ([key, .bigint(2)], 1)]])
        var changes = Bag()
        changes.add(cluster.lastBatches("v"))
        #expect(changes.entries.count == 2)
        #expect(changes.entries.values.allSatisfy { !$0.row[3].isNull })
    }

    @Test(arguments: [1, 2], [OperatorKind.Join.Kind.left, .full, .semi, .anti])
    func stateGoesWithTheWatermark(_ workers: Int, _ kind: OperatorKind.Join.Kind) throws {
        let types: [DataType] = [.timestamp, .bigint]
        let spec = OperatorKind.Join(
            kind: kind, leftKeys: [0], rightKeys: [0], leftExpiry: Expiry(column: 0, offset: 5, sources: ["r"]),
            rightExpiry: Expiry(column: 0, offset: 5, sources: ["l"]))
        let cluster = Cluster(workers: workers, seed: 5)
        let output = kind.isWide ? types + types : types
        try cluster.install([
            GraphNode(id: OperatorID(1), kind: .source(table: "l"), inputs: [], types: types, owner: "l"),
            GraphNode(id: OperatorID(2), kind: .source(table: "r"), inputs: [], types: types, owner: "r"),
            GraphNode(id: OperatorID(3), kind: .exchange(key: [0]), inputs: [OperatorID(1)], types: types, owner: "v"),
            GraphNode(id: OperatorID(4), kind: .exchange(key: [0]), inputs: [OperatorID(2)], types: types, owner: "v"),
            GraphNode(
                id: OperatorID(5), kind: .join(spec), inputs: [OperatorID(3), OperatorID(4)], types: output,
                owner: "v"),
            GraphNode(
                id: OperatorID(6), kind: .view(.init(id: "v", key: [])), inputs: [OperatorID(5)], types: output,
                owner: "v"),
        ])
        var (left, right) = (Bag(), Bag())
        for step in 0..<40 {
            let rows = { (offset: Int, every: Int) -> [Row] in
                (0..<4).filter { ($0 + step) % every != 0 }.map {
                    [.timestamp(Int64(max(step - ($0 + offset) % 7, 0))), .bigint(Int64($0))]
                }
            }
            let (a, b) = (rows(0, 5), rows(step, 2))
            a.forEach { left.add($0, 1) }
            b.forEach { right.add($0, 1) }
            cluster.run(
                [OperatorID(1): a.map { ($0, 1) }, OperatorID(2): b.map { ($0, 1) }],
                watermarks: step == 0 ? [:] : ["l": Int64(step - 1), "r": Int64(step - 1)])
            var expected = Bag()
            for x in left.entries.values {
                let partners = right.entries.values.filter { Values.key($0.row[0]) == Values.key(x.row[0]) }
                if kind.isWide { for y in partners { expected.add(x.row + y.row, x.weight * y.weight) } }
                if kind == .semi, !partners.isEmpty { expected.add(x.row, x.weight) }
                if kind == .anti, partners.isEmpty { expected.add(x.row, x.weight) }
                if kind.isWide, partners.isEmpty { expected.add(x.row + [.null, .null], x.weight) }
            }
            if kind == .full {
                for y in right.entries.values
                where !left.entries.values.contains(where: { Values.key($0.row[0]) == Values.key(y.row[0]) }) {
                    expected.add([.null, .null] + y.row, y.weight)
                }
            }
            let now = cluster.rows("v")
            let isRight = now == expected
            #expect(isRight, "step \(step): \(now.difference(from: expected))")
        }
        #expect(cluster.stateEntries < 2 * 4 * 10)
    }

    @Test(arguments: [1, 2])
    func rowsAreRepeatedAsOftenAsTheirCountSays(_ workers: Int) throws {
        let cluster = Cluster(workers: workers, seed: 2)
        try cluster.install([
            GraphNode(id: OperatorID(1), kind: .source(table: "l"), inputs: [], types: [.text, .bigint], owner: "l"),
            GraphNode(
                id: OperatorID(2), kind: .repeated(count: 1), inputs: [OperatorID(1)], types: [.text], owner: "v"),
            GraphNode(
                id: OperatorID(3), kind: .view(.init(id: "v", key: [])), inputs: [OperatorID(2)], types: [.text],
                owner: "v"),
        ])
        cluster.run([
            OperatorID(1): [
                ([.text("a"), .bigint(3)], 1), ([.text("b"), .bigint(0)], 1), ([.text("c"), .bigint(2)], 2),
            ]
        ])
        cluster.run([OperatorID(1): [([.text("a"), .bigint(3)], -1), ([.text("a"), .bigint(1)], 1)]])
        var expected = Bag()
        expected.add([.text("a")], 1)
        expected.add([.text("c")], 4)
        #expect(cluster.rows("v") == expected)
    }
}
