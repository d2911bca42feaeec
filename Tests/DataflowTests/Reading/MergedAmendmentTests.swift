// Finds a merge of old amendments that changes which records count, or that lets their list grow.
import Dataflow
import Testing

@Suite struct MergedAmendmentTests {
    @Test func fewStandForAll() throws {
        var merged: TableSchema = TableSchema(name: "t", topic: "t", columns: [], format: .json, connector: "http")
        var whole: TableSchema = merged
        var rng: EngineRandom = EngineRandom(seed: 1)
        for number in Int64(1)...600 {
            let kind: Amendment.Kind =
                number % 190 == 0 ? .truncate : [.delete, .update, .retry, .dismiss][rng.below(4)]
            var new: Amendment = Amendment(
                kind, void: OffsetSet([0: [kind == .truncate ? 0..<number : number * 9..<number * 9 + 1]]))
            if kind == .update || kind == .retry {
                new.admitted = OffsetSet(offsets: [0: [number * 9 + 4]])
                new.earliest = Int64(rng.below(1_000))
            }
            whole = whole.amended(by: new)
            new.count = 1
            merged = merged.amended(by: new)
        }
        let (few, all): ([Amendment], [Amendment]) = (try #require(merged.amendments), try #require(whole.amendments))
        #expect(few.count == Amendment.separateMax + 18 && few.reduce(0) { $0 + ($1.count ?? 1) } == all.count)
        #expect(few.suffix(Amendment.separateMax).map(\.void) == all.suffix(Amendment.separateMax).map(\.void))
        #expect(merged.void == whole.void && merged.truncatedBelow == whole.truncatedBelow)
        #expect(OffsetSet(joining: few.map(\.admitted)) == OffsetSet(joining: all.map(\.admitted)))
        func dismissed(_ list: [Amendment]) -> OffsetSet {
            OffsetSet(joining: list.filter { $0.kind == .dismiss }.map(\.void))
        }
        #expect(dismissed(few) == dismissed(all))
        for old in all where !old.admitted.isEmpty {
            #expect(few.first { $0.admitted.overlaps(old.admitted) }?.earliest ?? .max <= old.earliest ?? .min)
        }
    }
}
