internal import Dataflow

/// A view over an endless stream fills the memory sooner or later if one of its steps never deletes old rows, as a join
/// without a limit on the times does. This extension warns the user who creates such a view. It walks the view's
/// compiled operators, finds those that keep the rows of a table with an event time for ever, and gives the reason in a
/// notice and in EXPLAIN.
extension Lowering {
    /// Whether the rows of a table with an event time still carry that time when they reach an operator.
    private enum Stream {
        case timed
        /// The rows no longer carry an event time. The text names the step that lost it.
        case lost(String)
    }

    /// Returns the warnings for a view, and adds their reasons to EXPLAIN. State that is no larger than the view's own
    /// rows gets no warning.
    func noticesOfEndlessState(in view: String) -> [String] {
        var streams: [OperatorID: Stream] = [:]
        var notices: [String] = []
        let steps: [GraphNode] = ownSteps
        for id in steps.flatMap(\.inputs) where claims[id]?.eventTimes.isEmpty == false { streams[id] = .timed }
        for node in steps {
            let stream: Stream? = node.inputs.lazy.compactMap { streams[$0] }.first
            streams[node.id] = claims[node.id]?.eventTimes.isEmpty == false ? .timed : stream
            guard let stream, let (step, own) = keeper(node, inputsAreTimed: node.inputs.map { streams[$0] != nil })
            else {
                if case .temporal = node.kind { streams[node.id] = nil }
                continue
            }
            if case .timed = stream, claims[node.id]?.eventTimes.isEmpty != false { streams[node.id] = .lost(step) }
            guard var reason: String = own else { continue }
            if case .lost(let place) = stream { reason = "\(place) before it can change old rows" }
            explain(node.id, keepsBecause: reason)
            let isGroups: Bool =
                switch node.kind {
                case .aggregate(let own): !own.calls.contains(where: \.isDistinct)
                case .topN: true
                default: false
                }
            guard !isGroups || isMoreThanShown(node.id, in: steps) else {
                // Groups are no stream any more.
                streams[node.id] = nil
                continue
            }
            let notice: String = "\(step) of \"\(view)\" keeps rows for ever, because \(reason)"
            if !notices.contains(notice) { notices.append(notice) }
        }
        return notices
    }

    /// The view's operators in their order, also those that it shares.
    private var ownSteps: [GraphNode] {
        var open: [OperatorID] = root.map { [$0] } ?? []
        var found: [OperatorID: GraphNode] = [:]
        while let id: OperatorID = open.popLast() {
            guard found[id] == nil, let node: GraphNode = self[id],
                isNew(id) || catalog[node.owner].map({ $0.schema == nil && $0.node != id }) == true
            else { continue }
            found[id] = node
            open += node.inputs
        }
        return found.values.sorted { $0.id.rawValue < $1.id.rawValue }
    }

    /// Returns what a notice calls a step, and why the step's state is never deleted. The reason is nil if the state is
    /// deleted, and the result is nil for a step that needs no notice.
    private func keeper(_ node: GraphNode, inputsAreTimed: [Bool]) -> (step: String, reason: String?)? {
        let noWindow: String = "is an event time or a window"
        switch node.kind {
        case .join where joinsOfFailedRows.contains(node.id): return nil
        case .aggregate(let own):
            return ("an aggregate", own.expiry ?? own.resultExpiry == nil ? "no column of its groups \(noWindow)" : nil)
        case .topN(let own): return ("a ranking", own.expiry == nil ? "no column of its PARTITION BY \(noWindow)" : nil)
        case .over(let own):
            let reason: String =
                own.reach == nil
                ? "its frame reaches back without a limit in rows or in a fixed time, in ascending order"
                : "it is not ordered by the event time"
            return ("a window function", own.anyExpiry == nil ? reason : nil)
        case .session(let own): return ("a session", own.expiry == nil ? "its time is not the event time" : nil)
        case .asOf(let own):
            let isEnded: Bool =
                (own.waits || own.leftExpiry != nil || !inputsAreTimed[0])
                && (own.rightExpiry != nil || !inputsAreTimed[1])
            let reason: String =
                own.comparison.looksBack ? "only one of the times that it compares is an event time" : "it looks ahead"
            return ("a join as of a time", isEnded ? nil : reason)
        case .join(let own):
            let isEnded: Bool =
                (own.leftExpiry != nil || own.constant == .right || !inputsAreTimed[0])
                && (own.rightExpiry != nil || own.constant == .left || !inputsAreTimed[1])
            return (
                "a join",
                isEnded ? nil : keepings[node.id] ?? Self.whyJoinsKeep(isOfStreams: !inputsAreTimed.contains(false))
            )
        case .index: return ("a join", Self.whyJoinsKeep(isOfStreams: false))
        default: return nil
        }
    }

    private static func whyJoinsKeep(isOfStreams: Bool) -> String {
        isOfStreams
            ? "its condition does not limit the distance between the event times"
            : "a change of the other side changes old rows. FOR SYSTEM_TIME AS OF joins each row only once"
    }

    /// Whether windows of time or other groups follow, so that the view does not show how large this state is.
    private func isMoreThanShown(_ id: OperatorID, in steps: [GraphNode]) -> Bool {
        var behind: Set<OperatorID> = [id]
        let isPartial: Bool = claims[id]?.keys.isEmpty != false
        for node in steps where node.inputs.contains(where: behind.contains) {
            behind.insert(node.id)
            switch node.kind {
            case .gate, .session: return true
            case .aggregate(let own) where own.expiry != nil || !isPartial: return true
            case .expand(let own) where own.functions.contains { $0.key.hasPrefix("hop_") }: return true
            case .project(let values):
                for case .call(let key, _, _) in values where key.hasPrefix("tumble_") { return true }
            default: break
            }
        }
        return false
    }
}
