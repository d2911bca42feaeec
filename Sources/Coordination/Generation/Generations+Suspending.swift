internal import Actors
internal import Cluster
internal import Dataflow
internal import Log
internal import Logging

// One view that cannot run, for example because it crashes its node again and again, must not stop the whole pipeline.
// This file suspends such a view, which means that the view is no longer computed. The decision is recorded in the
// control log (the ordered record of cluster-wide decisions), so it holds on all nodes and after a restart.

extension Generations {
    /// Appends the record to the control log. Retries until the append succeeds, the record is no longer needed, or the
    /// task is cancelled.
    func suspend(_ record: ControlRecord.Suspend) async throws(CoordinationError) {
        var record = record
        record.author = membership.own?.incarnation
        var backoff = Backoff(first: .milliseconds(20), most: .seconds(2))
        while true {
            do throws(CoordinationError) {
                _ = try await control.decide(.suspend(record))
                return
            } catch {
                // The views are gone, or suspended already.
                if error.code == .conflict { return }
                context.logger.debug("a view could not be suspended yet", metadata: ["error": "\(error)"])
            }
            do {
                try await Task.sleep(for: backoff.next())
            } catch {
                throw CoordinationError(.stopped, "the node is stopping")
            }
        }
    }

    /// Suspends each view that has crashed a node twice at the same records, because it would crash this node too.
    func suspendTrapping() async throws(CoordinationError) {
        for (name, crashes) in state.crashes.sorted(by: { $0.key < $1.key }) where crashes.count > 1 {
            guard let sequence = state.catalog[name]?.sequence else { continue }
            let reason =
                "it has ended a node twice, at \(crashes[1].place). "
                + (crashes[1].kill.map { "The node was killed after \($0)" } ?? state.blame(forCrashIn: [name])
                    ?? "That is a fault in Dataprism; please report it")
            try await suspend(ControlRecord.Suspend(views: [name: sequence], epoch: nil, reason: reason))
        }
    }
}
