internal import Cluster
package import Log

// A node proposes a decision by appending a record to the control log. Every node then applies that record to its
// `ControlState`, and all must accept or refuse it alike. This file has the small result types of that step: the
// verdict, a remembered rejection, and why a view was suspended. It also has two checks that several kinds of record
// share: that the author is still a member of the cluster, and that the change continues the history of definitions at
// its end.

extension ControlState {
    /// Why a view is no longer kept up to date.
    package struct Suspension: Hashable, Sendable, Codable {
        /// The last epoch with correct rows. nil if there is none.
        package var epoch: Epoch?
        package var reason: String
    }

    package struct Rejection: Sendable, Hashable, Codable {
        package var offset: Int64
        package var reason: String
    }

    package enum Verdict: Sendable, Equatable {
        case accepted
        /// The record was made for a state that has changed since.
        case stale(expected: Int64)
        case rejected(String)
    }

    /// Returns why a change of the catalog by `author` is refused, or nil if the author may make it. In a log that no
    /// node has joined, records have no authors.
    func refusal(author: Incarnation?) -> Verdict? {
        guard gap == nil else {
            return .rejected("an earlier change is of a later release than this node's build: upgrade this node")
        }
        guard let author else {
            if cluster.registrations.isEmpty && cluster.past.isEmpty { return nil }
            return .rejected("a cluster has used this log, so only its nodes change it: run `dataprism node --listen`")
        }
        return cluster.registration(author) == nil
            ? .rejected("its author, incarnation \(author), is not current") : nil
    }

    /// Refuses a change whose history record is out of date, because another change has entered the history since.
    /// Returns nil if the link is the next one.
    func stale(_ link: HistoryLink?) -> Verdict? {
        guard let link, link.change != (history?.change ?? 0) + 1 else { return nil }
        return .stale(expected: link.change - 1)
    }
}
