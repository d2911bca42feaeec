package import Dataflow
package import Log

/// The gauges and counters of a node's live queries, the queries whose changes clients have subscribed to. The node
/// reports them as metrics. The rest of the file collects them, and a summary of the subscribers of each relation.
package struct LiveFigures: Sendable {
    package internal(set) var subscribers: Int = 0
    /// The distinct queries that the subscribers follow.
    package internal(set) var queries: Int = 0
    /// How often a query has run, or was applied to changes.
    package internal(set) var runs: Int = 0
    /// How many batches were handed to clients.
    package internal(set) var events: Int = 0
    var groupsMade: Int = 0
}

/// A summary of the subscribers that read one relation on this node, for the people who operate it.
package struct SubscriptionLine: Sendable {
    package let view: RelationID
    package internal(set) var subscribers: Int = 0
    /// The epoch up to which all changes were handed to these subscribers.
    package internal(set) var epoch: Epoch = .max
    /// The bytes that the slowest subscriber has not taken yet.
    package internal(set) var waitingBytesMax: Int = 0
}

extension Sessions {
    package func liveFigures() async -> LiveFigures { await live.presentFigures }

    package func subscriptionLines() async -> [SubscriptionLine] { await live.lines }
}

extension LiveQueries {
    fileprivate var presentFigures: LiveFigures {
        var present: LiveFigures = figures
        present.queries = queries.count
        return present
    }

    fileprivate var lines: [SubscriptionLine] {
        var lines: [RelationID: SubscriptionLine] = [:]
        for group in groups.values {
            for subscriber in group.subscribers {
                guard let listener: Listener = subscriber.listener else { continue }
                let query: SharedQuery = listener.query
                for id in query.rowByRow.map({ [$0.relation] }) ?? query.prepared.relations {
                    var line: SubscriptionLine = lines[id] ?? SubscriptionLine(view: id)
                    line.subscribers += 1
                    line.epoch = min(line.epoch, (listener.baseline?.step ?? query.backlog?.since ?? step)?.epoch ?? 0)
                    line.waitingBytesMax = max(line.waitingBytesMax, group.outbox.waitingBytes(of: subscriber.serial))
                    lines[id] = line
                }
            }
        }
        return Array(lines.values)
    }
}
