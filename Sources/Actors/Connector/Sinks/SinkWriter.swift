package import Dataflow
internal import Log

// A sink with the option `tasks` writes to its external system from several nodes in parallel, and each of these
// writers is a *task*. One node directs them all. It encodes each call of the connector's `SinkTarget`, such as
// "prepare this batch", as a `SinkCall`. A `SinkWriter` carries the call out on the task's node, and returns a
// `SinkAnswer`.

/// One call of a ``SinkTarget``, for a task that may be on another node.
package struct SinkCall: Sendable, Codable, Equatable {
    package enum Step: String, Sendable, Codable {
        /// Take the task's rows of a batch from the shards, and count them.
        case take
        case open, prepare, publish
        /// The sink has stopped.
        case close
    }

    package var step: Step
    /// The sink's definition, with ``SinkDefinition/task`` set.
    package var sink: SinkDefinition
    /// See ``SinkRecord/encoded``. nil if there is no batch to ask for.
    private var encoded: String?
    /// How many rows the task's share adds or removes. It is nil until the share has been taken.
    package var count: Int64?

    package init(_ step: Step, _ sink: SinkDefinition, _ record: SinkRecord?, count: Int64? = nil) {
        (self.step, self.sink, self.count) = (step, sink, count)
        encoded = record.map { String(decoding: $0.encoded, as: UTF8.self) }
    }

    package var record: SinkRecord? { encoded.flatMap { SinkRecord(Array($0.utf8)) } }
}

/// The result of a ``SinkCall``, in a form that can be sent between nodes.
package struct SinkAnswer: Sendable, Codable, Equatable {
    package var count: Int64 = 0
    package var hasArrived: Bool = false
    package var note: String?
    package var notes: [String] = []
    /// Why the call has failed. nil if it has not.
    package var failure: String?
    package var isFinal: Bool = false
    package var refusesRows: Bool = false
    /// See ``ConnectorError/followsProgress``. nil means false.
    var followsProgress: Bool?

    package init() {}

    package init(_ error: ConnectorError) {
        (failure, isFinal, refusesRows) = (error.message, error.isFinal, error.refusal != nil)
        followsProgress = error.followsProgress ? true : nil
    }
}

/// Performs ``SinkCall``s on the target of one task, and makes a new target when the sink's definition changes. Calls
/// must come one at a time.
package actor SinkWriter {
    private let connectors: ConnectorRegistry
    private var made: (sink: SinkDefinition, target: any SinkTarget)?

    package init(_ connectors: ConnectorRegistry) { self.connectors = connectors }

    package func perform(_ call: SinkCall, with changes: [Delta]) async throws(ConnectorError) -> SinkAnswer {
        var answer: SinkAnswer = SinkAnswer()
        let batch: SinkBatch? = call.record.map { SinkBatch(record: $0, changes: changes) }
        switch (call.step, batch) {
        case (.take, _): answer.count = SinkBatch.count(changes)
        case (.close, _): made = nil
        case (.open, _):
            let target: any SinkTarget = try target(call.sink)
            answer.hasArrived = try await target.open(batch?.record)
            answer.notes = await target.notes()
        case (.prepare, let batch?): answer.note = try await target(call.sink).prepare(batch)
        case (.publish, let batch?):
            let target: any SinkTarget = try target(call.sink)
            try await target.publish(batch)
            answer.notes = await target.notes()
        case (.prepare, nil), (.publish, nil): throw ConnectorError("a task of the sink cannot read its batch's record")
        }
        return answer
    }

    private func target(_ sink: SinkDefinition) throws(ConnectorError) -> any SinkTarget {
        if let made, made.sink == sink { return made.target }
        do throws(OptionError) {
            let target: any SinkTarget = try connectors.target(sink)
            made = (sink, target)
            return target
        } catch {
            throw ConnectorError(error.description, isFinal: true)
        }
    }
}

/// The nodes that write for a sink with the option `tasks`, during one assignment of work to the cluster's nodes.
package protocol SinkNodes: Sendable {
    /// For each vnode (a fixed hash range of keys), the task whose node has that vnode's rows.
    var owners: [Int] { get async }
    var taskCount: Int { get }

    /// The name of a task's node.
    func name(of task: Int) -> String

    /// Has the node of the call's task perform it. An earlier call ends first.
    func perform(_ call: SinkCall) async -> SinkAnswer
}
