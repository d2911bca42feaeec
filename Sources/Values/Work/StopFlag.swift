/// A worker thread runs many operators, the steps of views and queries, and one of them may compute for a long time.
/// Such an operator checks its `StopFlag` between parts of its work. The check lets the thread's other work run, and
/// tells the operator whether its result is no longer needed.
///
/// Each operator has its own flag, which is linked to one *common* flag of the worker. Setting the common flag stops
/// all operators. The common flag also carries the callbacks through which an operator reaches the worker.
package final class StopFlag {
    /// The flag for all operators of the worker.
    private let common: StopFlag?
    private var isOwn = false
    /// Called between the parts of long work, so that the worker's other work can run. Only the common flag has it.
    package var pause: (() -> Void)?
    /// Ends the views or the query of the running operator, for the given reason. Only the common flag has it.
    package var refuse: ((String) -> Void)?

    /// Called when a loop of the running operator has used up its budget for the epoch (the current step of the
    /// pipeline). Only the common flag has it.
    package var overrun: (() -> Void)?

    package init(common: StopFlag? = nil) { self.common = common }

    package var isSet: Bool {
        get { isOwn || common?.isOwn == true }
        set { isOwn = newValue }
    }

    /// Asks the worker to end the work for this reason. Returns whether the work has ended.
    package func end(because reason: String) -> Bool {
        (common ?? self).refuse?(reason)
        return isSet
    }

    package func noteOverrun() { (common ?? self).overrun?() }

    /// Gives others their turn; returns whether the work must end.
    package func endsWork() -> Bool {
        (common ?? self).pause?()
        return isSet
    }
}
