internal import Dataflow

/// Lets a function that runs in another process report waits and failures to the dataflow that called it. The dataflow
/// is found through the calling thread, so the reports have no effect in a query.
package enum ExternalWork {
    /// Whether this thread works for a view or a sink, and not for a query.
    package static var isForView: Bool { CrashFile.dataflow != nil }

    /// Records that the thread has waited for the other process. The wait counts as work when slow views are looked
    /// for.
    package static func waited(nanoseconds: Int64) { CrashFile.dataflow?.outsideTime += nanoseconds }

    /// Suspends the views that need the function, because it gave no answer now and might give one in a replay.
    package static func fail(_ reason: String) { CrashFile.dataflow?.suspendViewsAtWork(reason) }
}
