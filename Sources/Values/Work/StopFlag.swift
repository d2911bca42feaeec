/// Tells an operator, or all operators of a worker, that their work is no longer needed.
package final class StopFlag {
    /// The flag for all operators of the worker.
    private let common: StopFlag?
    private var isOwn = false
    /// Only on the common flag: called between the parts of long work, so that others get their turn.
    package var pause: (() -> Void)?
    /// Only on the common flag: ends the views or the query of the operator at work, for this reason.
    package var refuse: ((String) -> Void)?

    /// Only on the common flag: a loop of the operator at work has used up its budget for the epoch.
    package var overrun: (() -> Void)?

    package init(common: StopFlag? = nil) { self.common = common }

    package var isSet: Bool {
        get { isOwn || common?.isOwn == true }
        set { isOwn = newValue }
    }

    /// Returns whether the work has ended.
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
