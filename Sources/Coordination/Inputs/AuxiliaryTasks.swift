internal import Actors
internal import Dataflow
internal import Log
internal import Logging
internal import Reading

/// Runs two kinds of background job for sources that copy tables from a database (``AuxiliaryTaskSource``).
///
/// If the source's reading task runs on another node, this node helps with the copy. If the task belongs to this node
/// but is not reading, the database keeps its change log for the task and may fill its disk, so this node watches how
/// many bytes are kept, for a warning in the status. ``SourceTasks`` says which jobs are wanted, and this type starts,
/// retries and stops them.
@NodeActor final class AuxiliaryTasks {
    struct Job: Equatable, Sendable {
        let group: SourceGroup
        /// This node's name if the job helps a task on another node, or nil if it watches this node's own task.
        let helper: String?
    }

    private let context: NodeContext
    private var running: [String: (job: Job, stop: AsyncSignal)] = [:]
    /// How many bytes each source's server keeps for a task that is not reading.
    private(set) var heldBytes: [String: Int64] = [:]

    nonisolated init(_ context: NodeContext) { self.context = context }

    /// Runs the jobs that are wanted, until the task is cancelled.
    func run(_ wanted: @NodeActor () async -> [Job]) async {
        await withDiscardingTaskGroup { tasks in
            while !Task.isCancelled {
                let jobs: [Job] = await wanted()
                for (id, old) in running where !jobs.contains(old.job) {
                    old.stop.notify()
                    (running[id], heldBytes[id]) = (nil, nil)
                }
                for job in jobs where running[job.group.id] == nil {
                    let stop = AsyncSignal()
                    running[job.group.id] = (job, stop)
                    tasks.addTask { await self.run(job, until: stop) }
                }
                await AsyncSignal().wait(atMost: .seconds(1))
            }
        }
    }

    private func run(_ job: Job, until stop: AsyncSignal) async {
        await withTaskGroup(of: Void.self) { group in
            group.addTask { await self.repeatUntilDone(job) }
            await stop.wait()
            group.cancelAll()
        }
    }

    private func repeatUntilDone(_ job: Job) async {
        let start: SourceStart = SourceStart(job.group, task: 0, version: 0, context.connectors)
        var backoff: Backoff = Backoff(first: .milliseconds(200), most: .seconds(15))
        while !Task.isCancelled {
            do throws(ConnectorError) {
                guard let name: String = job.helper else {
                    return try await start.watch(context.log) { await self.note($0, of: job) }
                }
                return try await start.help(as: "\(Origin(name: name).id)", context.log)
            } catch {
                context.logger.debug("work beside a source's task has failed", metadata: ["error": "\(error)"])
                await AsyncSignal().wait(atMost: backoff.next())
            }
        }
    }

    private func note(_ bytes: Int64?, of job: Job) {
        if running[job.group.id]?.job == job { heldBytes[job.group.id] = bytes }
    }
}
