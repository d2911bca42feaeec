package import Log

/// A client that subscribes to queries is sent the changes of their results. This is the unit in which it gets them:
/// the updates of all its subscriptions for one *epoch*, a numbered step of the whole pipeline. Once the client has
/// applied a batch, all its subscriptions show the rows of the same epoch. Each protocol takes batches from the
/// client's ``LiveGroup`` and encodes them.
package struct LiveBatch: Sendable {
    package let epoch: Epoch
    /// The positions of other systems that the epoch covers, as far as the client may know them.
    package let position: String?
    /// There is at most one update for each subscription. In a heartbeat, the updates have no rows and only bring newer
    /// tokens.
    package let updates: [LiveUpdate]
    /// The subscriptions that have ended, by their ids. The others go on.
    package let failures: [(id: Int, error: SessionError)]
}

/// The changes of one subscription.
package struct LiveUpdate: Sendable {
    /// The id under which the subscription was added to its group.
    package let id: Int
    /// Whether the client must forget the rows that it has, before it applies the changes. The first update of a
    /// subscription that began without a token is no reset, because its client has no rows.
    package let isReset: Bool
    /// Whether the query reads a table that is loading or has stopped. Each change of this brings an update.
    package let isStale: Bool
    /// The token with which the client can resume the subscription after these changes, as after a lost connection.
    package let token: String
    package let changes: LiveChanges
}
