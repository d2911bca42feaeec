package import Actors
internal import Cluster
internal import Dataflow
package import Log

/// If the log is lost or damaged, a snapshot (the saved state of all operators) may be all that is left. So each
/// snapshot carries this description of the log that it came from, with the catalog and the rights. With it,
/// ``found(content:connectors:)`` can create a new log from the snapshot alone.
///
/// The text is one line with the manifest and one line with the compacted control state. This is a stored format.
package struct SnapshotOrigin: Sendable {
    package let manifest: SnapshotManifest
    private let folded: CompactedState

    /// The encoded control state. With many views it is long, so it is cached until the catalog, the suspended views or
    /// the rights change.
    struct StateLine: Sendable {
        private let catalogVersion: Int64
        private let suspended: Int
        private let access: Access
        private let text: String

        @concurrent init(_ state: ControlState) async throws(CoordinationError) {
            var folded = state.folded
            (folded.cluster, folded.snapshots, folded.traps) = (state.cluster.inherited, nil, nil)
            if state.cluster.vnodes != nil { folded.wire = max(folded.wire ?? 1, WireVersions.nodeStreams) }
            (catalogVersion, suspended) = (state.catalogVersion, state.suspended.hashValue)
            access = state.access
            text = String(decoding: try ControlCodec.encodeValue(folded), as: UTF8.self)
        }

        func isOf(_ state: ControlState) -> Bool {
            (catalogVersion, suspended) == (state.catalogVersion, state.suspended.hashValue) && access == state.access
        }

        func origin(of manifest: SnapshotManifest) throws(CoordinationError) -> String {
            String(decoding: try ControlCodec.encodeValue(manifest), as: UTF8.self) + "\n" + text
        }
    }

    package init(_ text: String) throws(CoordinationError) {
        let lines = text.utf8.split(separator: UInt8(ascii: "\n"))
        manifest = try ControlCodec.decodeValue(Array(lines.first ?? text.utf8[...]))
        folded = try ControlCodec.decodeValue(Array(lines.dropFirst().joined()))
        guard folded.wire ?? 1 <= WireVersions.current.highest else {
            throw CoordinationError(.log, "it is of a later release; use that release")
        }
        guard SnapshotLabel.isValid(manifest), (-1..<Int64.max / 2).contains(folded.version) else {
            throw CoordinationError(.log, "its manifest is not valid")
        }
    }

    /// The files that the label of an export names.
    package static func files(ofExport label: [UInt8]) throws(CoordinationError) -> (names: [String], sizes: [Int]) {
        let label: SnapshotLabel = try ControlCodec.decodeValue(label)
        guard label.isValid else { throw CoordinationError(.refused, "its manifest is not valid") }
        return (label.manifest.allFiles, label.sizes)
    }

    /// The contents of a new log, and what it lacks compared with the original. All lists hold sorted names.
    package struct BootstrapPlan {
        package var cut: LogImage
        /// Tables that have lost their rows.
        package var emptied: [String]
        /// Views and sinks that the snapshot does not have.
        package var lacking: [String]
        /// The sinks and sources whose progress in the lost log is unknown.
        package var stopped: [String]
    }

    /// Plans a new log, as if all records that the snapshot covers had been deleted and no others had arrived.
    ///
    /// - Parameter content: the snapshot's encoded `SnapshotContent`.
    package func found(content: String, connectors: ConnectorRegistry) throws -> BootstrapPlan {
        let content: SnapshotContent = try ControlCodec.decodeValue(Array(content.utf8))
        guard let frontier = Frontier(token: manifest.frontier) else {
            throw CoordinationError(.log, "it has no frontier")
        }
        let state = try trimmed(to: frontier, content.reports, connectors)
        var folded = state.folded
        folded.snapshots = [manifest]
        // Topics of dropped tables keep their offsets, too. Virtual ones have an @ in their names.
        var offsets = frontier.offsets.filter { !$0.key.topic.contains("@") }
        for topic in state.orderedTopics where topic.plan.origin.isStored {
            for partition in topic.partitions {
                let starts = topic.tables.compactMap { topic.start(of: $0)[partition.partition] }
                offsets[partition] = max(frontier[partition], starts.max() ?? 0)
            }
        }
        let now = WallClock.microseconds
        let tick = offsets[SystemTopic.clock] ?? 0
        let epoch = EpochRecord(
            epoch: manifest.epoch, frontier: frontier, controlVersion: state.version, generation: 1, term: manifest.term
        )
        (offsets[SystemTopic.control], offsets[SystemTopic.epochs]) = (state.nextOffset, 0)
        var records: [TopicPartition: ([[UInt8]], Int64)] = [
            SystemTopic.control: (try StateChunks.records(of: folded, at: state.nextOffset), now),
            // The record gets the snapshot's time, which bounds how many epochs the lost log can have reached.
            SystemTopic.epochs: ([try ControlCodec.encode(epoch)], manifest.time),
        ]
        if let clock = manifest.clock, tick > 0 {
            offsets[SystemTopic.clock] = tick - 1
            records[SystemTopic.clock] = ([Array("\(clock)".utf8)], clock)
        }
        let emptied = state.orderedTopics.filter(\.plan.origin.isStored).flatMap { topic in
            topic.tables.map(\.schema).filter {
                $0.primaryKey.isEmpty || state.catalog[$0.id].map(manifest.has) != true
            }
        }
        let lacking = state.catalog.ordered.filter {
            $0.isMaintained && !manifest.has($0)
        }
        return BootstrapPlan(
            cut: try LogImage(
                beginningAt: offsets, with: records,
                writers: [SystemTopic.prefix + "coordinator": manifest.term.rawValue]),
            emptied: emptied.map(\.name).sorted(), lacking: lacking.map(\.name).sorted(),
            stopped: (Array(state.holdableSinks.values) + state.holdableSources.values).sorted())
    }

    /// The state after a trim of all that the snapshot covers.
    private func trimmed(to frontier: Frontier, _ reports: [SourceReport], _ connectors: ConnectorRegistry)
        throws(CoordinationError) -> ControlState
    {
        var (folded, whole, state) = (folded, manifest, ControlState(connectors))
        // The manifest is made to look complete, because the records are gone whether or not the control state would
        // allow the trim.
        (whole.controlVersion, whole.without) = (.max, [])
        folded.snapshots = [whole]
        func apply(_ record: ControlRecord) throws(CoordinationError) {
            let offset = max(state.nextOffset, folded.version + 1, manifest.controlVersion + 1)
            guard state.apply(.record(record), offset: offset, appendTime: manifest.time) != .accepted else { return }
            throw CoordinationError(.log, "this build cannot use its relations: \(state.rejections.last?.reason ?? "")")
        }
        try apply(.state(folded))
        let stored = Set(state.orderedTopics.filter(\.plan.origin.isStored).flatMap(\.partitions))
        let below = frontier.offsets.filter { stored.contains($0.key) && $0.value > 0 }
        guard !below.isEmpty else { return state }
        var trim = ControlRecord.Trim(below: Frontier(below))
        trim.time = manifest.time
        trim.keepTimes(of: reports)
        try apply(.trim(trim))
        return state
    }
}
