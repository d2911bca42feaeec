package import Actors
package import Cluster
internal import Dataflow
package import Log

/// While a source is still loading the existing rows of another system, the views over it are incomplete, and clients
/// should be told so. A source's tasks therefore report their phase, such as loading, live or finished, to the control
/// log, which all nodes read. Every node thus marks the same answers as stale.
///
/// This value is the reported state of one source's topic. The file also has the record of such a report, the code that
/// applies it, and the phase that a reader sees. See docs/decisions/0132-phases-of-sources.md.
package struct SourceState: Hashable, Sendable, Codable {
    /// The phase of each of the source's tasks.
    package var tasks: [SourcePhase]
    /// Where the partitions ended when the first load was complete. nil until then.
    package var loadedAt: [Int64]?
    /// Where the partitions ended when a task last became live or finished. Epochs below these offsets are incomplete.
    package var completeAt: [Int64]?
}

extension ControlRecord {
    /// One task of a source says that the phases of some of its tables have changed.
    package struct Phases: Hashable, Sendable, Codable {
        package struct Step: Hashable, Sendable, Codable {
            package var topic: String
            /// Tells the topic from a later one of the same name.
            package var createdVersion: Int64
            package var phase: SourcePhase
            /// Where the partitions end, if the phase is a complete one.
            package var ends: [Int64]?

            package init(_ topic: ControlState.Topic, phase: SourcePhase, ends: [Int64]?) {
                self.topic = topic.plan.name
                createdVersion = topic.createdVersion
                self.phase = phase
                self.ends = ends
            }
        }

        /// See ``Change/author``.
        package var author: Incarnation?
        package var task: Int
        package var taskCount: Int
        package var steps: [Step]

        package init(task: Int, of taskCount: Int, steps: [Step], author: Incarnation?) {
            self.author = author
            self.task = task
            self.taskCount = taskCount
            self.steps = steps
        }
    }
}

extension ControlState {
    /// Whether all members can read ``ControlRecord/Phases``.
    package var takesPhases: Bool { member(below: WireVersions.safeDefaults) == nil }

    mutating func take(_ record: ControlRecord.Phases) -> Verdict {
        if let refusal: Verdict = refusal(author: record.author) { return refusal }
        guard takesPhases else { return .rejected("a node runs a build that does not know the phases of sources") }
        guard (0..<max(record.taskCount, 0)).contains(record.task) else { return .rejected("it names no task") }
        for step in record.steps {
            guard var topic: Topic = topics[step.topic], topic.createdVersion == step.createdVersion else { continue }
            var source = topic.source ?? SourceState(tasks: [])
            source.tasks = (0..<record.taskCount).map { $0 == record.task ? step.phase : topic.phase(ofTask: $0) }
            if let ends: [Int64] = step.ends, ends.count == topic.partitionCount {
                // The records of several tasks may overtake each other.
                source.completeAt = record.taskCount == 1 ? ends : zip(ends, source.completeAt ?? ends).map(max)
                // The first task is complete only after all others.
                if record.task == 0, source.loadedAt == nil { source.loadedAt = ends }
            }
            topic.source = source
            topics[step.topic] = topic
        }
        return .accepted
    }
}

extension ControlState.Topic {
    /// Whether the topic's source has yet to complete its first load.
    package var awaitsFirstLoad: Bool { source?.loadedAt == nil && tables.contains { $0.schema.hasLoadPhase == true } }

    package func phase(ofTask index: Int) -> SourcePhase {
        source?.tasks.dropFirst(index).first ?? (awaitsFirstLoad ? .loading : .live)
    }

    /// The phase of its tables, for a reader who sees the records below `frontier`.
    package func phase(at frontier: Frontier) -> SourcePhase {
        guard let source else { return phase(ofTask: 0) }
        if let worst: SourcePhase = [.stopped, .copying, .loading].first(where: source.tasks.contains) { return worst }
        if zip(partitions, source.completeAt ?? []).contains(where: { frontier[$0] < $1 }) { return .loading }
        return source.tasks.contains(.live) ? .live : .finished
    }
}
