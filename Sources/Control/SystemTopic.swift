package import Log

/// Dataprism's own topics.
package enum SystemTopic {
    /// Names with this prefix belong to Dataprism itself.
    package static let prefix = "_dataprism."

    package static let control = TopicPartition(prefix + "control", 0)
    package static let epochs = TopicPartition(prefix + "epochs", 0)
    /// The topic of ticks. A tick's append time is the time.
    package static let clock = TopicPartition(prefix + "clock", 0)
    /// The topic in which nodes ask whether the coordinator is still there, and in which it answers. No epoch covers
    /// it, so only nodes that read it have any work.
    package static let heartbeats = TopicPartition(prefix + "signs", 0)
    /// The topic in which readers say which snapshots and records they need. The first of them creates it.
    package static let holds = TopicPartition(prefix + "holds", 0)
    /// The rows of transactions that also change the catalog, until they are in their topics. The first of them creates it.
    package static let commits = TopicPartition(prefix + "commits", 0)
    /// The key that signs the tokens of subscriptions. The first subscriber that needs it creates it.
    package static let tokenKey = TopicPartition(prefix + "key", 0)
    /// The definitions before and after each change. See ``HistoryRecord``.
    package static let history = TopicPartition(prefix + "history", 0)
    /// The audit log: changes, and apart from them log-ins and refusals. Its first entry creates it.
    package static let changesAudit = TopicPartition(prefix + "audit", 0)
    package static let entriesAudit = TopicPartition(prefix + "audit", 1)
}
