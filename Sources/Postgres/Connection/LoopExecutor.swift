package import NIOCore

/// A task executor that keeps a task on a NIO event loop, including its calls to actors that have no executor of their
/// own. This saves the switches between threads, which matter for small statements.
package final class LoopExecutor: TaskExecutor {
    private let loop: any EventLoop

    package init(_ loop: any EventLoop) { self.loop = loop }

    package func enqueue(_ job: consuming ExecutorJob) {
        let job = UnownedJob(job)
        loop.execute { job.runSynchronously(on: self.asUnownedTaskExecutor()) }
    }
}
