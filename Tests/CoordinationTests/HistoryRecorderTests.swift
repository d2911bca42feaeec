import Coordination
import Testing

@Suite struct HistoryRecorderTests {
    private static let second: Int64 = 1_000_000
    private static let day: Int64 = 86_400 * second

    /// Records a sample every ten seconds from time zero on. `change` gets the number of each sample.
    private func points(until end: Int64, _ change: (Int64, inout Measures.Flow) -> Void) -> [History.Point] {
        var recorder = HistoryRecorder()
        for number in 0...end / (10 * Self.second) {
            var flow = Measures.Flow()
            change(number, &flow)
            recorder.add(flow, at: number * 10 * Self.second)
        }
        let history: History = recorder.history
        return (0..<history.count).map { history[$0] }
    }

    @Test func reachesBackADayWithFewPoints() throws {
        let end: Int64 = 3 * Self.day
        let times: [Int64] = points(until: end) { _, flow in flow.rowsIn = 1 }.map(\.time)
        let oldest: Int64 = try #require(times.first)
        let age: Int64 = end - oldest
        #expect(age >= Self.day)
        #expect(age <= Self.day + 600 * Self.second)
        #expect(times.count <= 240)
        #expect(times == Set(times).sorted())
        let newest: [Int64] = Array(stride(from: end - 890 * Self.second, through: end, by: 10_000_000))
        #expect(Array(times.suffix(90)) == newest)
    }

    @Test func aSummaryHasTheMeanRateAndThePeakOfTheLag() throws {
        let all: [History.Point] = points(until: 3_600 * Self.second) { number, flow in
            flow.rowsIn = number % 2 == 0 ? 10 : 30
            flow.lag = number == 17 ? 5_000 : 0
        }
        let oldest: History.Point = try #require(all.first)
        #expect(oldest.rowsIn == 20)
        #expect(oldest.lag == 5_000)
        #expect(oldest.memory == nil)
        #expect(all[1].lag == 0)
    }
}
