import Testing

/// Releases, amendments and erasures run together, from seeds.
struct WorkflowTests {
    private static let seeds: Range<UInt64> = 0..<60

    @Test func allWorkflowsKeepTheModelThroughCrashes() throws {
        var seen: Set<String> = []
        for seed in Self.seeds {
            var world = WorkflowWorld(seed: seed, mutant: nil)
            #expect(throws: Never.self, "seed \(seed)") { try world.run() }
            seen.formUnion(world.seen)
        }
        // Each step of both workflows was taken.
        #expect(seen.count == 10, "\(seen.sorted())")
    }

    @Test(arguments: WorkflowWorld.Mutant.allCases) func aMistakeIsCaught(_ mutant: WorkflowWorld.Mutant) throws {
        for seed in Self.seeds {
            var world = WorkflowWorld(seed: seed, mutant: mutant)
            do { try world.run() } catch is WorkflowWorld.Fault { return }
        }
        Issue.record("no seed catches \(mutant)")
    }
}
