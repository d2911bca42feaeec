package import Dataflow
package import Log

/// Lets one sink write to its external system from several nodes in parallel (the option `tasks`), and across changes
/// of its columns. Each parallel writer is a *task* with its own connector object (*target*), and a change of columns
/// needs new targets. This actor presents all these targets as one ``SinkTarget``, so that ``SinkTask``, which runs the
/// sink, can treat them as one.
///
/// A batch of changes is divided into one share for each task (``SinkShares``). All shares are prepared, the log
/// records them as one batch, and then all are published. Usually each node takes its share from its own workers, and
/// no row comes to this node: the rows are *afar*. After a crash, a switch of the sink to another query or a refused
/// row, the batch must be seen as a whole, and this node writes the same shares itself.
package actor SinkWriters: SinkTarget {
    private let sink: SinkDefinition
    private let connectors: ConnectorRegistry
    /// The nodes that write the shares. nil if batches are not divided.
    private let nodes: (any SinkNodes)?
    package nonisolated let knowsArrival: Bool
    package nonisolated let hasSchema: Bool
    private var tasks: [Int: Writer] = [:]
    /// The number of rows of each task, while the batch that ends with `epoch` stays on the nodes.
    private var afar: (epoch: Epoch, counts: [Int: Int64])?
    /// The tasks whose shares of the batch that ends with this epoch have arrived.
    private var arrived: (epoch: Epoch, tasks: Set<Int>) = (.min, [])
    private var findings: [String] = []
    /// The task of each vnode when the last batch was taken.
    private var owners: [Int] = []

    private struct Writer {
        /// The writer on this node. nil while the task's own node writes.
        var local: SinkWriter?
        /// What its target was opened for. nil if it has to be opened.
        var opened: SinkDefinition?
        /// The last share that the log has recorded for it.
        var last: SinkRecord?
    }

    package init(_ sink: SinkDefinition, _ connectors: ConnectorRegistry, nodes: (any SinkNodes)?) throws(OptionError) {
        (self.sink, self.connectors, self.nodes) = (sink, connectors, nodes)
        let target: any SinkTarget = try connectors.target(sink)
        knowsArrival = target.knowsArrival
        hasSchema = target.hasSchema
    }

    // MARK: Rows that stay on their nodes

    nonisolated var hasNodes: Bool { nodes != nil }

    /// Whether the nodes have the rows of the batch that ends with an epoch.
    func hasRows(upTo epoch: Epoch) -> Bool { afar?.epoch == epoch }

    /// Has each node take its share of the changes after an epoch. Returns how many rows come or go.
    package func take(after epoch: Epoch, upTo end: SinkPoint) async throws(ConnectorError) -> Int64 {
        let span: SinkRecord = SinkRecord(writer: 0, from: SinkPoint(epoch: epoch, frontier: "-", clock: nil), to: end)
        afar = nil
        owners = await nodes?.owners ?? []
        var counts: [Int: Int64] = [:]
        let calls: [SinkCall] = (0..<(nodes?.taskCount ?? 0)).map { SinkCall(.take, definition(of: $0, sink), span) }
        for (task, answer) in await perform(calls) where try checked(answer, task).count > 0 {
            counts[task] = answer.count
        }
        afar = (end.epoch, counts)
        return counts.values.reduce(0, +)
    }

    /// Makes this node write the next batch itself.
    func gather() async {
        afar = nil
        owners = await nodes?.owners ?? []
    }

    /// Lets the nodes close their targets.
    package func close() async {
        _ = await perform((0..<(nodes?.taskCount ?? 0)).map { SinkCall(.close, definition(of: $0, sink), nil) })
    }

    /// Makes the calls at once, each on its task's node.
    private func perform(_ calls: [SinkCall]) async -> [(task: Int, answer: SinkAnswer)] {
        guard let nodes else { return [] }
        return await withTaskGroup(of: (task: Int, answer: SinkAnswer).self) { group in
            for call in calls { group.addTask { (call.sink.task ?? 0, await nodes.perform(call)) } }
            return await group.reduce(into: []) { $0.append($1) }.sorted { $0.task < $1.task }
        }
    }

    private func checked(_ answer: SinkAnswer, _ task: Int) throws(ConnectorError) -> SinkAnswer {
        guard let failure: String = answer.failure else { return answer }
        // Only the whole batch shows what becomes of a refused row.
        if answer.refusesRows { afar = nil }
        throw ConnectorError("task \(task) on \(nodes?.name(of: task) ?? ""): \(failure)", isFinal: answer.isFinal)
            .after(progress: answer.followsProgress == true)
    }

    // MARK: Steps

    package func notes() -> [String] {
        guard let nodes else { return findings }
        let names: [String] = (0..<nodes.taskCount).map(nodes.name)
        return findings + (names.count > 1 ? ["its tasks write on \(names.joined(separator: ", "))"] : [])
    }

    package func foreignData() async throws(ConnectorError) -> String? {
        let whole: any SinkTarget
        do throws(OptionError) { whole = try connectors.target(sink) } catch { throw ConnectorError("\(error)") }
        return try await whole.foreignData()
    }

    package func open(_ last: SinkRecord?) async throws(ConnectorError) -> Bool {
        for task in tasks.keys { tasks[task]?.opened = nil }
        guard let last else {
            _ = try await run(.open, [SinkShares.whole: nil], sink, rows: [:], isAfar: false)
            return true
        }
        let shares: SinkShares = try shares(of: last)
        let records: [Int: SinkRecord] = missing(of: shares, last)
        for (task, record) in records { tasks[task, default: Writer()].last = record }
        let answers: [Int: SinkAnswer] = try await run(
            .open, records, sink.with(input: last.to.input), rows: [:], isAfar: hasRows(upTo: last.to.epoch))
        arrived.tasks.formUnion(answers.filter(\.value.hasArrived).keys)
        // For a target that cannot tell whether a batch has arrived, the log has still to record the arrival.
        return knowsArrival && arrived.tasks.isSuperset(of: shares.tasks)
    }

    package func prepare(_ batch: SinkBatch) async throws(ConnectorError) -> String? {
        let (sink, epoch): (SinkDefinition, Epoch) = (definition(for: batch), batch.record.to.epoch)
        let isNew: Bool = batch.record.note == nil && !tasks.values.contains { $0.last?.to.epoch == epoch }
        var shares: SinkShares = isNew ? SinkShares(owners: owners) : try shares(of: batch.record)
        let rows: [Int: [Delta]] = shares.divide(batch.changes, of: sink)
        let isAfar: Bool = hasRows(upTo: epoch)
        if isNew {
            for task in isAfar ? Array((afar?.counts ?? [:]).keys) : Array(rows.keys) {
                shares.notes.updateValue(nil, forKey: task)
            }
        }
        let records: [Int: SinkRecord] = missing(of: shares, batch.record)
        var closed: [Int: SinkRecord?] = [:]
        for task in records.keys {
            let writer: Writer = tasks[task] ?? Writer()
            guard writer.opened != definition(of: task, sink) || (writer.local == nil) != isAfar else { continue }
            closed.updateValue(knowsArrival || writer.last?.to.epoch == epoch ? writer.last : nil, forKey: task)
        }
        _ = try await run(.open, closed, sink, rows: [:], isAfar: isAfar)
        for (task, answer) in try await run(.prepare, records, sink, rows: rows, isAfar: isAfar) {
            shares.notes.updateValue(answer.note, forKey: task)
        }
        return shares.note
    }

    package func publish(_ batch: SinkBatch) async throws(ConnectorError) {
        let (sink, shares): (SinkDefinition, SinkShares) = (definition(for: batch), try shares(of: batch.record))
        var records: [Int: SinkRecord] = missing(of: shares, batch.record)
        for (task, record) in records { tasks[task, default: Writer()].last = record }
        if batch.record.part?.rows != nil { records = records.filter { $0.value.part != nil } }
        _ = try await run(
            .publish, records, sink, rows: shares.divide(batch.changes, of: sink),
            isAfar: hasRows(upTo: batch.record.to.epoch))
    }

    private func shares(of record: SinkRecord) throws(ConnectorError) -> SinkShares {
        guard let shares: SinkShares = SinkShares(record.note) else {
            throw ConnectorError(
                "the record of its last batch is damaged; ALTER SINK … RESYNC writes all rows again", isFinal: true)
        }
        return shares
    }

    /// The shares that are not known to have arrived. If the batch has a part, the shares of earlier tasks have
    /// arrived.
    private func missing(of shares: SinkShares, _ record: SinkRecord) -> [Int: SinkRecord] {
        if arrived.epoch != record.to.epoch { arrived = (record.to.epoch, []) }
        arrived.tasks.formUnion(shares.tasks.filter { $0 < record.part?.task ?? .min })
        let open: [Int] = shares.tasks.filter { !arrived.tasks.contains($0) }
        return Dictionary(uniqueKeysWithValues: open.map { ($0, shares.record(of: $0, record)) })
    }

    /// The sink's definition for one batch. Even a sink that only adds rows may have to remove some when it is switched
    /// to another query.
    private func definition(for batch: SinkBatch) -> SinkDefinition {
        var sink: SinkDefinition = sink.with(input: batch.record.to.input)
        if sink.isAppendOnly, SinkBatch.removesRows(batch.changes) { sink.isAppendOnly = false }
        return sink
    }

    private func definition(of task: Int, _ sink: SinkDefinition) -> SinkDefinition {
        var sink: SinkDefinition = sink
        sink.task = task == SinkShares.whole ? nil : task
        return sink
    }

    /// Does a step for these tasks: on their nodes at once, or else here, one after the other.
    private func run(
        _ step: SinkCall.Step, _ records: [Int: SinkRecord?], _ sink: SinkDefinition, rows: [Int: [Delta]], isAfar: Bool
    ) async throws(ConnectorError) -> [Int: SinkAnswer] {
        let calls: [SinkCall] = records.sorted { $0.key < $1.key }.map {
            SinkCall(step, definition(of: $0.key, sink), $0.value, count: afar?.counts[$0.key])
        }
        var answers: [Int: SinkAnswer] = [:]
        func note(_ answer: SinkAnswer, of task: Int) {
            answers[task] = answer
            if step == .open {
                (tasks[task, default: Writer()].opened, findings) = (definition(of: task, sink), answer.notes)
            }
            if step == .publish, !answer.notes.isEmpty { findings = answer.notes }
            if step == .publish, records[task]??.part?.rows == nil { arrived.tasks.insert(task) }
        }
        guard !isAfar else {
            for task in records.keys { tasks[task]?.local = nil }
            let given: [(task: Int, answer: SinkAnswer)] = await perform(calls)
            for (task, answer) in given where answer.failure == nil { note(answer, of: task) }
            for (task, answer) in given { _ = try checked(answer, task) }
            return answers
        }
        for call in calls {
            let task: Int = call.sink.task ?? SinkShares.whole
            let writer: SinkWriter = tasks[task]?.local ?? SinkWriter(connectors)
            tasks[task, default: Writer()].local = writer
            do throws(ConnectorError) {
                note(try await writer.perform(call, with: rows[task] ?? []), of: task)
            } catch {
                var error: ConnectorError = error
                error.refusal?.part.task = call.sink.task
                throw error
            }
        }
        return answers
    }
}
