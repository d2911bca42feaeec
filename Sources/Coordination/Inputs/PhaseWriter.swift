internal import Actors
internal import Cluster
internal import Dataflow
internal import Log
internal import Logging
internal import Reading

/// Writes the phases of this node's source tasks (such as loading, live or stopped) to the control log, so that every
/// node can tell queries which tables are incomplete.
///
/// ``run()`` writes a phase whenever it differs from what the log says, and remembers only what it could not write. So
/// after a crash, or after a late record of a replaced node, the node that now runs a task corrects the log. See
/// docs/decisions/0132-phases-of-sources.md.
@NodeActor struct PhaseWriter {
    let context: NodeContext
    let control: ControlLog
    let membership: NodeMembership
    let appends: Appends
    let tasks: SourceTasks

    /// The longest wait until other nodes have read a phase. A node that has not read the control log for this long has
    /// lost its lease, and answers no queries.
    private static let spreadTimeMax: Duration = .seconds(5)
    /// The most tables in one record, which keeps the record far below Kafka's size limit.
    private static let stepsMax: Int = 200

    /// Runs until the task is cancelled.
    func run() async {
        while !Task.isCancelled {
            var pause: Duration = .seconds(10)
            var unwritten: [String: SourcePhase] = [:]
            for task in await tasks.ownPhases() {
                if task.phases.isFailing { pause = min(pause, .seconds(1)) }
                do throws(CoordinationError) {
                    if control.state.takesPhases { try await write(task) }
                    // While nodes of the previous software version are members, phases are not written, and only this
                    // node knows them.
                    unwritten.merge(unwrittenPhases(of: task)) { first, _ in first }
                    tasks.completeness.unwritten.merge(unwritten) { $1 }
                    task.connector?.confirmPhases(task.phases.declaration)
                } catch {
                    context.logger.debug("the phase of a source was not written", metadata: ["error": "\(error)"])
                    unwritten.merge(unwrittenPhases(of: task)) { first, _ in first }
                    pause = .milliseconds(100)
                }
            }
            tasks.completeness.unwritten = unwritten
            await tasks.phasesChanged.wait(atMost: pause)
        }
    }

    private func unwrittenPhases(of task: SourceTasks.LocalPhases) -> [String: SourcePhase] {
        task.phases.byTopic.filter { topic, phase in
            !phase.isComplete && control.state.topics[topic]?.phase(ofTask: task.index) != phase
        }
    }

    private func write(_ task: SourceTasks.LocalPhases) async throws(CoordinationError) {
        var steps: [ControlRecord.Phases.Step] = []
        for member in task.group.members {
            guard let phase: SourcePhase = task.phases.byTopic[member.schema.topic],
                let topic: ControlState.Topic = control.state.topics[member.schema.topic],
                topic.createdVersion == member.createdVersion, isChange(phase, of: task, in: topic)
            else { continue }
            let ends: [Int64]? = phase.isComplete ? try await ends(of: topic, forTask: task.index) : nil
            steps.append(ControlRecord.Phases.Step(topic, phase: phase, ends: ends))
        }
        var offset: Int64?
        for start in stride(from: 0, to: steps.count, by: Self.stepsMax) {
            let record = ControlRecord.Phases(
                task: task.index, of: task.group.taskCount, steps: Array(steps[start...].prefix(Self.stepsMax)),
                author: membership.own?.incarnation)
            offset = try await control.decide(.phases(record))
        }
        // The task waits for this before it appends the later changes of its other tables.
        if let offset, task.phases.declaration > 0, steps.contains(where: { !$0.phase.isComplete }) {
            await waitUntilMembersHave(offset)
        }
    }

    private func isChange(_ phase: SourcePhase, of task: SourceTasks.LocalPhases, in topic: ControlState.Topic) -> Bool
    {
        let written: SourcePhase = topic.phase(ofTask: task.index)
        if task.index == 0, phase.isComplete, topic.awaitsFirstLoad {
            return (1..<task.group.taskCount).allSatisfy { topic.phase(ofTask: $0).isComplete }
        }
        if topic.source?.tasks.count ?? 0 > task.group.taskCount { return true }
        // After each start of its node, a finished source runs once more until it finds that nothing is left.
        if written == .finished, phase == .live { return task.phases.hasAppended }
        return phase != written
    }

    /// Returns the end offsets of the topic's partitions. At the end of a first load, it first appends a "loaded"
    /// marker record, for which joins that look rows up in the table wait.
    private func ends(of topic: ControlState.Topic, forTask index: Int) async throws(CoordinationError) -> [Int64] {
        if index == 0, topic.awaitsFirstLoad, topic.tables.contains(where: \.schema.waitsForLoad) {
            let end: Frontier = try await appends.append(.loaded, to: topic.partitions)
            guard topic.partitions.allSatisfy({ end[$0] > 0 }) else {
                throw CoordinationError(.notReady, "the node is starting")
            }
            return topic.partitions.map { end[$0] }
        }
        let ends: [TopicPartition: Int64] = try await context.once { [log = context.log] () async throws(LogError) in
            try await log.confirmedEnds(of: topic.plan.name, partitionCount: topic.partitionCount)
        }
        return topic.partitions.map { ends[$0] ?? 0 }
    }

    private func waitUntilMembersHave(_ offset: Int64) async {
        let end: ContinuousClock.Instant = .now + Self.spreadTimeMax
        while .now < end, !Task.isCancelled, context.cluster != nil,
            control.state.cluster.registrations.contains(where: { registration in
                registration.node != membership.own
                    && membership.gossip?[registration.node.name]?.vitals.controlVersion ?? -1 < offset
            })
        {
            await AsyncSignal().wait(atMost: .milliseconds(20))
        }
    }
}
