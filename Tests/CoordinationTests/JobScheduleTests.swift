import Coordination
import Testing

struct JobScheduleTests {
    private var schedule = JobSchedule()

    /// Takes all steps that are due, and returns their keys.
    private mutating func run(at seconds: Double) async -> [String] {
        var keys: [String] = []
        for var step in schedule.begin(now: .seconds(seconds)).steps {
            await step.take()
            keys.append(step.id.key + (schedule.end(step, now: .seconds(seconds)) == nil ? "" : "!"))
        }
        return keys
    }

    @Test mutating func anEventDuringAStepIsNotLost() async throws {
        _ = schedule.follow([JobOrder("k", of: "a", StatelessJob { .on(.log, after: .seconds(1)) })], now: .zero)
        var step = schedule.begin(now: .zero).steps[0]
        _ = schedule.hear(.log)
        await step.take()
        _ = schedule.end(step, now: .zero)
        let steps = [await run(at: 0.5), await run(at: 1), await run(at: 3)]
        let wakes = [schedule.hear(.epochs), schedule.hear(.catalog), schedule.hear(.log)]
        #expect(steps == [[], ["a"], []] && wakes == [false, true, false])
    }

    @Test mutating func aLastingErrorIsReportedOnceAndTriedEverMoreRarely() async {
        _ = schedule.follow(
            [JobOrder("k", of: "a", StatelessJob { throw CoordinationError(.logBusy, "no") })], now: .zero)
        var steps: [String] = []
        for second in 0..<3_600 { steps += await run(at: Double(second)) }
        #expect((360..<390).contains(steps.count) && steps.indices.filter { steps[$0] == "a!" } == [10])
        #expect(
            schedule.lines(now: .seconds(3_600)).map(\.state) == ["held up"] && schedule.problem(of: "k", "a") == "no")
    }

    @Test mutating func jobsThatTakeTurnsDoNotStarveEachOther() async {
        _ = schedule.follow(
            ["a", "b"].map { JobOrder("k", of: $0, isExclusive: true, StatelessJob { .now }) }, now: .zero)
        let steps = [await run(at: 1), await run(at: 2), await run(at: 3)]
        #expect(steps == [["a"], ["b"], ["a"]])
    }

    @Test mutating func aJobThatIsOrderedAgainWaitsForItsCancelledStep() async {
        let order = JobOrder("k", of: "a", StatelessJob { .after(.seconds(100)) })
        _ = schedule.follow([order], now: .zero)
        var step = schedule.begin(now: .zero).steps[0]
        let cancelled = schedule.follow([], now: .zero) + schedule.follow([order], now: .zero)
        let early = await run(at: 1)
        await step.take()
        _ = schedule.end(step, now: .seconds(1))
        let late = await run(at: 1)
        #expect(cancelled == [step.id] && early == [] && late == ["a"])
    }
}
