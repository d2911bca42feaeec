package import Log

// A client that has just written to PostgreSQL may want its next Dataprism query to include that write. The query must
// then know which offsets of Dataprism's log correspond to the write's position in the external system, such as a
// PostgreSQL LSN. The task that reads that system knows, and may run on another node. This file defines the questions
// to that task and its answers, and lets the task's supervisor (`Connector`) answer them. A *frontier* is one log
// offset for each partition, and a *mark* is a position in the external system.

/// A question to a source's task, which translates between positions in the external system and frontiers of the log.
package enum SourceQuestion: Hashable, Sendable, Codable {
    /// Asks for a frontier that covers these writes. The task may take `milliseconds` to reach them.
    case frontier(covering: SourceGoal, milliseconds: Int64)
    /// Asks for the newest external position that this frontier covers.
    case mark(coveredBy: Frontier)
}

/// A task's answer to a ``SourceQuestion``, or the reason why it has none.
package enum SourceAnswer: Hashable, Sendable, Codable {
    case frontier(Frontier)
    case mark(SourceOffsets)
    case obstacle(SourceObstacle)
}

extension Connector {
    /// Answers a reader of the tables with these topics.
    @concurrent package nonisolated func answer(_ question: SourceQuestion, about topics: [String]) async
        -> SourceAnswer
    {
        do throws(SourceObstacle) {
            switch question {
            case .mark(let frontier):
                // Events wait for this answer, so a slow log must not hold it up.
                return try await SourceObstacle.until(.now + .milliseconds(500)) {
                    [progress, log] () async throws(SourceObstacle) in
                    .mark(try await progress.mark(coveredBy: frontier, of: topics, in: log))
                }
            case .frontier(let goal, let milliseconds):
                return try await SourceObstacle.until(.now + .milliseconds(milliseconds)) {
                    [progress, log] () async throws(SourceObstacle) in
                    .frontier(try await progress.frontier(covering: goal, of: topics, in: log))
                }
            }
        } catch {
            guard error.kind == .starting || error.kind == .failing else { return .obstacle(error) }
            let status = await status(of: error.topic ?? topics.first)
            guard status.isFailing else { return .obstacle(error) }
            return .obstacle(
                SourceObstacle(
                    status.state == .stopped ? .stopped : .failing, topic: error.topic, detail: status.lastError))
        }
    }
}
