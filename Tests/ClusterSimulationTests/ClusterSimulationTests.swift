import ClusterSimulation
import Glibc
import Testing

/// Clusters of 3 to 50 nodes from seeds, on a virtual clock, network and log. A failing seed prints itself, shrunk; replay it
/// with `Simulate --seed N`. That the checks can fail is shown by mutants, each of which must be caught.
@Suite(.serialized) struct ClusterSimulationTests {
    /// `SIMULATION_SEEDS` in the environment asks for another number of seeds. Not everything occurs in fewer than 2,000.
    @Test func seedsHold() {
        let count: UInt64 =
            getenv("SIMULATION_SEEDS").flatMap { UInt64(String(cString: $0)) } ?? UInt64(TestTier.size(6, 400))
        let (coverage, failures) = SimulationRun.all(1_000..<(1_000 + count))
        print(coverage.text)
        if !failures.isEmpty { print("these seeds fail: \(failures.prefix(50))") }
        for seed in failures.prefix(4) { print(Simulation.report(seed: seed)) }
        #expect(failures.isEmpty)
        if count >= 2_000 { #expect(coverage.missing.isEmpty, "never occurred: \(coverage.missing)") }
    }

    /// In 1052, a view is given up while a change drops it and moves its sink. In 1061, a sink is handed over, and its target
    /// denies the last batch.
    @Test(arguments: [1_052, 1_061] as [UInt64])
    func handoverHolds(seed: UInt64) {
        #expect(Simulation.run(seed: seed).violation == nil)
    }

    @Test(arguments: [Mutant.snapshotForgetsMoves, .noticeForgetsMoves, .noticeForgetsSplit, .handOverToTarget])
    func mutantOfMovesIsCaught(_ mutant: Mutant) throws {
        #expect(try #require(Simulation.firstCatch(of: mutant, seeds: 0..<40)).violation.invariant == "M1")
    }

    /// Every thirteenth seed has one sick node.
    @Test func aSickNodeStopsAllUnlessItReports() {
        #expect(Simulation.run(seed: 11).violation == nil)
        #expect(Simulation.run(seed: 11, mutant: .keepSicknessSecret).violation?.invariant == "P1")
    }

    /// An operator hands the lead to the coordinator itself, whose disk hangs later.
    @Test(.enabled(if: TestTier.isSecond, "it needs TEST_TIER=2"))
    func aSickCoordinatorOverridesAnEarlierHandover() { #expect(Simulation.run(seed: 1_079).violation == nil) }

    /// The target notices each of them.
    @Test(.enabled(if: TestTier.isSecond, "it needs TEST_TIER=2"), arguments: [Mutant.batchTwice, .gapAtExchange])
    func mutantOfSinksIsCaught(_ mutant: Mutant) throws {
        let (seed, violation) = try #require(Simulation.firstCatch(of: mutant, seeds: 1_000..<1_400))
        print("\(mutant.rawValue): seed \(seed), \(violation)")
        #expect(violation.invariant == "O1")
    }

    @Test(.enabled(if: TestTier.isSecond, "it needs TEST_TIER=2"), arguments: Mutant.allCases)
    func mutantIsCaught(_ mutant: Mutant) throws {
        // Few seeds catch this one, and a seed takes seconds in the working build. `make mutants` prints the first.
        let first: UInt64 = mutant == .deleteLaterFiles ? 361 : 0
        let (seed, violation) = try #require(Simulation.firstCatch(of: mutant, seeds: first..<2_000))
        print("\(mutant.rawValue): seed \(seed), \(violation)")
    }

    @Test func aSeedHasOneTrace() {
        for seed in TestTier.seeds(1, 10) {
            #expect(Simulation.run(seed: seed).traceHash == Simulation.run(seed: seed).traceHash)
        }
    }

    @Test(.enabled(if: TestTier.isSecond, "it needs TEST_TIER=2"))
    func aFailingSeedShrinks() throws {
        let (seed, violation) = try #require(Simulation.firstCatch(of: .commitWithoutReports, seeds: 0..<100))
        let plan = Plan(seed: seed)
        let small = Simulation.shrink(plan, violation: violation, mutant: .commitWithoutReports)
        #expect(small.faults.count <= plan.faults.count)
        #expect(Simulation.run(small, mutant: .commitWithoutReports).violation?.invariant == violation.invariant)
        let lines = Simulation.report(seed: seed, mutant: .commitWithoutReports).split(separator: "\n")
        #expect(lines.count <= 40)
    }
}
