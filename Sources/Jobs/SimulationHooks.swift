/// Lets the tests that simulate jobs speed up a node's clock and crash the node at chosen points. Only those tests set
/// the hooks.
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
