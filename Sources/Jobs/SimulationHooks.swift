/// What the simulation of jobs changes in a node that it runs. Nothing else sets it.
package struct SimulationHooks: Sendable {
    @TaskLocal package static var current: SimulationHooks?

    /// The factor by which the runner's clock goes faster.
    let pace: Int
    /// It is called before and after each record of the control log. Once it says yes, the node is as good as dead.
    package let crashes: @Sendable () -> Bool

    package init(pace: Int, crashes: @escaping @Sendable () -> Bool) {
        self.pace = pace
        self.crashes = crashes
    }
}
