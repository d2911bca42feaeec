internal import SQL
internal import Coordination
package import Dataflow
internal import Synchronization

// Runs the background jobs that the node's features declare, such as deploying changed SQL (a release) or evaluating
// alerts. A job must run only once in a cluster, so only the *driver*, the node that commits the pipeline's steps, runs
// any.
//
// The rest of the file helps jobs to tell a stopping node from a cancelling client, and to store their errors.

/// Tells long-running work whether it was cancelled by its client or because the node is stopping. A node that stops
/// ends its jobs first, and then cancels its clients' statements.
package final class NodeStop: Sendable {
    private let flag = Atomic<Bool>(false)

    package var hasBegun: Bool { flag.load(ordering: .acquiring) }

    fileprivate func begin() { flag.store(true, ordering: .releasing) }
}

extension Sessions {
    /// Runs the jobs of the node's features whenever this node is the driver. Returns when its task is cancelled.
    package func runJobs() async {
        await runtime.jobs.run {
            guard await runtime.drives else { return [] }
            let catalog: Catalog = await runtime.catalog().0
            return features.list.flatMap { $0.jobs(in: catalog, self) }
        }
        stop.begin()
    }
}

extension EventWatch {
    /// Waits like ``next(within:)``, but throws if the client cancels.
    package func wait(within limit: Duration = EventWatch.silenceMax) async throws(SessionError) {
        guard await next(within: limit) else { throw .cancelled }
    }
}

extension SessionError: JobError {
    /// Whether trying again would not help.
    package var isFinal: Bool {
        guard case .node(let code) = origin else { return code != .queryCanceled }
        return CoordinationError(code, message).isFinal
    }

    /// The parts of the error that a release's record stores in addition to the message.
    package var failure: Release.Failure {
        guard case .node(let own) = origin else { return Release.Failure(state: code.text, code: nil, hint: hint) }
        return Release.Failure(state: code.text, code: own.rawValue, hint: hint)
    }

    package init(_ failure: Release.Failure, _ message: String) {
        let origin: Origin = failure.code.flatMap(CoordinationError.Code.init).map(Origin.node) ?? .statement
        self.init(origin, SQLState(failure.state), message, hint: failure.hint)
    }

    package init(any error: any Error) {
        self =
            error as? SessionError ?? (error as? CoordinationError).map { SessionError($0) }
            ?? (error is CancellationError ? .cancelled : SessionError(.execution, .internalError, "\(error)"))
    }
}
