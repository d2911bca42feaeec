internal import Actors
internal import Dataflow
internal import Log

/// The worker threads of all nodes, addressed as one. A view's rows are spread over all workers, so a query must
/// collect them from every node, and each command that steps or changes the pipeline must reach every node. The group
/// has one ``Member`` for each node of a generation (one assignment of work to the nodes).
///
/// A call goes to all members at once and returns when all are done. The first failure cancels the other calls and is
/// thrown.
struct WorkerGroup: Sendable {
    let placement: Placement
    let members: [any Member]

    init(placement: Placement, members: [any Member]) {
        precondition(members.count == placement.members.count)
        self.placement = placement
        self.members = members
    }

    /// The answers of all members, in their order.
    @discardableResult
    func perform<Command: MemberCommand>(_ command: Command) async throws(CoordinationError) -> [Command.Answer] {
        try await each { member async throws(CoordinationError) in try await member.perform(command) }
    }

    func rows(_ kind: ShardSet.Kind, of name: RelationID, asOf epoch: Epoch) async throws(CoordinationError) -> [Delta]
    {
        if kind == .views { ProbeLog.current?.add([ShardProbe(name)], of: name) }
        return try await each { member async throws(CoordinationError) in
            try await member.rows(kind, of: name, asOf: epoch)
        }.flatMap { $0 }
    }

    func changes(of sink: RelationID, after epoch: Epoch, upTo end: Epoch) async throws(CoordinationError) -> [Delta] {
        let parts = try await each { member async throws(CoordinationError) in
            try await member.changes(of: sink, after: epoch, upTo: end)
        }
        return parts.flatMap { $0 }
    }

    func changes(
        ofView view: RelationID, after epoch: Epoch, upTo end: Epoch
    ) async throws(CoordinationError) -> [Delta] {
        try await each { member async throws(CoordinationError) in
            try await member.changes(ofView: view, after: epoch, upTo: end)
        }.flatMap { $0 }
    }

    func rows(
        _ kind: ShardSet.Kind, of name: RelationID, asOf epoch: Epoch, through fragment: QueryFragment
    ) async throws(CoordinationError) -> FragmentRows {
        let parts = try await each { member async throws(CoordinationError) in
            try await member.rows(kind, of: name, asOf: epoch, through: fragment)
        }
        var rows: [Delta] = []
        for part in parts {
            switch part {
            case .success(let made): rows += made
            case .failure: return part
            }
        }
        if kind == .views { ProbeLog.current?.add(fragment.probes(of: name, results: rows), of: name) }
        return .success(rows)
    }

    /// The facts of the members that answer.
    func facts() async -> MemberFacts {
        var facts = MemberFacts()
        await withTaskGroup(of: MemberFacts?.self) { group in
            for member in members {
                group.addTask {
                    do throws(CoordinationError) {
                        return try await member.facts()
                    } catch {
                        // Administrators ask for the status mostly when a member is gone, so the other members are
                        // still reported.
                        return nil
                    }
                }
            }
            for await found in group { if let found { facts.merge(found) } }
        }
        facts.workers.sort { $0.worker < $1.worker }
        return facts
    }

    private func each<Result: Sendable>(
        _ body: @escaping @Sendable (any Member) async throws(CoordinationError) -> Result
    ) async throws(CoordinationError) -> [Result] {
        // A single node needs no task for each call.
        if members.count == 1 { return [try await body(members[0])] }
        var results = [Result?](repeating: nil, count: members.count)
        var failure: CoordinationError?
        await withTaskGroup(of: (Int, Swift.Result<Result, CoordinationError>).self) { group in
            for (index, member) in members.enumerated() {
                group.addTask {
                    do throws(CoordinationError) {
                        return (index, .success(try await body(member)))
                    } catch {
                        return (index, .failure(error))
                    }
                }
            }
            for await (index, result) in group {
                switch result {
                case .success(let value): results[index] = value
                case .failure(let error):
                    failure = failure ?? error
                    group.cancelAll()
                }
            }
        }
        if let failure { throw failure }
        return results.compactMap { $0 }
    }
}
