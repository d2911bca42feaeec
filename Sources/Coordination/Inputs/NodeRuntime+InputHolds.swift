internal import Actors
internal import Cluster
package import Dataflow
internal import Log

// Lets a statement pause the processing of some tables' new records while the statement checks a table and changes it.
// Without such a pause, called a hold, a source could add records that the check has not seen. The hold is kept by the
// driver, the node that decides how far each step of the pipeline (epoch) reads. This file is the statement's side: it
// asks the driver for the hold, renews it, and ends it.

/// The topics that the driver reads no further on behalf of the current task. See ``InputHolds``.
struct HeldInput: Sendable {
    @TaskLocal static var current: HeldInput?

    let holder: UInt64
    let topics: [String]
    /// The offsets at which the epochs have stopped in these topics.
    let limit: Frontier
}

extension NodeRuntime {
    /// Whether a table may get records even while all nodes block the HTTP writes and SQL statements to it.
    package func hasOtherWriters(_ table: TableSchema) -> Bool {
        control.state.topics[table.topic].map(changes.hasOtherWriters) == true
    }

    /// Runs `body` while no epoch reads further in the topics of these tables.
    ///
    /// Within `body`, ``end(of:)`` gives the limit of the hold. A change of the catalog ends the hold when it takes
    /// effect, and is a conflict if the hold has ended before.
    package nonisolated func holdingInput<Failure: Error>(
        of tables: [TableSchema], _ body: () async throws(Failure) -> Void
    ) async throws(CoordinationError) -> Result<Void, Failure> {
        let held: HeldInput? = try await beginHold(of: tables.map(\.topic))
        let renewal: Task<Void, Never>? = held.map { held in Task { await renew(held.holder) } }
        let result: Result<Void, Failure> = await HeldInput.$current.withValue(held) {
            do throws(Failure) { return .success(try await body()) } catch { return .failure(error) }
        }
        renewal?.cancel()
        // The request runs in a task of its own, because the current task may have been cancelled. If the driver does
        // not answer, the hold expires.
        if let held { _ = await Task { try await ask(.end, of: held.holder) }.result }
        return result
    }

    /// Asks the driver for a hold. Returns nil if no epochs run, or if a member's build is too old to hold input.
    private func beginHold(of topics: [String]) async throws(CoordinationError) -> HeldInput? {
        guard !topics.isEmpty, membership.pause == nil, control.state.member(below: WireVersions.safeDefaults) == nil
        else {
            return nil
        }
        let holder: UInt64 = .random(in: .min ... .max)
        try await changes.ask(.holdInput(InputHoldRequest(.begin, holder: holder, topics: topics)))
        // The driver has answered with an epoch that stands at the limit.
        let names: [String] = topics.compactMap { control.state.topics[$0]?.frontierName }
        return HeldInput(
            holder: holder, topics: topics, limit: (served.serving?.frontier ?? Frontier()).part(of: names))
    }

    /// Renews a hold until the task is cancelled. A failed renewal is made up for by the next.
    private func renew(_ holder: UInt64) async {
        while true {
            await AsyncSignal().wait(atMost: InputHolds.lease / 5)
            if Task.isCancelled { return }
            do { try await ask(.renew, of: holder) } catch { continue }
        }
    }

    private func ask(_ step: InputHoldRequest.Step, of holder: UInt64) async throws(CoordinationError) {
        try await changes.ask(.holdInput(InputHoldRequest(step, holder: holder)))
    }
}
