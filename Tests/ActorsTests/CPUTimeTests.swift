import Actors
import Dataflow
import Testing

struct CPUTimeTests {
    private let second: Int64 = 1_000_000_000

    @Test func workGetsItsShareOfTheTime() {
        let shares = [RoleShare(role: "quarter", cpu: 25), RoleShare(role: "half", cpu: 50)]
        var now: Int64 = 0
        for _ in 0..<1000 { now = shares.charge(second / 100, now: now + second / 100) }
        #expect(now == 40 * second - second / 10)
        #expect([RoleShare(role: "other", cpu: 25)].charge(second / 100, now: now) == now)
    }

    @Test func workThatCannotRestLeavesABoundedDebt() {
        let shares = [RoleShare(role: "views", cpu: 1)]
        _ = shares.charge(60 * second, restMax: second, now: 0)
        #expect(shares.charge(0, now: 0) == second)
    }
}
