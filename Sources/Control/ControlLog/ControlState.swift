package import Actors
internal import Cluster
package import Dataflow
internal import Log
internal import Reading

/// What the whole cluster agrees on: the catalog, roles, nodes, placement and snapshots.
///
/// Nodes reach agreement through the order of the control log. Every node passes each record, in order, to
/// ``apply(_:offset:appendTime:size:)``, which is called folding the record. Folding is deterministic and does no I/O,
/// so every node arrives at the same state. To change the state, a node appends a ``ControlRecord``, reads it back, and
/// looks at the ``Verdict``.
///
/// A record is accepted only if what it expects is still true and its author is a current incarnation. Other records
/// decide nothing. The ``version`` is the offset of the last accepted record, and two states of the same version have
/// the same ``hash``.
///
/// A node gets a new *incarnation* each time it joins. The *driver* is the node that runs the pipeline's numbered
/// steps, the *epochs*. A *compacted state* is a record with this whole value, which replaces all earlier records.
package struct ControlState: Sendable {
    /// The offset of the last accepted record, or −1 before the first.
    package private(set) var version: Int64 = -1
    /// The offset of the last accepted change of the catalog. The next change must expect it. −1 before the first.
    package private(set) var catalogVersion: Int64 = -1
    /// A hash of the effects of all accepted records, in order.
    package private(set) var hash: UInt64 = 0
    /// Nodes, leadership and placement.
    @Indirect package private(set) var cluster = ClusterState()
    /// Whether this node runs without a cluster. Its log may still come from a backup of a cluster.
    package var isAlone: Bool = false
    /// The move that is under way. A node that is alone has no part in one.
    package var move: Move? { isAlone ? nil : cluster.move }
    /// The offset of the next record to fold.
    package private(set) var nextOffset: Int64 = 0
    @Indirect package private(set) var catalog = CatalogState()
    package private(set) var access: Access = Access()
    /// The newest record of the history of definitions. nil until a change has one.
    package private(set) var history: HistoryLink?
    /// All deployed operators in order of deployment, so each comes after its inputs.
    package var nodes: [GraphNode] { catalog.nodes }
    /// Topics that tables read, by name.
    package internal(set) var topics: SortedMap<String, Topic> = SortedMap()
    /// The topics in order of name. The first call after a change copies them.
    package var orderedTopics: [Topic] { topics.values }
    /// Views that outgrew the memory of a node. Neither they nor their readers have operators: see ``idle``.
    package private(set) var suspended: [RelationID: Suspension] = [:]
    /// The plug-in functions that running views call. It caches ``calledPlugins``.
    package private(set) var neededPlugins: Set<String> = []
    /// For each view, the last crash in its operators, or two at the same records. After two, the next driver suspends
    /// it.
    package private(set) var crashes: [RelationID: [CrashRecord]] = [:]
    /// The last changes that gave a name to a relation that had to be built first. A compacted state lacks them.
    package private(set) var switches: [NameSwitch] = []
    /// The snapshots that are kept, the newest last.
    package private(set) var snapshots: [SnapshotManifest] = []
    /// The offset of the last accepted compacted state, if there is one.
    package private(set) var foldedAt: Int64?
    /// Records below this offset are no longer needed: an accepted compacted state replaces them, and a second one
    /// follows it. So a reader that is between the two can go on.
    package private(set) var trimmable: Int64?
    /// The compacted states in chunks, and what has followed them.
    package private(set) var chunks = StateChunks.Tally()
    /// The wire version that a node needs to read all relations (``ControlRecord/Change/wire``).
    package private(set) var wire = 1
    /// Whether this build has understood every record in full. If not, this state may lack decisions of a later version
    /// of Dataprism, and must not replace the records as a compacted state.
    package private(set) var isComplete = true
    /// The first change of the catalog that this build has not understood. nil if there is none. It cannot judge any
    /// later change, so its catalog stays as it was before.
    package private(set) var gap: String?
    /// Records that were skipped or rejected, newest last, at most ``rejectionsMax``.
    package private(set) var rejections: [Rejection] = []

    /// Enough to see what went wrong recently.
    package static let rejectionsMax = 100

    /// What this build can run. A table or sink that needs more is not understood.
    package let connectors: ConnectorRegistry

    package init(_ connectors: ConnectorRegistry) { self.connectors = connectors }

    /// Folds the record at `offset`. Offsets may have gaps, because records are trimmed. `size` is its bytes.
    package mutating func apply(_ entry: ControlEntry, offset: Int64, appendTime: Int64, size: Int = 0) -> Verdict {
        precondition(offset >= nextOffset, "control record \(offset) is applied twice")
        nextOffset = offset + 1
        chunks.count(entry, size: size)
        if case .extended = entry { isComplete = false }
        let verdict: Verdict =
            switch entry {
            case .record(.change(let change)): self.change(change, offset: offset, appendTime: appendTime)
            case .record(.suspend(let suspend)): self.suspend(suspend)
            case .record(.resume(let resume)): self.resume(resume)
            case .record(.snapshot(let snapshot)): self.snapshot(snapshot)
            case .record(.trim(let trim)): self.trim(trim)
            case .record(.crash(let crash)): self.crash(crash)
            case .record(.phases(let phases)): self.take(phases)
            case .record(.access(let change)): self.change(access: change, time: appendTime)
            case .record(.cluster(let record)), .extended(let record):
                tooOld(record) ?? cluster.apply(record, offset: offset)
            case .record(.state(let state)): self.adopt(state, offset: offset)
            case .mark(let mark): self.mark(mark, offset: offset, time: appendTime)
            case .chunk: .accepted
            case .unknown(let kind, let version): skip(kind, version)
            case .malformed(let message): .rejected("malformed: \(message)")
            }
        switch verdict {
        case .accepted: accept(entry, offset: offset)
        case .stale(let expected): note(offset, "it expects \(expected), which is out of date")
        case .rejected(let reason): note(offset, reason)
        }
        return verdict
    }

    private mutating func skip(_ kind: String, _ version: Int) -> Verdict {
        isComplete = false
        let reason = "kind \(kind) of version \(version) is not known, or has content that this build cannot read"
        let isChange = [.deploy, .drop, .access].contains(ControlCodec.Kind(rawValue: kind))
        return isChange && member(below: version) == nil ? miss(reason) : .rejected(reason)
    }

    /// Notes that this build has not understood a part of the catalog, and rejects the record.
    private mutating func miss(_ reason: String) -> Verdict {
        isComplete = false
        gap = gap ?? reason
        return .rejected(reason)
    }

    /// Returns why a change that was decided at `version` of the catalog does not count, or nil if that version is
    /// current.
    private mutating func stale(_ version: Int64) -> Verdict? {
        guard version != catalogVersion else { return nil }
        // A record that this build does not know has made that version of the catalog.
        if !isComplete, version > catalogVersion { return miss("version \(version) of the catalog is not known") }
        return .stale(expected: version)
    }

    private mutating func note(_ offset: Int64, _ reason: String) {
        rejections.append(Rejection(offset: offset, reason: reason))
        if rejections.count > Self.rejectionsMax { rejections.removeFirst() }
    }

    private mutating func accept(_ entry: ControlEntry, offset: Int64) {
        // A chunk decides nothing.
        if case .chunk = entry { return }
        version = offset
        var hash = StateHash(self.hash)
        hash.mix(offset)
        if let record = entry.record {
            switch record {
            case .change(let change):
                catalogVersion = offset
                hash.mix(Int64(catalog.nextOperator))
                // Earlier builds hash the whole catalog.
                let isShort: Bool = change.wire >= WireVersions.stateChunks
                for relation in isShort ? change.operations.named(in: catalog) : catalog.ordered {
                    hash.mix(relation.name)
                    hash.mix(relation.sequence)
                }
                if isShort { hash.mix(Int64(catalog.relations.count)) }
            case .suspend, .resume: for id in suspended.keys.sorted() { hash.mix(id.rawValue) }
            case .crash(let crash): hash.mix(crash.time)
            case .access: break
            case .phases:
                // A node of an earlier build would skip the record, so that its fold would differ.
                wire = max(wire, WireVersions.safeDefaults)
            case .snapshot: for snapshot in snapshots { hash.mix(snapshot.epoch) }
            case .trim(let trim):
                // A trim counts as a change of the catalog. Otherwise a view that was planned before the trim would be
                // accepted, and would begin without the deleted records.
                catalogVersion = offset
                hash.mix(trim.below)
            case .cluster(let record):
                // Earlier builds remember all names, so they must be shut out by now.
                if case .join = record, wire >= WireVersions.stateChunks { cluster.forgetOldNames() }
                if case .plan = record { wire = max(wire, WireVersions.moves) }
                cluster.mix(into: &hash)
                switch record {
                case .assign, .place, .moved: cluster.mixAssignment(into: &hash)
                default: break
                }
            case .state:
                trimmable = foldedAt
                foldedAt = offset
            }
        }
        self.hash = hash.value
        switch entry.record {
        case .change, .suspend, .resume, .state: neededPlugins = calledPlugins
        default: break
        }
    }

    // MARK: Compacted states

    /// Starts from a compacted state if nothing was folded yet. Otherwise, checks that it equals this state.
    private mutating func adopt(_ state: CompactedState, offset: Int64) -> Verdict {
        guard version == -1, rejections.isEmpty else { return compare(version: state.version, hash: state.hash) }
        // A bad compacted state leaves a gap in the catalog, because there is nothing else to begin from.
        guard state.version < offset else { return miss("it holds a later version than its offset") }
        if let reason = unknown(state.catalog.ordered, state.nodes) { return miss(reason) }
        var topics: SortedMap<String, Topic> = SortedMap()
        for folded in state.topics {
            guard let topic = folded.topic(connectors) else {
                return miss("topic \"\(folded.name)\" has no valid table")
            }
            topics[folded.name] = topic
        }
        version = state.version
        catalogVersion = state.catalogVersion
        hash = state.hash
        catalog = state.catalog
        catalog.restore(nodes: state.nodes)
        self.topics = topics
        cluster = state.cluster
        suspended = state.suspended ?? [:]
        wire = state.wire ?? 1
        snapshots = state.snapshots ?? []
        crashes = state.traps ?? [:]
        access = state.access ?? Access()
        history = state.history
        return .accepted
    }

    private func compare(version: Int64, hash: UInt64) -> Verdict {
        guard version == self.version else { return .stale(expected: version) }
        return hash == self.hash ? .accepted : .rejected("its hash differs from this node's at that version")
    }

    /// Judges a marker like the compacted state that follows it in chunks.
    private mutating func mark(_ mark: StateChunks.Marker, offset: Int64, time: Int64) -> Verdict {
        if let member: NodeID = member(below: WireVersions.stateChunks) {
            return .rejected("\(member) runs a build that cannot read a compacted state in chunks")
        }
        let verdict: Verdict = compare(version: mark.version, hash: mark.hash)
        guard verdict == .accepted else { return verdict }
        wire = max(wire, WireVersions.stateChunks)
        chunks.begin(at: offset, time: time, relations: catalog.relations.count)
        return .accepted
    }

    /// Starts from a state that was assembled from chunks. The next record to fold is the one after its marker.
    package mutating func begin(with found: StateChunks.Found) -> Verdict {
        let verdict: Verdict = apply(.record(.state(found.state)), offset: found.offset, appendTime: found.time)
        chunks.begin(at: found.offset, time: found.time, relations: catalog.relations.count)
        return verdict
    }

    // MARK: Roles and rights

    private mutating func change(access change: ControlRecord.AccessChange, time: Int64) -> Verdict {
        if let refusal: Verdict = refusal(author: change.author) ?? stale(change.history) { return refusal }
        if let member: NodeID = member(below: WireVersions.access) {
            return .rejected("\(member) runs a build that lets everybody in: upgrade that node first")
        }
        if let member: NodeID = member(below: change.wire) {
            let lack: String =
                change.wire < WireVersions.roleShares
                ? "grant options, rights on columns and row policies"
                : change.wire < WireVersions.safeDefaults
                    ? "this limit" : "the right HISTORY, default privileges and roles' settings"
            return .rejected("\(member) runs a build without \(lack): upgrade that node first")
        }
        var next: Access = access
        do throws(AccessError) {
            try next.apply(change.operations, catalog, time: time)
        } catch {
            return .rejected(error.message)
        }
        (access, wire) = (next, max(wire, change.wire))
        history = change.history ?? history
        return .accepted
    }

    /// Returns the reason if this role cannot own anything.
    private func unfit(owner: String?) -> String? {
        owner.flatMap { access[role: $0] == nil ? "role \"\($0)\" does not exist" : nil }
    }

    // MARK: Changes of the catalog

    private mutating func change(_ record: ControlRecord.Change, offset: Int64, appendTime: Int64) -> Verdict {
        var change: ControlRecord.Change = record
        if let refusal = refusal(author: change.author) ?? stale(change.after) ?? stale(change.history) {
            return refusal
        }
        if let member = member(below: change.wire) {
            return .rejected("\(member) runs a build that cannot read this statement: upgrade that node first")
        }
        guard !change.operations.isEmpty, !change.operations.contains(.drop([])) else {
            return .rejected("nothing to change")
        }
        guard let start = Frontier(token: change.start) else { return .rejected("start is not a frontier") }
        guard change.restoreHistory(from: catalog) else { return .rejected("it names a history that is not there") }
        // The author's build knew the whole change, so anything unknown is a shortcoming of this build.
        if let reason = unknown(change) { return miss(reason) }
        if let reason: String = lackOfPlugins(for: change.operations.deployments.flatMap(\.graph.nodes)) {
            return .rejected(reason)
        }
        if let reason: String = obstacle(inTopicsOf: change.operations) { return .rejected(reason) }
        if let used: Deployment = change.operations.deployments.first(where: { catalog[$0.relation.id] != nil }) {
            return .rejected("relation \"\(used.relation.name)\" exists already")
        }
        var next = self
        next.wire = max(wire, change.wire)
        next.history = change.history ?? history
        next.access.follow(change.operations, catalog)
        var absent: Set<RelationID> = []
        for case .job(.release(let release)) in change.operations {
            absent.formUnion(release.absentRelations.values.map(\.id))
        }
        for (index, operation) in change.operations.enumerated() {
            // One record may have up to 65 536 operations.
            let sequence = offset << 16 + Int64(index)
            let reason: String? =
                switch operation {
                case .create(let deployment):
                    next.add(deployment, change, sequence, start: start, offset: offset, appendTime: appendTime)
                case .drop(let ids): next.drop(ids, keepingRightsOf: absent)
                case .bind(let id, let name, _): next.update(id, operation, naming: name)
                case .setDeadLetters(let id, _), .limit(let id, _), .order(let id, _): next.update(id, operation)
                case .review(let id, _): next.update(id, operation)
                case .index(let id, _, _), .promise(let id, _), .setInactive(let id, _): next.update(id, operation)
                case .setOptions(let id, _, _): next.update(id, operation) ?? next.followOptions(of: id)
                case .alter(let id, let alteration): next.alter(id, alteration)
                case .job(.release(let release)):
                    (change.wire < WireVersions.workflows ? next.catalog.obstacle(to: release) : nil)
                        ?? next.changeSchemas(operation)
                case .dismiss(let id, _): next.dismiss(id, operation)
                case .own(let id, let owner): unfit(owner: owner) ?? next.update(id, operation)
                case .move(let id, let schema, let name, _):
                    next.catalog.lack(ofSchema: schema)
                        ?? next.update(id, operation, naming: Namespace.fullName(name, in: schema))
                case .setSchema(let namespace): unfit(owner: namespace.owner) ?? next.changeSchemas(operation)
                case .connection(let name, let new):
                    unfit(owner: new?.owner) ?? next.catalog.obstacle(toSetting: name, new)
                        ?? next.changeSchemas(operation)
                        ?? (change.wire < WireVersions.topics ? nil : next.reconnect(from: catalog.connections[name]))
                case .deleteTopics, .topicsDeleted: next.changeTopics(operation)
                case .job, .commit, .committed: next.changeSchemas(operation)
                case .dropSchema(let name): next.catalog.obstacle(toDropping: name) ?? next.changeSchemas(operation)
                case .comment(let id, _, _), .addConstraint(let id, _), .dropConstraint(let id, _):
                    next.update(id, operation)
                }
            if let reason { return .rejected(reason) }
        }
        do throws(AccessError) {
            try next.access.finish(change.operations, before: catalog, after: next.catalog)
            if let steps: [AccessOperation] = change.access {
                try next.access.apply(steps, next.catalog, time: appendTime)
            }
        } catch { return .rejected(error.message) }
        for (id, border) in change.borders ?? [:] where next.catalog[id] != nil {
            next.catalog.add(border: border, to: id)
            if let reason: String = next.followOptions(of: id) { return .rejected(reason) }
        }
        for (topic, ends) in change.keyChanges ?? [:] where topics[topic]?.keyChanges.last != ends {
            next.topics[topic]?.keyChanges.append(ends)
        }
        if let made: NameSwitch = NameSwitch(change.operations, version: offset, before: catalog, after: next.catalog) {
            next.switches = switches.suffix(NameSwitch.keptMax - 1) + [made]
        }
        self = next
        return .accepted
    }

    /// Adds one deployment. Returns the reason if it does not fit.
    private mutating func add(
        _ deployment: Deployment, _ change: ControlRecord.Change, _ sequence: Int64, start: Frontier, offset: Int64,
        appendTime: Int64
    ) -> String? {
        var relation = deployment.relation
        let name = relation.name
        guard catalog[named: name] == nil, catalog[relation.id] == nil else {
            return "relation \"\(name)\" exists already"
        }
        for dependency in relation.dependencies where catalog[dependency] == nil {
            return "\"\(name)\" reads relation \"\(dependency.label)\", which does not exist"
        }
        if let reason = unfit(deployment) ?? unfit(owner: relation.owner) { return reason }
        if let reason: String = catalog.lack(ofSchema: relation.schemaName) { return reason }
        if let schema: TableSchema = relation.schema {
            if let reason = add(schema, of: deployment, change, start: start, offset: offset, appendTime: appendTime) {
                return reason
            }
        }
        relation.sequence = sequence
        relation.since = catalog.since(deployment)
        catalog.apply(Deployment(relation: relation, graph: deployment.graph))
        return nil
    }

    private mutating func add(
        _ schema: TableSchema, of deployment: Deployment, _ change: ControlRecord.Change, start: Frontier,
        offset: Int64,
        appendTime: Int64
    ) -> String? {
        let source = deployment.graph.nodes.first { node in
            if case .source(let table) = node.kind { return table == schema.id }
            return false
        }
        guard let source else { return "table \"\(schema.name)\" has no source operator" }
        let plan: TopicPlan
        let files = topics[schema.topic]?.files ?? change.files[schema.topic] ?? []
        do throws(OptionError) {
            plan = try connectors.plan(of: schema, found: files)
        } catch {
            return error.description
        }
        if topics[schema.topic] == nil {
            guard let partitionCount = change.partitions[schema.topic], partitionCount > 0 else {
                return "topic \"\(schema.topic)\" has no number of partitions"
            }
            let frontierName = plan.origin.isStored ? schema.topic : "\(schema.topic)@\(offset)"
            topics[schema.topic] = Topic(
                plan: plan, frontierName: frontierName, partitionCount: partitionCount, createdVersion: offset,
                createdTime: appendTime, tables: [])
            topics[schema.topic]?.files = files
        }
        guard var topic = topics[schema.topic] else { preconditionFailure("topic \(schema.topic) was just added") }
        let former: Topic.Table? = topic.tables.first { $0.schema.id == deployment.relation.inheritance?.from }
        guard topic.plan.origin == plan.origin || former?.schema.readsTopic(likeNext: schema) == true else {
            return
                "topic \"\(schema.topic)\" is read by \"\(topic.tables.first?.schema.name ?? "")\" with other options"
        }
        if let partitions = plan.partitions, partitions != topic.partitionCount {
            return "topic \"\(schema.topic)\" has \(topic.partitionCount) partitions, not \(partitions)"
        }
        if connectors.hasTask(schema), former == nil,
            let other = topic.tables.first(where: { connectors.hasTask($0.schema) })
        {
            return "topic \"\(schema.topic)\" is written by the connector of \"\(other.schema.name)\""
                + (!catalog.standsBy(other.schema.id)
                    ? "" : ", which a release keeps; run dataprism release finish or rollback first")
        }
        var starts: [Int: Int64] = [:]
        for partition in 0..<topic.partitionCount {
            // A new table skips the records that may be deleted, whether they are gone already or not.
            let offset = max(start[TopicPartition(topic.frontierName, partition)], topic.trimmed[partition] ?? 0)
            if offset > 0 { starts[partition] = offset }
        }
        var table: Topic.Table = Topic.Table(schema: schema, node: source.id, start: former?.start ?? starts)
        if deployment.relation.inheritance?.keepsTimes == true || schema.timeRules != nil {
            (table.highest, table.origins) = (former?.highest, former?.origins)
        }
        topic.tables.append(table)
        topics[schema.topic] = topic
        return nil
    }

    /// Returns this state with the dropped tables put back that a sink's former inputs have read. Only a replay may use
    /// the result.
    func withFormerTables(of sink: Relation) -> ControlState {
        var state: ControlState = self
        for table in sink.history?.inputs.flatMap({ $0.tables ?? [] }) ?? [] {
            var former: Deployment = table.deployment
            guard let schema: TableSchema = former.relation.schema, state.catalog[schema.id] == nil,
                topics[schema.topic].map({ $0.createdVersion <= former.relation.sequence >> 16 }) == true,
                let source: GraphNode = former.graph.nodes.first(where: { $0.kind == .source(table: schema.id) })
            else { continue }
            former.relation.setInactive(InactiveVersion(.previous, serving: nil), in: schema.id.rawValue)
            former.relation.inheritance = nil
            state.catalog.apply(former)
            state.topics[schema.topic]?.tables.append(Topic.Table(schema: schema, node: source.id, start: table.start))
        }
        return state
    }

    /// Returns the reason if the relations cannot go.
    private mutating func drop(_ dropped: [RelationID], keepingRightsOf kept: Set<RelationID>) -> String? {
        let ids: Set<RelationID> = Set(dropped)
        for id in dropped {
            guard catalog[id] != nil else { return "relation \"\(id.label)\" does not exist" }
            for reader in catalog.readers(of: id) where !ids.contains(reader) {
                return "\"\(catalog.name(of: reader))\" depends on \"\(catalog.name(of: id))\""
            }
        }
        let gone: [Relation] = dropped.compactMap { catalog[$0] }
        access.forget(gone.filter { !kept.contains($0.id) })
        catalog.remove(ids)
        for id in ids { (crashes[id], suspended[id]) = (nil, nil) }
        for name in gone.compactMap(\.schema?.topic) {
            guard var topic: Topic = topics[name] else { continue }
            topic.tables.removeAll { ids.contains($0.schema.id) }
            topics[name] = topic.tables.isEmpty ? nil : topic
        }
        return nil
    }

    /// Returns the reason if the relation is not there, or cannot have the name.
    mutating func update(_ id: RelationID, _ operation: CatalogOperation, naming name: String? = nil) -> String? {
        guard catalog[id] != nil else { return "relation \"\(id.label)\" does not exist" }
        if let name, catalog[named: name] != nil { return "relation \"\(name)\" exists already" }
        catalog.apply(operation)
        return nil
    }

    private mutating func changeTopics(_ operation: CatalogOperation) -> String? {
        catalog.apply(operation)
        if case .topicsDeleted(let names) = operation { access.forget(topics: names) }
        return nil
    }

    private mutating func changeSchemas(_ operation: CatalogOperation) -> String? {
        if case .job(.release(let release)) = operation { access.follow(release, catalog) }
        catalog.apply(operation)
        access.forgetSchemas(besides: catalog.namespaces.values.map(\.id))
        access.forgetConnections(besides: catalog.connections.values.map(\.id))
        return nil
    }

    // MARK: Suspend

    private mutating func suspend(_ suspend: ControlRecord.Suspend) -> Verdict {
        if let refusal = refusal(author: suspend.author) { return refusal }
        guard !suspend.views.isEmpty else { return .rejected("nothing to suspend") }
        for (id, sequence) in suspend.views {
            let name: String = catalog.name(of: id)
            guard let relation = catalog[id], relation.sequence == sequence else {
                return .rejected("view \"\(name)\" no longer exists")
            }
            if relation.schema != nil { return .rejected("\"\(name)\" is a table") }
            guard suspended[id] == nil else { return .rejected("view \"\(name)\" is suspended already") }
        }
        for name in suspend.views.keys { suspended[name] = Suspension(epoch: suspend.epoch, reason: suspend.reason) }
        for name in suspend.views.keys { crashes[name] = nil }
        return .accepted
    }

    private mutating func resume(_ resume: ControlRecord.Resume) -> Verdict {
        if let refusal = refusal(author: resume.author) { return refusal }
        guard !resume.views.isEmpty else { return .rejected("nothing to resume") }
        for name in resume.views where suspended[name] == nil {
            return .rejected("\"\(catalog.name(of: name))\" is not suspended")
        }
        for name in resume.views { suspended[name] = nil }
        return .accepted
    }

    private mutating func crash(_ crash: CrashRecord) -> Verdict {
        guard readsSnapshots else {
            return .rejected("a node runs a build that does not count crashes: upgrade that node first")
        }
        let names = crash.relations.filter { name in
            catalog[name]?.isMaintained == true && suspended[name] == nil
        }
        guard !names.isEmpty else { return .rejected("the crash was not in a view that is still running") }
        for name in names {
            let earlier = crashes[name] ?? []
            if earlier.count < 2, !earlier.contains(crash) { crashes[name] = earlier.filter(crash.repeats) + [crash] }
        }
        return .accepted
    }

    // MARK: Snapshots

    private mutating func snapshot(_ record: ControlRecord.Snapshot) -> Verdict {
        if let made = record.made, made.imported != nil { return bringBack(made) }
        if let refusal = refusal(author: record.author) { return refusal }
        for epoch in record.gone where !snapshots.contains(where: { $0.epoch == epoch }) {
            return .rejected("there is no snapshot of epoch \(epoch)")
        }
        var kept = snapshots
        if let made = record.made {
            guard readsSnapshots else { return .rejected("a node runs a build that cannot begin from snapshots") }
            // An earlier driver may finish its snapshot late. That snapshot is refused, because its files may be gone.
            if let newest = snapshots.last, made.epoch <= newest.epoch || made.term < newest.term {
                return .stale(expected: made.epoch.rawValue)
            }
            guard made.files.first == made.epoch, Frontier(token: made.frontier) != nil else {
                return .rejected("it names no files or no frontier")
            }
            if made.files.count > 1,
                !snapshots.contains(where: {
                    $0.epoch == made.files[1] && $0.run == made.earlierRun(of: $0.epoch)?.name ?? made.run
                })
            {
                return .rejected("the snapshot that it adds to is no longer kept")
            }
            kept.append(made)
        }
        kept.removeAll { record.gone.contains($0.epoch) }
        if kept.isEmpty,
            let topic = orderedTopics.first(where: { !$0.trimmed.isEmpty && hasConsumers($0) || needsSnapshot($0) })
        {
            return .rejected(
                "it is the last one, and what it knows of topic \"\(topic.plan.name)\" cannot be read from the log again"
            )
        }
        snapshots = kept
        return .accepted
    }

    /// An imported snapshot counts if a start can go on from it. It needs no author, because no node may be left.
    private mutating func bringBack(_ manifest: SnapshotManifest) -> Verdict {
        guard readsSnapshots else { return .rejected("a node runs a build that cannot begin from snapshots") }
        guard manifest.files.first == manifest.epoch, let frontier = Frontier(token: manifest.frontier) else {
            return .rejected("it names no files or no frontier")
        }
        let name = "snapshot of epoch \(manifest.epoch)"
        if let place = snapshots.firstIndex(where: { $0.epoch == manifest.epoch }) {
            guard snapshots[place].run == manifest.run else { return .rejected("the log has another \(name)") }
            snapshots[place].imported = manifest.imported
            return .accepted
        }
        func tooOld(_ reason: String) -> Verdict {
            .rejected("the log cannot go on from the \(name): \(reason); import a newer one")
        }
        for topic in orderedTopics where needsSnapshot(topic) {
            for partition in topic.partitions {
                guard let end = topic.trimmed[partition.partition], end > frontier[partition] else { continue }
                return tooOld("records \(frontier[partition]) to \(end - 1) of \(partition) were deleted")
            }
        }
        let missing = Set(catalog.ordered.filter { !manifest.keeps($0) }.map(\.id))
        if let table = cutTable(neededFor: dependents(of: missing)) {
            return tooOld(
                "it lacks relations that read \"\(catalog.name(of: table))\", whose first records were deleted")
        }
        snapshots = (snapshots + [manifest]).sorted { $0.epoch < $1.epoch }
        return .accepted
    }

    /// Whether all members write snapshots and can begin from them.
    private var readsSnapshots: Bool { member(below: WireVersions.snapshots) == nil }

    /// Accepts the deletion of records if every start that is possible from now on begins after them.
    private mutating func trim(_ trim: ControlRecord.Trim) -> Verdict {
        if let refusal = refusal(author: trim.author) { return refusal }
        guard let below = Frontier(token: trim.below), !below.offsets.isEmpty else {
            return .rejected("it names no offsets")
        }
        if let member = member(below: WireVersions.snapshots) {
            return .rejected("\(member) runs a build that would miss the records: upgrade that node first")
        }
        for partition in below.partitions {
            guard let topic = topic(inFrontiers: partition.topic), partition.partition < topic.partitionCount
            else { return .rejected("no table reads \(partition)") }
            if !topic.plan.origin.isStored, let member = member(below: WireVersions.topics) {
                return .rejected(
                    "\(member) runs a build that needs all records of an external table: upgrade that node first")
            }
            // The records of an external table are gone anyway. A view that no snapshot has then fails alone.
            let readers = readers(ofTopic: topic.plan.name).filter {
                topic.plan.origin.isStored || catalog[$0].flatMap { snapshots.last?.keeps($0) } != false
            }
            if let reason = need(of: partition, below: below[partition], by: readers) { return .rejected(reason) }
        }
        for partition in below.partitions {
            guard var topic = topic(inFrontiers: partition.topic) else { continue }
            if !topic.plan.origin.isStored { wire = max(wire, WireVersions.topics) }
            let (number, end) = (partition.partition, max(topic.trimmed[partition.partition] ?? 0, below[partition]))
            for (index, table) in topic.tables.enumerated() where end > topic.start(of: table)[number] ?? 0 {
                catalog.cut(table.schema.id, upTo: trim.time ?? 0)
                if let origins: Origins = trim.origins?[table.schema.id]?[number] {
                    topic.tables[index].origins = (table.origins ?? [:]).merging([number: origins]) { $1 }
                }
                guard let time = trim.highest?[table.schema.id]?[number] else { continue }
                topic.tables[index].highest = (table.highest ?? [:]).merging([number: time]) { $1 }
            }
            topic.trimmed[number] = end
            // If nobody reads the topic yet, the rows of its tables without keys are just the records that are left.
            // Later views begin with those.
            if readers(ofTopic: topic.plan.name).isEmpty {
                for index in topic.tables.indices where topic.tables[index].schema.primaryKey.isEmpty {
                    topic.tables[index].start[number] = max(topic.tables[index].start[number] ?? 0, end)
                }
            }
            topics[topic.plan.name] = topic
        }
        wire = max(wire, WireVersions.snapshots)
        return .accepted
    }
}
