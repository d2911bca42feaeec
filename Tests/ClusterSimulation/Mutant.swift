/// One mistake each, made by the simulated shell or by a setting: the simulation must catch all of them.
package enum Mutant: String, Sendable, CaseIterable {
    /// A receiver takes frames of any generation.
    case acceptOldGeneration
    /// A coordinator acts on its assignment before it is read back.
    case skipReadBack
    /// A node's objections to being suspected do not carry a new number.
    case loseRefutation
    /// The fold takes a second lead of a term.
    case twoLeadsInATerm
    /// An epoch counts as recorded when its record is sent.
    case acknowledgeBeforeFold
    /// Nobody probes for others.
    case forgetIndirectProbe
    /// The same join twice makes two incarnations.
    case doubleJoin
    /// Records of ended incarnations count.
    case acceptEndedAuthor
    /// A record that was lost is not appended again.
    case neverRepeat
    /// A node answers without knowing the log's end.
    case ignoreLease
    /// Suspicions last no time.
    case hastySuspicion
    /// A node proposes itself though the coordinator still acts.
    case ignoreLeadSilence
    /// The driver commits an epoch when all workers are done, whether its record is durable or not.
    case commitBeforeDurable
    /// The driver goes on after a member is gone, as if it had done what it was told to.
    case ignoreLostMember
    /// The driver shows a view when its operators are installed: one epoch before it has rows.
    case activateEarly
    /// The coordinator counts a node as done that it has only told to begin.
    case commitWithoutReports
    /// A node reads an assignment wrongly.
    case misreadAssignment
    /// The log is trimmed behind a compacted state that was not read back as accepted.
    case trimUnread
    /// A node makes a compacted state though it has skipped records of a later release.
    case foldUnknown
    /// A statement is decided that an older member cannot read.
    case deployUnreadable
    /// A paused process goes on in its old incarnation when it wakes up.
    case forgetTheLog
    /// A snapshot counts when the driver's own workers have written their files.
    case manifestBeforeFiles
    /// Files are deleted that later snapshots have added to.
    case forgetChain
    /// A driver deletes what a later one is writing.
    case deleteLaterFiles
    /// After a snapshot, sources are read from their beginning.
    case restoreWithoutSeek
    /// Records are deleted that no snapshot covers.
    case trimToTheEnd
    /// Joiners are not probed by the coordinator: it admits nobody.
    case neverAdmit
    /// A sink goes on where its last batch began.
    case batchTwice
    /// A sink with another input goes on at the epoch of the exchange.
    case gapAtExchange
    /// The last snapshot that has a suspended view expires like any other.
    case forgetSuspended
    /// A snapshot names the owners that its generation began with.
    case snapshotForgetsMoves
    /// So does a notice.
    case noticeForgetsMoves
    /// The generation after a pause has the owners that the move is still to bring about.
    case handOverToTarget
    /// A generation goes on with paused workers, although one of them has failed.
    case takeOverAfterFailure
    /// After a handover, a worker adds to the files of whoever had its number.
    case chainKeepsNumbers
    /// A notice does not say that some parts of a vnode have moved.
    case noticeForgetsSplit
    /// A sink goes on from a checkpoint as if it had written nothing.
    case checkpointForgetsCuts
    /// No node says what it cannot do, so gossip alone decides who is healthy.
    case keepSicknessSecret
}
