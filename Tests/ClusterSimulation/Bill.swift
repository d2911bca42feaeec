internal import Actors
internal import Cluster
internal import Coordination
internal import Dataflow
internal import Log

/// Messages and their bytes, as the product's own codecs write them. The transport's headers are left out.
package struct Cost: Sendable, Equatable {
    package var messages: Int = 0
    package var bytes: Int = 0

    mutating func add(_ size: Int, times: Int = 1) {
        messages += times
        bytes += times * size
    }

    package static func + (first: Cost, second: Cost) -> Cost {
        Cost(messages: first.messages + second.messages, bytes: first.bytes + second.bytes)
    }
}

/// What all nodes send to each other and read from the control log.
package struct Bill: Sendable {
    package private(set) var gossip = Cost()
    /// The driver's calls, and their answers.
    package private(set) var calls = Cost()
    package private(set) var exchange = Cost()
    /// Each record counts once for its writer, and once for each reader.
    package private(set) var log = Cost()

    private let workers: Int

    init(workers: Int) { self.workers = workers }

    package var total: Cost { gossip + calls + exchange + log }

    mutating func add(_ message: MembershipMessage) { gossip.add(MembershipCodec.encode(message, cluster: 1).count) }

    mutating func add(_ pending: Pending, readers: Int) {
        switch pending {
        case .control(let record): log.add(Self.size { try ControlCodec.encode(record) }, times: 1 + readers)
        case .epoch(let record, _, _, _): log.add(Self.size { try ControlCodec.encode(record) })
        case .heartbeat(let term, _): log.add(ControlCodec.encodeHeartbeat(term: term).count, times: 1 + readers)
        case .unknownKind, .trim: break
        }
    }

    mutating func add(_ call: DriverCall, among nodes: Int) {
        guard call.node != call.sender else {
            if case .work(.run(let plan), _, _) = call.command { addExchanges(of: plan, among: nodes) }
            return
        }
        var answer: any Encodable = 0
        let argument: any Encodable
        switch call.command {
        case .begin: argument = call.generation
        case .notice(let notice): argument = notice
        case .write(let epoch, let run):
            argument = run
            answer = (0..<workers).map {
                SnapshotPart(worker: $0, file: SnapshotFile.Owner(run: run, epoch: epoch, worker: $0).file, bytes: 1)
            }
        case .work(.run(let plan), _, _):
            argument = plan
            answer = (0..<workers).map { StepReport(worker: $0, sources: [], bytesRead: [:]) }
        case .work(.install(let setup, _), _, _): argument = setup
        case .work(.restore(let source), _, _): argument = source.packed
        case .work(let command, _, _): preconditionFailure("\(command) is no part of what is measured")
        }
        for value in [argument, answer] { calls.add(Self.size { try CBOREncoder().encode(value) }) }
    }

    /// A small push into a join with an aggregate behind it: one row goes through two exchanges.
    private mutating func addExchanges(of plan: StepPlan, among nodes: Int) {
        var tallies: [BarrierTally] = (0..<nodes).map {
            BarrierTally(node: $0, of: nodes, collector: 0, workers: workers)
        }
        for node in 0..<nodes { tallies[node].open(plan.dataflow) }
        for stage in 1...2 {
            let edge = BarrierTally.Edge(dataflow: plan.dataflow, step: plan.step, number: stage)
            if stage + 1 < nodes {
                let row = Delta(columns: [Column(nulls: 1, of: .bigint)], count: 1)
                let rows = NodeFrame.Rows(
                    edge: edge, sender: stage * workers, receiver: (stage + 1) * workers, delta: row)
                for frame in NodeFrame(rows: [rows]).encoded() { exchange.add(frame.count) }
                tallies[stage].sentRows(edge, to: stage + 1)
            }
            var open: [(node: Int, effects: BarrierTally.Effects)] = (0..<nodes).map { node in
                var effects = BarrierTally.Effects()
                for _ in 0..<workers { tallies[node].finished(edge, into: &effects) }
                return (node, effects)
            }
            var complete: Int = 0
            while let (sender, effects) = open.popLast() {
                complete += effects.complete.count
                for (receiver, notes) in effects.notes {
                    for frame in NodeFrame(notes: notes).encoded() { exchange.add(frame.count) }
                    var next = BarrierTally.Effects()
                    for note in notes { tallies[receiver].take(note, from: sender, into: &next) }
                    open.append((receiver, next))
                }
            }
            precondition(complete == nodes, "\(complete) of \(nodes) nodes have finished an exchange")
        }
    }

    private static func size(_ encode: () throws -> [UInt8]) -> Int {
        do { return try encode().count } catch { preconditionFailure("a message cannot be encoded: \(error)") }
    }
}
