package import Dataflow
internal import Logging

extension Measures {
    /// The work for one version of a recorded function, since the driver has taken it up.
    package struct Calls: Sendable, Hashable, Codable {
        package struct Wait: Sendable, Hashable, Codable {
            /// Of distinct arguments. If they are very many, of rows.
            package var count: Int
            /// Since when the oldest has waited, and since when none has waited for long. Microseconds since 1970.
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
        /// It will store no answer to an argument that was gone by this time.
        package var clearedUpTo: Int64 = 0
        /// For the views and sinks that have rows which wait.
        package var waits: [RelationID: Wait] = [:]

        package init(of function: RelationID) { self.function = function }
    }

    /// The waits of each relation, and of those that it reads.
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
    /// nil ends the reports of this caller.
    package func report(_ calls: Measures.Calls?, by caller: ObjectIdentifier) {
        // The reason may have an argument, which no erasure could take out of the output.
        if let calls, calls.isDown, reports.calls[caller]?.isDown != true {
            context.logger.warning(
                "a recorded function gets no answers, and its rows wait; dataprism.calls says why",
                metadata: ["function": "\(control.state.catalog.name(of: calls.function))"])
        }
        reports.calls[caller] = calls
    }

    /// A copy that only tests a backup must not reach other systems.
    package var isDrill: Bool { sinks.holds.isDrill }
}
