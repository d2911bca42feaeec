internal import Synchronization

/// Asks an external system (the *other side*), such as a database, where its own change log ends. A query that must
/// include the client's latest write to that system needs the answer, to know how far the source that copies from there
/// has to read. ``SourceProgress`` asks on behalf of all waiting queries. Concurrent queries share one request, so
/// their number does not add load on the other side. A *split* is one ordered part of the input, such as a Kafka
/// partition.
package final class SourceQuestions: Sendable {
    private let finder: any EndFinder
    private let ends = SharedQuestion<SourceEnd>()
    private let flushes = SharedQuestion<Void>()
    private let splits = Atomic(0)

    /// How often the other side is asked while it lacks a position.
    private static let interval = Duration.milliseconds(20)

    package init(_ finder: any EndFinder) { self.finder = finder }

    /// How many splits the other side had at the last question.
    var splitCount: Int { splits.load(ordering: .relaxed) }

    /// Checks that the other side has the goal's positions, and returns the offset to reach in each split.
    package func target(of goal: SourceGoal) async throws(SourceObstacle) -> (offsets: [Int: UInt64], needsFlush: Bool)
    {
        let began = ContinuousClock.now
        var atCancellation = SourceObstacle(.unanswered)
        while true {
            let end: SourceEnd
            do throws(ConnectorError) {
                end = try await ends.answer(by: finder.end)
            } catch {
                throw Task.isCancelled ? atCancellation : SourceObstacle(.unanswered, detail: error.message)
            }
            splits.store(end.offsets.count, ordering: .relaxed)
            if goal.positions.allSatisfy(end.has) {
                return (goal.knownTarget ?? goal.target(before: end), end.needsFlush)
            }
            atCancellation = SourceObstacle(end.lag == nil ? .replicaBehind : .unknownPosition)
            if let lag = end.lag, .now >= began + lag { throw atCancellation }
            await AsyncSignal().wait(atMost: Self.interval)
        }
    }

    func flush() async throws(SourceObstacle) {
        do throws(ConnectorError) {
            try await flushes.answer(by: finder.flush)
        } catch {
            throw Task.isCancelled ? SourceObstacle(.behind) : SourceObstacle(.unanswered, detail: error.message)
        }
    }

    package func close() async { await finder.close() }
}

extension SourceObstacle {
    /// Runs `body`, and cancels it at the deadline. `body` then throws the obstacle that it has met last.
    package static func until<Value: Sendable>(
        _ deadline: ContinuousClock.Instant, _ body: @escaping @Sendable () async throws(SourceObstacle) -> Value
    ) async throws(SourceObstacle) -> Value {
        let result = await withTaskGroup(of: Result<Value, SourceObstacle>?.self) { group in
            group.addTask {
                do throws(SourceObstacle) { return .success(try await body()) } catch { return .failure(error) }
            }
            group.addTask {
                await AsyncSignal().wait(atMost: deadline - .now)
                return nil
            }
            for await result in group {
                group.cancelAll()
                if let result { return result }
            }
            return Result<Value, SourceObstacle>.failure(SourceObstacle(.behind))
        }
        return try result.get()
    }
}
