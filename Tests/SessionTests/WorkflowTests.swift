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
}
