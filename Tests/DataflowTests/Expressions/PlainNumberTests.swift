import Dataflow
import Testing

@Suite struct PlainNumberTests {
    @Test(arguments: [DataType.numeric, .bigint, .integer, .double])
    func castsReadPlainNumbersAsTheGeneralReaderDoes(type: DataType) throws {
        var rng = EngineRandom(seed: 24)
        var taken = 0
        for _ in 0..<TestTier.size(2_000, 20_000) {
            let text = (0...rng.below(19)).map { _ in
                rng.pick(rng.chance(6) ? ["-", ".", ".", "e", " "] : ["0", "1", "7", "9"])
            }.joined()
            let builder = ColumnBuilder(type: type, capacity: 1)
            guard Array(text.utf8).withUnsafeBufferPointer({ PlainNumber($0)?.append(to: builder) }) == true else {
                continue
            }
            taken += 1
            #expect(
                Values.printed([builder.finish().datum(at: 0)])
                    == Values.printed([try TextFormat.parse(text, as: type)]), "\(text)")
        }
        #expect(taken > TestTier.size(400, 5000))
    }
}
