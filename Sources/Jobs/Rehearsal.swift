/// What the simulation of jobs changes in a node that it runs. Nothing else sets it.
package struct Rehearsal: Sendable {
    /// One mistake each, which the simulation must catch.
    package enum Mutant: Sendable, CaseIterable {
        case releaseNeverEnds, otherVersionStaysOutdated, erasureKeepsOtherVersions, erasureKeepsRecords
    }

    @TaskLocal package static var current: Rehearsal?

    /// So much faster the runner's clock goes.
    let pace: Int
    let mutant: Mutant?
    /// It is called before and after each record of the control log. Once it says yes, the node is as good as dead.
    package let crashes: @Sendable () -> Bool

    package init(pace: Int, mutant: Mutant?, crashes: @escaping @Sendable () -> Bool) {
        self.pace = pace
        self.mutant = mutant
        self.crashes = crashes
    }

    package static func plants(_ mutant: Mutant) -> Bool { current?.mutant == mutant }
}
