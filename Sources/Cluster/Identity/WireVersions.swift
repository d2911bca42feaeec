internal import Synchronization

/// The range of versions of the messages and control records that a build can exchange with other nodes.
///
/// Nodes are upgraded one by one, so a build speaks its own version and that of the previous Dataprism release. Two
/// nodes use the highest version that both know, and the handshake refuses a peer with which there is none.
///
/// Each constant names the version that introduced a feature. Those below ``current`` no longer describe a running
/// node. They remain because the records of the cluster's control log carry them, and because replaying an old control
/// log must give the same state as it always did. docs/format-versions.md lists the versions of all formats.
package struct WireVersions: Hashable, Sendable, Codable, CustomStringConvertible {
    package var lowest: Int
    package var highest: Int

    package init(lowest: Int, highest: Int) {
        precondition(1 <= lowest && lowest <= highest, "wire versions \(lowest) to \(highest)")
        self.lowest = lowest
        self.highest = highest
    }

    /// The versions that this build speaks with other nodes. It still reads the stored records of all earlier versions.
    package static let current = WireVersions(lowest: 12, highest: 13)

    /// What a node must speak to write snapshots and to begin from them.
    package static let snapshots = 3

    /// What a node must speak to read a change as a list of operations, and ids that are not names.
    package static let operations: Int = 7

    /// What a node must speak to ask for log-ins and rights.
    package static let access: Int = 7

    /// What a node must speak to read epochs and notices that name only the offsets that moved, and short tokens.
    package static let movedOffsets: Int = 10

    /// What a node must speak to read a compacted state in chunks.
    package static let stateChunks: Int = 10

    /// What a node must speak to exchange rows over one resumable stream for each pair of nodes, with any number of
    /// vnodes.
    package static let nodeStreams: Int = 10

    /// What a node must speak to know the topics that no table reads.
    package static let unreadTopics: Int = 10

    /// What a node must speak to judge grant options, rights on columns and row policies.
    package static let finerRights: Int = 10

    /// What a node must speak to know the rights, constraints and plans that came with release 0.7.0.
    package static let safeDefaults: Int = 13

    /// The versions that this process writes and reads. Only tests of upgrades change them, to imitate a build of the
    /// next version.
    package static var used: WireVersions {
        isNext ? WireVersions(lowest: current.lowest, highest: current.highest + 1) : current
    }

    /// Whether this process imitates a build of the next version. That one has an extra field in membership messages
    /// and calls, and an extra kind of record in the control log.
    package static var isNext: Bool { next.load(ordering: .relaxed) }

    /// For tests of upgrades. Call it before anything else.
    package static func useNext() { next.store(true, ordering: .relaxed) }

    private static let next = Atomic<Bool>(false)

    /// The highest version that both builds know. nil if there is none.
    package func negotiated(with other: WireVersions) -> Int? {
        let version = min(highest, other.highest)
        return version >= max(lowest, other.lowest) ? version : nil
    }

    package var description: String { lowest == highest ? "\(lowest)" : "\(lowest)-\(highest)" }
}
