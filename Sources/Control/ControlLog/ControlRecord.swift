package import Actors
package import Cluster
package import Dataflow
package import Log

/// All nodes must agree on the catalog, the rights, the snapshots and the cluster's members. So every such decision is
/// appended as one of these records to the control log, `_dataprism.control`, which each node reads in order.
///
/// Any node may append a record, without a lock. Instead, a record names what it expects: a catalog version, a term, a
/// generation or an incarnation. ``ControlState`` accepts the record only if that is still true, so of two records with
/// the same expectation, the first wins on every node.
///
/// The encoding is a stored format: kinds and keys are never renamed, and unknown kinds are skipped and reported.
package indirect enum ControlRecord: Hashable, Sendable {
    case change(Change)
    case suspend(Suspend)
    case resume(Resume)
    case snapshot(Snapshot)
    case trim(Trim)
    /// A node reports what ended its last process.
    case crash(CrashRecord)
    case access(AccessChange)
    case phases(Phases)
    case cluster(ClusterRecord)
    /// The whole state before this record. Earlier records may then be trimmed.
    case state(CompactedState)

    /// A change of the catalog. It is accepted whole or not at all, and takes effect at one epoch.
    package struct Change: Hashable, Sendable, Codable {
        /// The catalog version at which this was decided.
        package var after: Int64
        /// The incarnation that appended the record. nil only in logs that no node has joined.
        package var author: Incarnation?
        /// The node that the client asked, as its incarnation. nil if that is the author.
        package var askedOf: Incarnation?
        package var operations: [CatalogOperation]
        /// Where reading of the new tables' topics begins, as a frontier's token. Partitions that it does not name
        /// begin at 0.
        package var start: String
        /// The number of partitions of each topic that is new here.
        package var partitions: [String: Int]
        /// The partitions of each new virtual topic: its files, or for Kafka the offsets at which they begin.
        package var files: [String: [String]]
        /// For each new relation, the history that `operations` leave out, or nil if they leave out nothing.
        package var inherited: [RelationID: InheritedHistory]?
        /// What the change adds to each topic's ``ControlState/Topic/keyChanges``, or nil if it adds nothing.
        package var keyChanges: [String: [Int64]]?
        /// What the change adds to each table's ``Succession/borders``, or nil if it adds nothing.
        package var borders: [RelationID: [Int: Int64]]?
        /// Rights that change in the same moment, after the relations. nil for none.
        package var access: [AccessOperation]?
        /// The link to the change's record in the history, or nil if it changes no definition.
        package var history: HistoryLink?
        /// The version of the record. Nodes with a lower version skip it. So it counts only while none of them is a
        /// member.
        package var wire: Int = WireVersions.current.lowest

        /// A relation's place in the order of creation has 16 bits for its operation.
        package static let operationsMax: Int = 1 << 16

        private enum CodingKeys: String, CodingKey {
            case after, author, askedOf, operations, start, partitions, files, inherited, access, keyChanges, history
            case borders
        }

        package init(
            after: Int64, operations: [CatalogOperation], start: Frontier = Frontier(), partitions: [String: Int] = [:],
            files: [String: [String]] = [:], author: Incarnation? = nil, askedOf: Incarnation? = nil
        ) {
            self.after = after
            self.author = author
            self.askedOf = askedOf
            self.operations = operations
            self.start = start.token
            self.partitions = partitions
            self.files = files
            if operations.needTopics { wire = WireVersions.topics }
            for case .job(.feature) in operations { wire = WireVersions.storedJobs }
            if operations.needUpstreamTypes
                || operations.deployments.contains(where: { $0.relation.schema?.computesWithNewFunctions == true })
            {
                wire = WireVersions.safeDefaults
            }
            for case .job(let job) in operations
            where job.release?.terms?.origin != nil
                || [job.head.begun, job.head.done, job.release?.rolledBack].contains(where: { $0?.login != nil })
            {
                wire = WireVersions.safeDefaults
            }
            for case (let place, .order(let id, var orders)) in operations.enumerated()
            where orders.resetAt == SinkOrders.withThisChange {
                orders.resetAt = after
                self.operations[place] = .order(id, orders)
            }
        }
    }

    /// A change of roles and rights. It is accepted whole or not at all.
    package struct AccessChange: Hashable, Sendable, Codable {
        package var operations: [AccessOperation]
        /// See ``Change/author``.
        package var author: Incarnation?
        /// See ``Change/history``.
        package var history: HistoryLink?

        package init(operations: [AccessOperation], author: Incarnation? = nil, history: HistoryLink? = nil) {
            (self.operations, self.author) = (operations, author)
            self.history = history
        }

        /// See ``Change/wire``.
        var wire: Int {
            if history != nil { return WireVersions.safeDefaults }
            for case .defaults in operations { return WireVersions.safeDefaults }
            for case .sql in operations { return WireVersions.safeDefaults }
            for case .createProvider(let provider) in operations where provider.key != nil || provider.role != nil {
                return WireVersions.safeDefaults
            }
            for case .grant(let grants, _, _) in operations where grants.contains(where: { $0.right == .history }) {
                return WireVersions.safeDefaults
            }
            for case .grant(let grants, _, _) in operations where grants.contains(where: { $0.right == .execute }) {
                return WireVersions.roleShares
            }
            for case .limit(_, let limit, _) in operations where limit.isShare { return WireVersions.roleShares }
            return operations.contains(where: \.isFiner) ? WireVersions.finerRights : WireVersions.access
        }
    }

    /// Stops keeping views up to date, for example because a node has no memory for them. The views stay in the
    /// catalog, but neither they nor their readers have operators.
    package struct Suspend: Hashable, Sendable, Codable {
        /// See ``Change/author``.
        package var author: Incarnation?
        /// Each view with its position in the order of creation. The position tells a view from a later view with the
        /// same id.
        package var views: [RelationID: Int64]
        /// The last epoch with correct rows. nil if there is none.
        package var epoch: Epoch?
        package var reason: String

        package init(views: [RelationID: Int64], epoch: Epoch?, reason: String, author: Incarnation? = nil) {
            self.author = author
            self.views = views
            self.epoch = epoch
            self.reason = reason
        }
    }

    /// Suspended views that are built again.
    package struct Resume: Hashable, Sendable, Codable {
        /// See ``Change/author``.
        package var author: Incarnation?
        /// See ``Change/askedOf``.
        package var askedOf: Incarnation?
        package var views: [RelationID]

        private enum CodingKeys: String, CodingKey {
            case author, askedOf
            case views = "names"
        }

        package init(views: [RelationID], author: Incarnation? = nil, askedOf: Incarnation? = nil) {
            self.author = author
            self.askedOf = askedOf
            self.views = views
        }
    }
}

/// The content of the control log at one offset.
package enum ControlEntry: Hashable, Sendable {
    case record(ControlRecord)
    /// A later version of Dataprism has added fields that decide nothing. The record counts, but this build's state
    /// lacks these fields.
    case extended(ClusterRecord)
    /// The state before this record follows in chunks.
    case mark(StateChunks.Marker)
    case chunk(StateChunks.Chunk)
    /// A kind or version that this build does not know.
    case unknown(kind: String, version: Int)
    case malformed(String)

    /// The record that ``ControlState`` can apply, or nil if the entry holds no such record.
    package var record: ControlRecord? {
        switch self {
        case .record(let record): record
        case .extended(let record): .cluster(record)
        case .mark, .chunk, .unknown, .malformed: nil
        }
    }
}

extension WireVersions {
    /// Roles have shares of memory, disk and CPU time.
    static let roleShares: Int = 11
    /// Features keep the records of their own jobs.
    static let storedJobs: Int = 12
}
