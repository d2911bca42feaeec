import Dataflow
import Testing

/// Deltas as bytes: what is read back prints the same, and no damage is a trap. Deltas are random over all types, with NULLs and weights.
@Suite struct DeltaCodecTests {
    private func randomDelta(_ rng: inout EngineRandom, rowsMax: Int = 300) -> Delta {
        let types = (0..<rng.below(6)).map { _ in rng.pick(Values.types) }
        let count = min(rowsMax, rng.pick([0, 1, 2, 63, 64, 65, rng.below(300)]))
        let rows = (0..<count).map { _ in types.map { Values.random($0, using: &rng) } }
        let weights = rng.chance(50) ? (0..<count).map { _ in Int64(rng.below(9)) - 4 } : nil
        return Values.delta(rows, types, weights: weights)
    }

    @Test(arguments: 0..<40, [false, true]) func whatIsReadBackIsTheSame(seed: Int, packs: Bool) throws {
        var rng = EngineRandom(seed: UInt64(seed))
        let deltas = (0..<5).map { _ in randomDelta(&rng) }
        var bytes: [UInt8] = []
        for delta in deltas { DeltaCodec.encode(delta, packs: packs, to: &bytes) }
        let read = try DeltaCodec.decodeAll(bytes)
        #expect(read.count == deltas.count)
        for (mine, theirs) in zip(read, deltas) {
            #expect(mine.columns.map(\.type) == theirs.columns.map(\.type))
            #expect(mine.count == theirs.count)
            for row in 0..<mine.count {
                #expect(mine.weight(at: row) == theirs.weight(at: row))
                let pair = zip(mine.columns, theirs.columns)
                #expect(pair.allSatisfy { Values.printed($0.datum(at: row)) == Values.printed($1.datum(at: row)) })
            }
        }
    }

    @Test(arguments: 0..<10) func aCutIsAnError(seed: Int) {
        var rng = EngineRandom(seed: UInt64(1_000 + seed))
        var bytes: [UInt8] = []
        DeltaCodec.encode(randomDelta(&rng, rowsMax: 17), packs: seed % 2 == 0, to: &bytes)
        for length in 1..<max(1, bytes.count) {
            #expect(throws: DeltaCodecError.self) { try DeltaCodec.decodeAll(Array(bytes[..<length])) }
        }
    }

    /// A changed byte may give another delta (the transport's checksum is what notices), but never a trap.
    @Test(arguments: 0..<10) func aChangedByteIsNoTrap(seed: Int) {
        var rng = EngineRandom(seed: UInt64(2_000 + seed))
        var bytes: [UInt8] = []
        DeltaCodec.encode(randomDelta(&rng, rowsMax: 17), packs: seed % 2 == 0, to: &bytes)
        for position in bytes.indices {
            var damaged = bytes
            damaged[position] ^= UInt8(1 << rng.below(8))
            do {
                for delta in try DeltaCodec.decodeAll(damaged) {
                    #expect(delta.columns.allSatisfy { $0.count == delta.count })
                }
            } catch {
                #expect(!error.message.isEmpty)
            }
        }
    }

    /// Numerics that 128 bits do not hold have their digits behind the others; digits that are none are refused, not read.
    @Test func numbersOfAnySizeAreReadBack() throws {
        let texts = ["1", "1e60", "-0.3333333333333333333333333333333333333333333333", "NaN", "-Infinity", "0e-50"]
        let rows = try texts.map { [try TextFormat.parse($0, as: .numeric)] } + [[.null]]
        var bytes: [UInt8] = []
        DeltaCodec.encode(Values.delta(rows, [.numeric]), to: &bytes)
        let column = try #require(try DeltaCodec.decodeAll(bytes).first?.columns.first)
        #expect(rows.indices.map { column.datum(at: $0) } == rows.map { $0[0] })
        for position in bytes.indices {
            var damaged = bytes
            damaged[position] ^= 0x41
            do {
                for delta in try DeltaCodec.decodeAll(damaged) {
                    for column in delta.columns where column.type == .numeric {
                        for row in 0..<column.count { _ = TextFormat.string(column.datum(at: row)) }
                    }
                }
            } catch {
                #expect(!error.message.isEmpty)
            }
        }
    }

    /// The bug: a byte that varies in one row only, or behind a value's last whole word, is taken for a constant.
    @Test(arguments: [1, 7, 8, 9, 20, 255, 256]) func everyByteMayBeTheOneThatVaries(width: Int) throws {
        for place in 0..<width {
            var values = Array(repeating: [UInt8](repeating: 7, count: width), count: 16)
            values[15 - place % 16][place] = 0x87
            var bytes: [UInt8] = []
            DeltaCodec.encode(Values.delta(values.map { [.bytea($0)] }, [.bytea]), packs: true, to: &bytes)
            let column = try DeltaCodec.decodeAll(bytes)[0].columns[0]
            #expect(values.indices.map { column.datum(at: $0) } == values.map { .bytea($0) })
            #expect((bytes.count < width + 40) == (width < 256))
        }
    }

    /// The bytes of version 2, for ever.
    @Test func thePackedFormatStays() {
        var bytes: [UInt8] = []
        DeltaCodec.encode(Values.delta((0..<16).map { [.bigint($0 << 8 | 5)] }, [.bigint]), packs: true, to: &bytes)
        let parts: [[UInt8]] = [
            [2, 0, 1, 0, 16, 0, 0, 0, 6], Array("bigint".utf8), [4, 5, 0, 0, 0, 0, 0, 0, 0, 1, 1], Array(0..<16),
        ]
        #expect(bytes == Array(parts.joined()))
    }

    /// The bytes of version 1, for ever.
    @Test func theFormatStays() throws {
        let delta = Values.delta(
            [[.bigint(7), .text("ab")], [.null, .text("")]], [.bigint, .text], weights: [1, -2])
        var bytes: [UInt8] = []
        DeltaCodec.encode(delta, to: &bytes)
        let head: [UInt8] = [
            1, 1, 2, 0, 2, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0, 0xFE, 0xFF, 0xFF, 0xFF, 0xFF, 0xFF, 0xFF, 0xFF,
        ]
        #expect(Array(bytes.prefix(24)) == head)
        #expect(Array(bytes[24..<31]) == [6] + Array("bigint".utf8))
        let text = Array("text".utf8)
        let tail: [UInt8] = [4] + text + [0, 0, 0, 0, 0, 2, 0, 0, 0, 2, 0, 0, 0] + Array("ab".utf8)
        #expect(Array(bytes.suffix(tail.count)) == tail)
    }
}
