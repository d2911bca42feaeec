/// Some tests check that a node's background jobs survive a crash at any point. These hooks let such a test speed up
/// the clock of ``JobRunner``, and simulate a crash around a write to the control log, in which the cluster records
/// changes of its definitions. In production, ``current`` is nil.
package struct SimulationHooks: Sendable {
    @TaskLocal package static var current: SimulationHooks?

    /// The factor by which the runner's clock goes faster.
    let pace: Int
    /// Called before and after each record of the control log. Once it returns true, the node counts as crashed.
    package let crashes: @Sendable () -> Bool

    package init(pace: Int, crashes: @escaping @Sendable () -> Bool) {
        self.pace = pace
        self.crashes = crashes
    }
}
