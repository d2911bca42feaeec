package import Dataflow
internal import Logging

// Measures the calls of recorded functions: calls of a model or a service whose answers are kept in the log. Rows wait
// for these answers, so the waits count towards how far a view is behind.

extension Measures {
    /// The calls that the driver has made for one version of a recorded function, and the rows that wait for answers.
    package struct Calls: Sendable, Hashable, Codable {
        package struct Wait: Sendable, Hashable, Codable {
            /// How many distinct arguments wait. If they are very many, this counts rows.
            package var count: Int
            /// Since when the oldest argument has waited, and since when no argument has waited for long. Both times
            /// are in microseconds since 1970.
            package var since: Int64
            package var keepsUpSince: Int64

            package init(count: Int, since: Int64, keepsUpSince: Int64) {
                self.count = count
                self.since = since
                self.keepsUpSince = keepsUpSince
            }
        }

        /// A view keeps up if no row waits for longer, in microseconds.
        package static let shortWait: Int64 = 5_000_000

        package var function: RelationID
        package var made: Int64 = 0
        package var failed: Int64 = 0
        package var underWay: Int = 0
        package var lastError: String?
        /// Whether the last error holds up all calls.
        package var isDown: Bool = false
        /// The job that makes the calls will store no answer for an argument that no row needed any more by this time.
        package var clearedUpTo: Int64 = 0
        /// The waits of the views and sinks that have waiting rows.
        package var waits: [RelationID: Wait] = [:]

        package init(of function: RelationID) { self.function = function }
    }

    /// Returns, for each relation, its own waits and the waits of the relations that it reads.
    package func waits(_ catalog: CatalogState) -> [RelationID: [(calls: Calls, wait: Calls.Wait)]] {
        var found: [RelationID: [(calls: Calls, wait: Calls.Wait)]] = [:]
        for own in calls ?? [] {
            for (caller, wait) in own.waits {
                for id in catalog.dependents(of: [caller]) { found[id, default: []].append((own, wait)) }
            }
        }
        return found
    }
}

extension NodeRuntime {
    /// Stores a caller's report about a recorded function. Passing nil removes the report.
    package func report(_ calls: Measures.Calls?, by caller: ObjectIdentifier) {
        // The error is not logged, because it may contain an argument, which no erasure could remove from the output.
        if let calls, calls.isDown, reports.calls[caller]?.isDown != true {
            context.logger.warning(
                "a recorded function gets no answers, and its rows wait; dataprism.calls says why",
                metadata: ["function": "\(control.state.catalog.name(of: calls.function))"])
        }
        reports.calls[caller] = calls
    }

    /// Whether this log is a test restore, which must not reach other systems.
    package var isDrill: Bool { sinks.holds.isDrill }
}
