internal import Dataflow

/// A view may call a plug-in's function that runs in another process. The view's own CPU time then does not show how
/// slow it is, and the process may fail to answer. Through these functions, the plug-in code reports such waits and
/// failures to the dataflow (the running graph of operators) that called it. The dataflow is found through the calling
/// thread, so the reports have no effect in a query.
package enum ExternalWork {
    /// Whether this thread works for a view or a sink, and not for a query.
    package static var isForView: Bool { CrashFile.dataflow != nil }

    /// Records that the thread has waited for the other process. The wait counts as work when slow views are looked
    /// for.
    package static func waited(nanoseconds: Int64) { CrashFile.dataflow?.outsideTime += nanoseconds }

    /// Suspends the views that need the function, because it gave no answer now and might give one in a replay.
    package static func fail(_ reason: String) { CrashFile.dataflow?.suspendViewsAtWork(reason) }
}
