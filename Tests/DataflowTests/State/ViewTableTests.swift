// A view's rows at every epoch that is kept, and the changes between two, against bags that are simply copied.
import Dataflow
import Testing

@Suite struct ViewTableTests {
    @Test(arguments: [1, 2, 3, 4] as [UInt64])
    func everyKeptEpochCanBeRead(_ seed: UInt64) {
        let types: [DataType] = [.bigint, .text, .numeric, .double]
        let table = ViewTable(types: types, key: [])
        var changes = Changes(types, isAppendOnly: false, seed: seed)
        var rng = EngineRandom(seed: seed)
        var versions: [Bag] = [Bag()]
        var forgotten = 0
        for epoch in 1...20 {
            var input = changes.epoch(30)[...]
            while !input.isEmpty {
                let part = input.prefix(1 + rng.below(9))
                input = input.dropFirst(part.count)
                table.apply(Values.delta(part.map(\.row), types, weights: part.map(\.weight)), epoch: Int64(epoch))
            }
            versions.append(changes.current)
            if epoch % 6 == 0 {
                forgotten = epoch - 2
                table.forget(before: Int64(forgotten))
            }
            #expect(table.rowCount == changes.current.rows.count)
            for old in forgotten...epoch {
                var rows = Bag()
                rows.add(table.rows(asOf: Int64(old)))
                #expect(rows == versions[old], "epoch \(old) at \(epoch)")
                var moved = versions[old]
                moved.add(table.changes(from: Int64(old), to: Int64(epoch)))
                #expect(moved == versions[epoch])
            }
        }
    }

    /// Its next hash table is built over several steps of a move, and must follow the changes between them.
    @Test func keysAreFoundWhileAMoveMakesTheTableGrow() throws {
        let table = ViewTable(types: [.bigint], key: [0])
        let moving = table.stateTable(name: "view", place: .columns([0]))
        var rng = EngineRandom(seed: 1)
        var keys: [Int64] = []
        func rows(_ keys: [Int64]) -> Delta { Delta(columns: [.bigints(keys)], count: keys.count) }
        for step in Int64(0)..<1_000 {
            let new = Array(10 * step..<10 * step + 10)
            try moving.receive(rows(new), list: 0)
            keys += new
            table.adopt(rows((0..<3).map { _ in keys.remove(at: rng.below(keys.count)) }).negated())
            #expect(table.distinctCount == keys.count)
        }
        for key in keys { table.adopt(rows([key]).negated()) }
        #expect(table.distinctCount == 0)
    }

    @Test func smallChangesAreReadRightAfterOthersWereForgottenUnread() {
        let types: [DataType] = [.bigint, .text, .double]
        let table = ViewTable(types: types, key: [1, 0])
        var changes = Changes(types, isAppendOnly: false, seed: 1)
        var versions: [Bag] = [Bag()]
        for epoch in 1...200 {
            let input = changes.epoch(3)
            table.apply(Values.delta(input.map(\.row), types, weights: input.map(\.weight)), epoch: Int64(epoch))
            versions.append(changes.current)
            table.forget(before: Int64(epoch - 3))
            for old in epoch - 3...epoch where epoch % 10 == 0 {
                var rows = Bag()
                rows.add(table.rows(asOf: Int64(old)))
                #expect(rows == versions[old], "epoch \(old) at \(epoch)")
            }
        }
    }

    @Test func theBytesOfHistoryGoWhenForgotten() {
        let table = ViewTable(types: [.text], key: [0])
        let empty = table.byteCount
        for epoch in 1...50 as ClosedRange<Int64> {
            let row: Row = [.text(String(repeating: "x", count: 1000))]
            table.apply(Values.delta([row, row], [.text], weights: [1, -1]), epoch: epoch)
        }
        #expect(table.byteCount > 100_000)
        table.forget(before: 50)
        #expect(table.byteCount < empty + 10_000 && table.rowCount == 0)
    }
}

/// A reader goes through a table in parts while it changes, and finds rows by their key.
@Suite struct ViewTableReadingTests {
    @Test(arguments: [1, 2, 3, 4, 5, 6] as [UInt64])
    func partsReadWhileRowsChangeAreOneEpoch(_ seed: UInt64) {
        let types: [DataType] = [.bigint, .text, .numeric, .double]
        let table = ViewTable(types: types, key: seed % 2 == 0 ? [1, 0] : [])
        var changes = Changes(types, isAppendOnly: false, seed: seed)
        var rng = EngineRandom(seed: seed)
        func apply(_ epoch: Int64) {
            let input = changes.epoch(30)
            table.apply(Values.delta(input.map(\.row), types, weights: input.map(\.weight)), epoch: epoch)
        }
        for epoch in 1...60 as ClosedRange<Int64> {
            apply(epoch)
            let expected = changes.current
            table.forget(before: epoch)
            var found = Bag()
            var start: Int32 = 0
            repeat {
                let end = start + Int32(1 + rng.below(20))
                for delta in table.rows(asOf: epoch, slots: start..<end) {
                    #expect((0..<delta.count).allSatisfy { delta.weight(at: $0) > 0 })
                    found.add([delta])
                }
                start = end
                if rng.chance(60) { apply(epoch + 1) }
            } while start < table.slotEnd
            #expect(found == expected, "epoch \(epoch): \(found.difference(from: expected))")
            if table.findsByKey, let row = expected.rows.first {
                apply(epoch + 1)
                let key = [1, 0].map { Values.delta([row], types).columns[$0] }
                var bag = Bag()
                bag.add(table.rows(asOf: epoch, key: key))
                let same = bag.rows.filter { $0[0] == row[0] && $0[1] == row[1] }
                #expect(Bag(same) == Bag(expected.rows.filter { $0[0] == row[0] && $0[1] == row[1] }))
            }
        }
    }

    @Test func columnsThatAreNotNeededAreLeftOut() {
        let types: [DataType] = [.text, .bigint, .text, .numeric]
        let table = ViewTable(types: types, key: [1])
        let rows: [Row] = (0..<5000).map { number in
            [.text("a\(number)"), .bigint(Int64(number)), number % 7 == 0 ? .null : .text("b\(number)"), .null]
        }
        table.apply(Values.delta(rows, types), epoch: 1)
        let read = table.rows(asOf: 1, slots: 0..<Int32.max, needed: [1, 2])
        let found = read.flatMap { delta in
            (0..<delta.count).map { row in [1, 2].map { delta.columns[$0].datum(at: row) } }
        }
        #expect(Bag(found) == Bag(rows.map { [$0[1], $0[2]] }))
    }
}
