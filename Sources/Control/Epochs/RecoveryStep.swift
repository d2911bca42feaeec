internal import Cluster

/// After a node fails or restarts, administrators want to know where the time went until the pipeline was up to date
/// again. This is one step of such a recovery, with its duration. A recovery lasts until the new assignment of work
/// (the generation) has processed everything that the log held when the generation began.
///
/// ``RecoveryTimeline`` measures the steps as they run, and the extension of ``ControlHistory`` finds the duration of
/// the decision in the timestamps of the control log.
package struct RecoveryStep: Sendable, Hashable, Codable {
    package enum Kind: String, Sendable, Hashable, Codable {
        /// The time from a node's last message to the record that removes the node.
        case detect
        /// The time from the record that changed the nodes to the record that assigns their work.
        case decide
        /// All nodes take part, and the snapshot is chosen.
        case gather
        /// New workers read their state from the snapshot.
        case restore
        /// The workers read the records up to the last recorded epoch.
        case replay
        /// The workers read the records up to the log's end.
        case catchUp
    }

    package var step: Kind
    /// How long the step took or, if it is under way, how long it has taken so far.
    package var microseconds: Int64

    package init(step: Kind, microseconds: Int64) {
        self.step = step
        self.microseconds = microseconds
    }
}

/// When each step of a generation's start began, and when the last one was over.
struct RecoveryTimeline: Sendable {
    private var begun: [(step: RecoveryStep.Kind, at: Instant)] = []
    private var end: Instant?

    /// Notes the step that the start is in now. `step` is nil once all steps are over.
    mutating func note(_ step: RecoveryStep.Kind?, now: Instant) {
        guard end == nil else { return }
        guard let step else { return end = now }
        if begun.last?.step != step { begun.append((step, now)) }
    }

    func steps(now: Instant) -> [RecoveryStep] {
        let ends: [Instant] = begun.dropFirst().map(\.at) + [end ?? now]
        return zip(begun, ends).map { RecoveryStep(step: $0.step, microseconds: $1 - $0.at) }
    }
}

extension ControlHistory {
    /// The kinds of records that make a new generation necessary.
    private static let causes: Set<String> = ["admit", "leave", "remove", "drain", "undrain", "rebalance"]

    /// How long it took to decide the newest assignment. nil if the history does not say.
    package static func decision(_ entries: [Entry]) -> RecoveryStep? {
        lastChange(entries).map { RecoveryStep(step: .decide, microseconds: $0.assign.time - $0.cause.time) }
    }

    /// The newest assignment, and the record that made it necessary.
    package static func lastChange(_ entries: [Entry]) -> (cause: Entry, assign: Entry)? {
        let accepted = entries.filter { $0.refusal == nil }
        guard let assigned = accepted.lastIndex(where: { $0.kind == "assign" }) else { return nil }
        let before = accepted[..<assigned]
        let since = before.lastIndex { $0.kind == "assign" } ?? before.startIndex
        let found = before[since...].filter { causes.contains($0.kind) }
        // A node that leaves has usually handed its work over before.
        let failure: Entry? = found.first { $0.kind == "remove" }
        guard let cause = failure ?? found.first(where: { $0.kind != "leave" }) ?? found.last else { return nil }
        return (cause, accepted[assigned])
    }
}
