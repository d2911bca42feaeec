/// Says how complete a table is that a source fills from an external system (the *other side*). While a source is still
/// loading or has stopped, queries over its table lack rows, and their answers are marked as incomplete. Each of the
/// source's parallel readers (*tasks*) reports a phase, and the log stores it, so the cases are a stored format.
///
/// ```
/// loading ──► live ──► finished
///             │  ▲
///             ▼  │
///      copying, stopped
/// ```
package enum SourcePhase: String, Hashable, Sendable, Codable {
    /// The table still lacks some of the rows that the other side had when the task began.
    case loading
    /// The table has caught up with the other side, and follows its changes.
    case live
    /// The task has read all that there is, and has ended.
    case finished
    /// The table has missed changes, and keeps its former rows until a new copy is complete.
    case copying
    /// The table gets no changes, because its source is paused, waits for an administrator's permission, or fails.
    case stopped

    /// Whether the table is complete, so that answers over it need not be marked as incomplete.
    package var isComplete: Bool { self == .live || self == .finished }
}

/// What one task knows about the phases of its tables at one moment.
package struct TaskPhases: Sendable {
    /// The phases by topic. A table is left out while the task cannot tell, so that the log keeps its last phase.
    package var byTopic: [String: SourcePhase] = [:]
    /// How often the task has declared phases itself. Pass this number to ``Connector/confirmPhases(_:)`` once the log
    /// has these phases, because the task waits for that.
    package var declaration: Int = 0
    /// Whether the task has appended any record.
    package var hasAppended: Bool = false
    /// Whether the task fails, so that its tables will count as stopped if nothing else happens.
    package var isFailing: Bool = false

    package init() {}
}
