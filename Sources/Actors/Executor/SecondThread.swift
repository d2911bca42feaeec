internal import Glibc

/// Lets a worker use another core for a moment. The shared pool is too small for work that does not yield.
package enum SecondThread {
    /// Runs `other` on a new thread and `own` on this one, and waits for both. They must not change the same things.
    package static func run<Failure>(
        _ other: () throws(Failure) -> Void, beside own: () throws(Failure) -> Void
    ) throws(Failure) {
        var otherFailure: Failure?
        var ownFailure: Failure?
        both {
            do throws(Failure) { try other() } catch { otherFailure = error }
        } _: {
            do throws(Failure) { try own() } catch { ownFailure = error }
        }
        if let failure = ownFailure ?? otherFailure { throw failure }
    }

    private static func both(_ other: () -> Void, _ own: () -> Void) {
        withoutActuallyEscaping(other) { other in
            var job = Job(run: other)
            withUnsafeMutablePointer(to: &job) { job in
                var thread = pthread_t()
                let isStarted = pthread_create(&thread, nil, { runJob($0) }, job) == 0
                own()
                if isStarted { pthread_join(thread, nil) } else { job.pointee.run() }
            }
        }
    }
}

private struct Job {
    let run: () -> Void
}

private func runJob(_ job: UnsafeMutableRawPointer?) -> UnsafeMutableRawPointer? {
    job?.assumingMemoryBound(to: Job.self).pointee.run()
    return nil
}
