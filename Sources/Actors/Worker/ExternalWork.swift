internal import Dataflow

/// What a function that runs in another process tells the worker that has called it.
package enum ExternalWork {
    /// Whether this thread works for a view or a sink, and not for a query.
    package static var isForView: Bool { CrashFile.dataflow != nil }

    /// The thread has waited for the process. That counts as its own work when slow views are looked for.
    package static func waited(nanoseconds: Int64) { CrashFile.dataflow?.outsideTime += nanoseconds }

    /// The function gives no answer, and a replay might get one. So the views that need it are suspended.
    package static func fail(_ reason: String) { CrashFile.dataflow?.suspendViewsAtWork(reason) }
}
