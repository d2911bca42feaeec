/// The error that a node's runtime throws when it refuses or fails a request, such as a change of the catalog, an
/// append or a query. The ``Code`` lets callers decide whether to retry and what to tell the client. The error is
/// `Codable`, so that it can travel from one node to another.
package struct CoordinationError: Error, Hashable, Sendable, Codable, CustomStringConvertible {
    package enum Code: String, Sendable, Codable, CaseIterable {
        /// The catalog version is not the one that the change expects.
        case conflict
        /// The change is not possible: a name exists already or is missing, something depends on it, or an option is
        /// wrong.
        case refused
        case relationUnknown
        case topicUnknown
        /// Clients cannot push records into the topic, because a connector writes it or it is virtual.
        case notWritable
        /// The node is replaying, or the relation is being built. `progress` shows how far it has got.
        case notReady
        /// No committed epoch covered the wanted frontier in time.
        case timeout
        case tooLarge
        case idempotencyConflict
        /// The log refused or failed.
        case log
        case logBusy, diskFull
        /// The append may or may not have happened.
        case indefinite
        /// Another coordinator has taken over, or this one is stopping.
        case stopped
        /// The work belongs to a generation (an assignment of work to nodes) that is over or has lost a node. Another
        /// generation takes over.
        case superseded
        /// A needed source can no longer be read.
        case sourceFailed
    }

    package var code: Code
    /// What was attempted and, where a limit was exceeded, the value and the limit.
    package var message: String
    /// How far the replay or build has got. It is set for ``Code/notReady``.
    package var progress: Progress?

    package init(_ code: Code, _ message: String, progress: Progress? = nil) {
        self.code = code
        self.message = message
        self.progress = progress
    }

    package var description: String { "\(message) [\(code.rawValue)]" }
}

/// How many of a replay's records are done.
package struct Progress: Hashable, Sendable, Codable {
    package var done: Int64
    package var total: Int64

    package init(done: Int64, total: Int64) {
        self.done = done
        self.total = total
    }
}
