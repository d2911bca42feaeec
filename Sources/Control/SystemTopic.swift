package import Log

/// The names of the topics in which Dataprism keeps its own state, such as the control log and the epochs.
package enum SystemTopic {
    /// Names with this prefix belong to Dataprism itself.
    package static let prefix = "_dataprism."

    package static let control = TopicPartition(prefix + "control", 0)
    package static let epochs = TopicPartition(prefix + "epochs", 0)
    /// The topic of clock ticks. The append time of a tick serves as the current time.
    package static let clock = TopicPartition(prefix + "clock", 0)
    /// The topic in which nodes ask whether the coordinator is still there, and in which it answers. No epoch covers
    /// it, so only nodes that read it have any work.
    package static let heartbeats = TopicPartition(prefix + "signs", 0)
    /// The topic in which readers say which snapshots and records they need. The first such reader creates the topic.
    package static let holds = TopicPartition(prefix + "holds", 0)
    /// The topic that holds the rows of transactions that also change the catalog, until the rows are in their own
    /// topics. The first such transaction creates it.
    package static let commits = TopicPartition(prefix + "commits", 0)
    /// The key that signs the tokens of subscriptions. The first subscriber that needs it creates it.
    package static let tokenKey = TopicPartition(prefix + "key", 0)
    /// The definitions before and after each change. See ``HistoryRecord``.
    package static let history = TopicPartition(prefix + "history", 0)
    /// The audit log has one partition for changes, and one for log-ins and refusals. Its first entry creates the
    /// topic.
    package static let changesAudit = TopicPartition(prefix + "audit", 0)
    package static let entriesAudit = TopicPartition(prefix + "audit", 1)
}
