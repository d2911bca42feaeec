internal import Actors
internal import Cluster
internal import Log
internal import Synchronization

/// The outcome of asking one node for its ``NodeReport``: the report or the error, and how far the node's clock is off.
/// To show the status of a cluster, a node asks all others at once with `reports(of:)` below. The time limit is short,
/// so that a frozen node cannot block the status.
struct MemberReport: Sendable {
    /// The node that was asked, or nil without a cluster.
    var node: NodeID?
    var answer: Result<NodeReport, CoordinationError>
    /// How many microseconds the node's clock is ahead of this one's. The error is at most the time that the answer
    /// took. nil if the node does not say.
    var clockAhead: Int64?

    static func byName(_ a: Self, _ b: Self) -> Bool { (a.node?.name.text ?? "") < (b.node?.name.text ?? "") }
}

extension ClusterActorSystem {
    /// How long to wait for a node's report.
    private static let reportLimit = Duration.seconds(1)

    /// The reports of other nodes in order of name. All are asked at once.
    func reports(of nodes: [NodeID]) async -> [MemberReport] {
        await withTaskGroup(of: MemberReport.self) { group in
            for node in nodes { group.addTask { await self.report(of: node) } }
            return await group.reduce(into: []) { $0.append($1) }.sorted(by: MemberReport.byName)
        }
    }

    /// Waits for `reportLimit` in all. The call's own limit does not cover connecting, which takes seconds to fail with
    /// a frozen node.
    private func report(of node: NodeID) async -> MemberReport {
        let silence = CoordinationError(.timeout, "\(node): no answer within \(Self.reportLimit)")
        let latest: Mutex<MemberReport> = Mutex(MemberReport(node: node, answer: .failure(silence)))
        let signal = AsyncSignal()
        Task { @Sendable in
            var report: MemberReport
            do throws(CoordinationError) {
                let answer: NodeReport = try await callPort(of: node, within: Self.reportLimit) {
                    try await $0.report()
                }
                report = MemberReport(node: node, answer: .success(answer))
                report.clockAhead = answer.time.map { $0 - WallClock.microseconds }
            } catch { report = MemberReport(node: node, answer: .failure(error)) }
            latest.withLock { [report] in $0 = report }
            signal.notify()
        }
        await signal.wait(atMost: Self.reportLimit)
        return latest.withLock { $0 }
    }
}
