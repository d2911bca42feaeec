internal import Dataflow
internal import NIOCore
internal import Session

// Batches pipelined writes. Drivers often send one prepared write many times, with different arguments, before they ask
// for the answers. These runs are collected and executed as one statement, and then answered one by one.

/// The runs of one prepared write that a client has sent without asking for their answers yet.
struct WritePipeline {
    /// The messages Bind, perhaps Describe, and Execute.
    struct Run {
        let portal: Portal
        var isDescribed: Bool = false
        /// The most rows that Execute asks for. nil until that message has come.
        var limit: Int?
    }

    /// The name that the client has given the statement.
    let name: String
    let statement: Described
    var runs: [Run] = []
    var bytes: Int = 0

    /// Whether the pipeline has so many runs or bytes of arguments that it takes no more.
    var isFull: Bool { runs.count >= Delta.rowsMax || bytes >= 1 << 20 }

    /// Whether the pipeline is so little work that the other connections of its event loop can wait for all of it.
    var isSmall: Bool { runs.count <= 16 && bytes <= 16 << 10 && statement.statement.writesOneRow }
}

/// Lets the runs of a pipeline become one statement. The protocol owes a client no answer before its Sync or Flush.
extension Conversation {
    /// Returns whether the message has joined the ``pipeline``, or begun one.
    func joinPipeline(_ message: FrontendMessage) async -> Bool {
        guard !isSkipping else { return false }
        let last: Int = (pipeline?.runs.count ?? 0) - 1
        let awaitsExecute: Bool = last >= 0 && pipeline?.runs[last].limit == nil
        switch message {
        case .bind(let bind) where bind.portal.isEmpty && !awaitsExecute: return await join(bind)
        case .describe("", isPortal: true) where awaitsExecute && pipeline?.runs[last].isDescribed == false:
            pipeline?.runs[last].isDescribed = true
        case .execute("", let limit) where awaitsExecute: pipeline?.runs[last].limit = limit
        default: return false
        }
        return true
    }

    private func join(_ bind: FrontendMessage.Bind) async -> Bool {
        do throws(SessionError) {
            guard pipeline == nil || pipeline?.name == bind.statement && pipeline?.isFull == false else {
                return false
            }
            let known: Described =
                if let known: Described = pipeline?.statement { known } else {
                    try await statement(named: bind.statement)
                }
            guard known.statement.isWriteWithParameters else { return false }
            let portal: Portal = try portal(for: bind, known)
            if pipeline == nil { pipeline = WritePipeline(name: bind.statement, statement: known) }
            pipeline?.runs.append(WritePipeline.Run(portal: portal))
            pipeline?.bytes += bind.values.reduce(0) { $0 + ($1?.readableBytes ?? 0) }
            return true
        } catch {
            // The message meets the same error when its turn has come.
            return false
        }
    }

    /// Runs the pipeline, and answers its messages in their order.
    func answer(_ pipeline: WritePipeline) async throws(SessionError) {
        let statement: PreparedStatement = pipeline.statement.statement
        let lists: [[Datum]] = pipeline.runs.compactMap { $0.limit == nil ? nil : $0.portal.source?.arguments }
        var results: ArraySlice<StatementResult> = []
        for (number, run) in pipeline.runs.enumerated() {
            unnamedPortal = run.portal
            link.out.signal(.bindComplete)
            if run.isDescribed { try await describe("", isPortal: true) }
            guard let limit: Int = run.limit else { return }
            if number == 0, lists.count > 1 {
                try begin(statement.text)
                results = try await session.execute(statement, forEach: lists)[...]
            }
            run.portal.result = results.popFirst()
            try await execute(portal: "", limit: limit)
            if link.out.isFull { await link.drain() }
        }
    }
}
