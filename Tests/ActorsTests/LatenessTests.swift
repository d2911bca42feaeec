// Lateness by origin, from marked records to verdicts.
// Catches: a verdict that depends on batches or on a snapshot, a watermark that passes a record which is accepted later,
// an origin that makes another late.
import Actors
import Dataflow
import Foundation
import Log
import Reading
import Testing

@Suite struct LatenessTests {
    private static func table(lateness: Int64 = 0, rules: ReadingRules = .newest) -> TableSchema {
        TableSchema(
            name: "t", topic: "t", columns: [ColumnSchema(name: "at", type: .timestamp, isNullable: false)],
            eventTime: .init(column: 0, lateness: lateness, skew: nil), format: .json, connector: "file",
            options: ["time_unit": "microseconds"], rules: rules)
    }

    private static func records(_ times: [Int64]) -> RecordSet {
        var records = RecordSet()
        for time in times { records.append(value: Array(#"{"at":\#(time)}"#.utf8)) }
        return records
    }

    private static func floor(_ time: Int64) -> RecordSet {
        RecordSet(marks: [.floor(column: RecordMarker.column(of: table()), time: time)])
    }

    /// The times of the accepted records, and the offsets and messages of the others.
    private static func judge(
        _ records: RecordSet, from offset: Int64 = 0, by decoder: SourceDecoder
    ) -> (accepted: [Int64], refused: [String]) {
        let batch = records.lengths.withUnsafeBytes { lengths in
            records.bytes.withUnsafeBytes { bytes in
                decoder.decode(
                    RawRecords(
                        bytes: bytes.baseAddress.unsafelyUnwrapped, lengths: lengths.baseAddress.unsafelyUnwrapped,
                        count: records.count, firstOffset: offset, appendTime: 0))
            }
        }
        #expect(batch.read == batch.applied + batch.late + batch.malformed)
        return (
            batch.rows.count == 0
                ? [] : batch.rows.columns[0].withValues(as: Int64.self) { Array($0.prefix(batch.rows.count)) },
            (0..<batch.dead.count).map { ReadRecords.line([batch.dead.columns[1], batch.dead.columns[5]], $0) }
        )
    }

    @Test func theWatermarkWaitsForAnnouncedOriginsUntilTheyEnd() {
        let (a, b, c) = (Origin(id: 1), Origin(id: 2), Origin(id: 3))
        let decoder = SourceDecoder(schema: Self.table(), partition: 0)
        var marks = OriginMarkers(Self.table())
        func send(_ times: [Int64], from origin: Origin) -> [Int64] {
            Self.judge(marks.marked(Self.records(times), from: origin, in: 0), by: decoder).accepted
        }
        for origin in [a, b] { marks.begin(origin, in: 0) }
        #expect(send([50, 60, 55], from: a) == [50, 60] && decoder.origins.watermark == nil)
        #expect(send([10, 20], from: b) == [10, 20] && decoder.origins.watermark == 20)
        marks.end(b, in: 0)
        #expect(send([70], from: a) == [70] && decoder.origins.watermark == 70)
        marks.begin(c, in: 0)
        #expect(send([69, 70, 80], from: c) == [70, 80] && decoder.origins.watermark == 70)
        // The first origin is idle, and returns.
        #expect(Self.judge(Self.floor(75), by: decoder).refused.isEmpty && decoder.origins.watermark == 75)
        #expect(send([74, 76], from: a) == [76])
    }

    @Test func anAnnouncedOriginIsAwaitedUnlessItsSourceCallsItIdle() {
        let (a, b) = (Origin(id: 1), Origin(id: 2))
        let decoder = SourceDecoder(schema: Self.table(), partition: 0)
        var marks = OriginMarkers(Self.table())
        func awaited(after time: Int64, from origin: Origin) -> Int64? {
            _ = Self.judge(marks.marked(Self.records([time]), from: origin, in: 0), by: decoder)
            return decoder.origins.awaited
        }
        for origin in [a, b] { marks.begin(origin, in: 0) }
        #expect(awaited(after: 50, from: a) == .min)
        marks.idle(b, in: 0)
        #expect(awaited(after: 60, from: a) == 60 && awaited(after: 10, from: b) == 10)
    }

    @Test func noNumberOfOriginsMakesOneLate() {
        let count = Origins.countMax + 100
        let origins = (0..<2 * count).map { Origin(name: "device \($0 % count)") }
        let times = (0..<2 * count).map { Int64(10 * (count - $0 % count) + $0 / count) }
        let decoder = SourceDecoder(schema: Self.table(), partition: 0)
        #expect(Self.judge(Self.records(times).marked(only: origins), by: decoder).accepted == times)
    }

    @Test func anOldTableIsJudgedByItsPartition() {
        let table = Self.table(rules: ReadingRules.lenient)
        var marks = OriginMarkers(table)
        #expect(marks.marked(Self.records([1]), from: Origin(id: 1), in: 0) == Self.records([1]))
        let marked = Self.records([5, 4]).marked(only: [Origin(id: 1), Origin(id: 2)])
        let refused = Self.judge(marked, by: SourceDecoder(schema: table, partition: 0)).refused
        #expect(refused == ["1|the event time is more than the allowed lateness behind its partition"])
    }

    @Test func anOldTableStillTakesAnHourForAYear() {
        func read(_ rules: ReadingRules) -> String {
            var records = RecordSet()
            records.append(value: Array(#"{"at":"Mar 17 10:20:31"}"#.utf8))
            return ReadRecords(records, Self.table(rules: rules)).lines.joined()
        }
        #expect(
            read(ReadingRules.messages) == "2010-03-17 20:31:00" && read(ReadingRules.newest).contains("has no year"))
    }

    private static func randomLog(_ random: inout SeededRandom) -> RecordSet {
        var log = RecordSet()
        var marks = OriginMarkers(table())
        for step in 0..<Int64(40) {
            let origin = Origin(id: .random(in: 1...4, using: &random))
            var some = records(
                (0..<Int.random(in: 1...4, using: &random)).map { _ in step + .random(in: 1...12, using: &random) })
            if Int.random(in: 0..<8, using: &random) == 0 { some.append(value: Array("[".utf8)) }
            switch Int.random(in: 0..<11, using: &random) {
            case 0, 1: marks.begin(origin, in: 0)
            case 2: marks.end(origin, in: 0)
            case 10: marks.idle(origin, in: 0)
            case 3: log.append(contentsOf: floor(step))
            case 4: log.append(contentsOf: some)
            case 5, 6: log.append(contentsOf: some.marked(only: Array(repeating: origin, count: some.count)))
            default: log.append(contentsOf: marks.marked(some, from: origin, in: 0))
            }
        }
        return log
    }

    @Test(arguments: [0, 3] as [Int64])
    func verdictsAreAFunctionOfThePrefix(lateness: Int64) throws {
        let table = Self.table(lateness: lateness)
        var random = SeededRandom(seed: 28)
        var refusals = 0
        for round in 0..<60 {
            let log = RecordBatch(firstOffset: 0, appendTime: 0, records: Self.randomLog(&random))
            let atOnce = SourceDecoder(schema: table, partition: 0)
            let whole = Self.judge(log.records, by: atOnce)
            var (origins, offset) = (Origins(), Int64(0))
            var (accepted, refused): ([Int64], [String]) = ([], [])
            while let batch = log.slice(offset..<offset + .random(in: 1...6, using: &random)) {
                let kept = try JSONDecoder().decode(Origins.self, from: JSONEncoder().encode(origins))
                let decoder = SourceDecoder(schema: table, partition: 0, origins: kept)
                let part = Self.judge(batch.records, from: offset, by: decoder)
                let watermark = origins.watermark ?? -100
                #expect(part.accepted.allSatisfy { $0 >= watermark - lateness }, "round \(round)")
                #expect(decoder.origins.watermark ?? -100 >= watermark, "round \(round)")
                (accepted, refused) = (accepted + part.accepted, refused + part.refused)
                (origins, offset) = (decoder.origins, batch.end)
            }
            #expect(accepted == whole.accepted && refused.sorted() == whole.refused.sorted(), "round \(round)")
            #expect(origins == atOnce.origins, "round \(round)")
            refusals += refused.count { $0.contains("behind its origin") }
        }
        #expect(refusals > 60)
    }
}
