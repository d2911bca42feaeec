import Actors
import Testing

struct WorkflowTests {
    @Test func locksLoseNoUpdateThroughCrashes() { LockWorld.expectAllSeedsHold(kindsOfSteps: 6) }

    @Test func splitsAreReadOnceThroughMoves() { SplitWorld.expectAllSeedsHold(kindsOfSteps: 11) }

    @Test(arguments: LockWorld.Mutant.allCases) func aMistakeWithLocksIsCaught(_ mutant: LockWorld.Mutant) throws {
        try LockWorld.expectCatch(of: mutant)
    }

    @Test(arguments: SplitWorld.Mutant.allCases) func aMistakeWithSplitsIsCaught(_ mutant: SplitWorld.Mutant) throws {
        try SplitWorld.expectCatch(of: mutant)
    }

    @Test func anUpgradeMayTakeTasksFromASourceAndNoOlderNodeUndoesThat() {
        func decide(tasks: Int, stored: Int) -> SplitMove.Decision {
            let plan = SplitMove.Plan(
                group: SourceGroup(id: "t", members: [], taskCount: stored), version: 5, token: "")
            return SplitMove.decide(
                task: 0, of: SourceGroup(id: "t", members: [], taskCount: tasks), at: 5, stored: plan)
        }
        #expect(decide(tasks: 1, stored: 2) == .read(after: [.revoke, .fence(1..<2), .join, .writePlan]))
        #expect(decide(tasks: 2, stored: 1) == .giveUp)
    }
}
