import Coordination
import Testing

struct JobScheduleTests {
    private var schedule = JobSchedule()

    /// Takes all steps that are due, and returns their keys.
    private mutating func run(at seconds: Double) async -> [String] {
        var keys: [String] = []
        for var turn in schedule.begin(now: .seconds(seconds)).turns {
            await turn.take()
            keys.append(turn.id.key + (schedule.end(turn, now: .seconds(seconds)) == nil ? "" : "!"))
        }
        return keys
    }

    @Test mutating func anEventDuringAStepIsNotLost() async throws {
        _ = schedule.follow([JobOrder("k", of: "a", Chore { .on(.log, after: .seconds(1)) })], now: .zero)
        var turn = schedule.begin(now: .zero).turns[0]
        _ = schedule.hear(.log)
        await turn.take()
        _ = schedule.end(turn, now: .zero)
        let steps = [await run(at: 0.5), await run(at: 1), await run(at: 3)]
        let wakes = [schedule.hear(.epochs), schedule.hear(.catalog), schedule.hear(.log)]
        #expect(steps == [[], ["a"], []] && wakes == [false, true, false])
    }

    @Test mutating func aLastingErrorIsReportedOnceAndTriedEverMoreRarely() async {
        _ = schedule.follow([JobOrder("k", of: "a", Chore { throw CoordinationError(.logBusy, "no") })], now: .zero)
        var steps: [String] = []
        for second in 0..<3_600 { steps += await run(at: Double(second)) }
        #expect((360..<390).contains(steps.count) && steps.indices.filter { steps[$0] == "a!" } == [10])
        #expect(
            schedule.lines(now: .seconds(3_600)).map(\.state) == ["held up"] && schedule.problem(of: "k", "a") == "no")
    }

    @Test mutating func jobsThatTakeTurnsDoNotStarveEachOther() async {
        _ = schedule.follow(["a", "b"].map { JobOrder("k", of: $0, takesTurns: true, Chore { .now }) }, now: .zero)
        let steps = [await run(at: 1), await run(at: 2), await run(at: 3)]
        #expect(steps == [["a"], ["b"], ["a"]])
    }

    @Test mutating func aJobThatIsOrderedAgainWaitsForItsCancelledStep() async {
        let order = JobOrder("k", of: "a", Chore { .after(.seconds(100)) })
        _ = schedule.follow([order], now: .zero)
        var turn = schedule.begin(now: .zero).turns[0]
        let cancelled = schedule.follow([], now: .zero) + schedule.follow([order], now: .zero)
        let early = await run(at: 1)
        await turn.take()
        _ = schedule.end(turn, now: .seconds(1))
        let late = await run(at: 1)
        #expect(cancelled == [turn.id] && early == [] && late == ["a"])
    }
}
