// The one ordered structure beside plain arrays: finds a wrong count, sum, first entry or remembered best after splits,
// removals and packing.
import Dataflow
import Testing

@Suite struct RowListsTests {
    @Test(arguments: TestTier.seeds(2, 3, from: 1))
    func theyAreArrays(seed: UInt64) throws {
        var rng = EngineRandom(seed: seed)
        let lists = RowLists()
        let heaviest = BestEntries(lists) { $0.value > $1.value }
        lists.grow(to: 3)
        var model: [[RowLists.Entry]] = [[], [], []]
        for step in 0..<30_000 {
            let slot = rng.chance(90) ? 1 : 2 * rng.below(2)
            let count = model[slot].count
            if count == 0 || rng.chance(step < 26_000 ? 95 : 20) {
                let place = Int64(seed == 1 ? step : rng.below(5000))
                let position = lists.search(Int32(slot)) { $0.place <= place }
                try #require(position == 0 || model[slot][position - 1].place <= place)
                try #require(position == count || model[slot][position].place > place)
                let entry = RowLists.Entry(place: place, value: Int64(1 + rng.below(1000)), row: Int32(step))
                lists.insert(entry, at: position, in: Int32(slot))
                model[slot].insert(entry, at: position)
            } else if rng.chance(30) {
                let position = rng.below(count)
                lists.add(700, at: position, in: Int32(slot))
                model[slot][position].value += 700
            } else {
                let range = (rng.below(count)..<count).prefix(
                    1 + rng.below(step < 26_000 ? 2 : rng.chance(1) ? 900 : 12))
                lists.remove(range, in: Int32(slot))
                model[slot].removeSubrange(range)
            }
            guard step % 600 == 0, !model[slot].isEmpty else { continue }
            lists.tidy()
            try compare(lists, heaviest, Int32(slot), model[slot], &rng)
        }
    }

    private func compare(
        _ lists: RowLists, _ heaviest: BestEntries, _ slot: Int32, _ model: [RowLists.Entry], _ rng: inout EngineRandom
    ) throws {
        let start = rng.below(model.count)
        let range = start..<start + 1 + rng.below(model.count - start)
        var seen: [Int32] = []
        lists.forEach(slot, range) {
            seen.append($0.row)
            return true
        }
        try #require(lists.count(of: slot) == model.count && seen == model[range].map(\.row))
        let sum = model[..<start].reduce(0) { $0 + $1.value }
        #expect(
            lists.sum(of: slot, before: start) == sum && lists.entry(of: slot, atWeight: sum)?.row == model[start].row)
        #expect(heaviest.best(in: range, of: slot)?.value == model[range].map(\.value).max())
        let isReversed = rng.chance(50)
        var found: [Int] = []
        heaviest.forEach(slot, range, isReversed: isReversed) {
            $0.value > 1500
        } while: {
            found.append($1)
            return true
        }
        #expect((isReversed ? found.reversed() : found) == range.filter { model[$0].value > 1500 })
    }
}
