internal import Actors
internal import Cluster
internal import Dataflow
internal import Log

// Runs a sink (a writer to another system) as several tasks on several nodes, so that its rows need not all pass
// through one node. The driver, the node that commits the pipeline's steps, still directs each batch: its `SinkTasks`
// sends a `SinkRequest` for each step of the batch to the `SinkHost` of the task's node. A "member" here is one node's
// workers, which hold that node's share of the rows.

/// The driver's call for one task of a sink.
package struct SinkRequest: Sendable, Codable, Equatable {
    var call: SinkCall
    /// The indexes of the members whose rows the task writes.
    var members: [Int]
    /// A number that is greater than those of the driver's earlier calls.
    var number: Int64

    /// A placeholder argument, with which the method is registered in the table of remote methods.
    package static var example: SinkRequest {
        let sink: SinkDefinition = SinkDefinition(
            name: "", id: 0, connector: "", options: [:], columns: [], key: [], isAppendOnly: false)
        return SinkRequest(call: SinkCall(.close, sink, nil), members: [], number: 0)
    }
}

/// Runs the sink tasks that write from this node in one generation. ``SinkTasks``, on the driver, sends a
/// ``SinkRequest`` for each step of a batch. The host fetches the task's share of the rows, and passes it to a writer.
///
/// A node has at most one task of each sink. The calls of a sink run one at a time, and a call that arrives after a
/// newer one is refused.
actor SinkHost {
    private let connectors: ConnectorRegistry
    /// The state of each sink's task, by ``SinkDefinition/id``.
    private var slots: [Int64: Slot] = [:]
    private var isClosed: Bool = false

    private static let closedMax: Int = 256

    private struct Slot {
        var number: Int64 = .min
        var running: Task<SinkAnswer, Never>?
        var writer: SinkWriter?
        var isClosed: Bool = false
        /// This task's rows of the batch that ends with the epoch `end`. They are kept until the batch is published.
        var share: (end: Epoch, rows: [Delta])?
    }

    init(_ connectors: ConnectorRegistry) { self.connectors = connectors }

    /// Performs one call. The driver may have given up an earlier call: if that call still runs, it is cancelled and
    /// awaited first, and if it arrives later, it is refused.
    func perform(_ request: SinkRequest, in group: WorkerGroup) async -> SinkAnswer {
        let id: Int64 = request.call.sink.id
        guard !isClosed, request.number > slots[id]?.number ?? .min else {
            return SinkAnswer(ConnectorError("the call has come too late"))
        }
        let earlier: Task<SinkAnswer, Never>? = slots[id]?.running
        earlier?.cancel()
        let task: Task<SinkAnswer, Never> = Task {
            _ = await earlier?.value
            do throws(ConnectorError) { return try await carryOut(request, group) } catch { return SinkAnswer(error) }
        }
        slots[id, default: Slot()].running = task
        slots[id]?.number = request.number
        slots[id]?.isClosed = false
        return await withTaskCancellationHandler {
            await task.value
        } onCancel: {
            task.cancel()
        }
    }

    private func carryOut(_ request: SinkRequest, _ group: WorkerGroup) async throws(ConnectorError) -> SinkAnswer {
        let (call, id): (SinkCall, Int64) = (request.call, request.call.sink.id)
        guard !Task.isCancelled, !isClosed else { throw ConnectorError("the sink has stopped") }
        let writer: SinkWriter = slots[id]?.writer ?? SinkWriter(connectors)
        slots[id]?.writer = writer
        if call.step == .take || call.step == .close { slots[id]?.share = nil }
        let rows: [Delta] = call.step == .open ? [] : try await share(request, group)
        let answer: SinkAnswer = try await writer.perform(call, with: rows)
        if call.step == .publish { slots[id]?.share = nil }
        if call.step == .close, slots[id]?.number == request.number { forget(id) }
        return answer
    }

    /// Forgets a closed sink. The number of its last call stays for a while, so that earlier calls are still refused.
    private func forget(_ id: Int64) {
        slots[id] = slots[id].map { Slot(number: $0.number, isClosed: true) }
        let closed: [Int64] = slots.filter { $0.value.isClosed }.sorted { $0.value.number < $1.value.number }.map(\.key)
        for old in closed.dropLast(Self.closedMax) { slots[old] = nil }
    }

    private func share(_ request: SinkRequest, _ group: WorkerGroup) async throws(ConnectorError) -> [Delta] {
        guard let record: SinkRecord = request.call.record else { return [] }
        let sink: SinkDefinition = request.call.sink
        if let share = slots[sink.id]?.share, share.end == record.to.epoch { return share.rows }
        var rows: [Delta] = []
        for place in request.members where group.members.indices.contains(place) {
            do throws(CoordinationError) {
                rows += try await group.members[place].changes(
                    of: sink.relation, after: record.from?.epoch ?? 0, upTo: record.to.epoch)
            } catch {
                throw ConnectorError(error.message)
            }
        }
        rows = sink.inPresentColumns(rows)
        // Shards that have switched to another input return no rows, which the count reveals.
        guard request.call.count.map({ $0 == SinkBatch.count(rows) }) != false else {
            throw ConnectorError("the rows of its batch are no longer here")
        }
        slots[sink.id]?.share = (record.to.epoch, rows)
        return rows
    }

    /// Cancels all calls, because the generation is over.
    func close() {
        isClosed = true
        for slot in slots.values { slot.running?.cancel() }
        slots = [:]
    }
}

/// Spreads the tasks of a sink over the nodes of a generation, and sends each call to its task's ``SinkHost``. With
/// fewer tasks than nodes, a task also writes the rows of other nodes.
struct SinkTasks: SinkNodes {
    private let part: Part
    /// For each task, the indexes of the members whose rows it writes. The task runs on the first of them.
    private let members: [[Int]]
    /// The task of each worker.
    private let tasks: [Int]
    private let generation: CurrentGeneration

    var taskCount: Int { members.count }

    var owners: [Int] {
        get async { await generation.progress.owners.map { tasks.indices.contains(Int($0)) ? tasks[Int($0)] : 0 } }
    }

    init(of sink: SinkDefinition, in part: Part, _ generation: CurrentGeneration) {
        self.generation = generation
        let (placement, count): (Placement, Int) = (part.placement, part.placement.members.count)
        // Different sinks begin with different nodes.
        let order: [Int] = (0..<count).map { ($0 + Int(sink.id >> 16) % count) % count }
        let tasks: Int = min(sink.tasks, count)
        self.part = part
        members = (0..<tasks).map { task in stride(from: task, to: count, by: tasks).map { order[$0] } }
        self.tasks = (0..<placement.workerCount).map {
            (order.firstIndex(of: placement.member(ofWorker: $0)) ?? 0) % tasks
        }
    }

    func name(of task: Int) -> String { part.placement.members[members[task][0]].name }

    func perform(_ call: SinkCall) async -> SinkAnswer {
        let own: [Int] = members[call.sink.task ?? 0]
        let request: SinkRequest = SinkRequest(call: call, members: own, number: MonotonicClock.nanoseconds)
        guard let other: RemoteMember = part.group.members[own[0]] as? RemoteMember else {
            return await part.member.sinks.perform(request, in: part.group)
        }
        do throws(CoordinationError) {
            // The limit is long, because a target may be slow. Gossip notices if the node is gone.
            return try await other.membership.actors.callPort(
                of: other.node, within: call.step == .close ? .milliseconds(200) : RunStep.limit
            ) { try await $0.sink(other.generation, request) }
        } catch {
            return SinkAnswer(ConnectorError(error.message))
        }
    }
}
