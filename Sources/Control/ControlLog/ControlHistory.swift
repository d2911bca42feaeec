package import Actors
internal import Cluster
package import Dataflow
internal import Log

/// An administrator who wonders why a node was removed, or when a view was dropped, finds the answer in the control
/// log, which records every decision of the cluster. This type turns each of its records into a readable entry that
/// says who did what, when and why, even if the record was refused.
///
/// `ControlLog` passes the records in order. Records name nodes and relations by id, so this type applies them to a
/// ``ControlState`` of its own, and looks up the names that were valid at each moment. It does no I/O.
package struct ControlHistory: Sendable {
    package struct Entry: Hashable, Sendable, Codable {
        package var offset: Int64
        /// Microseconds since 1970, when the record was appended.
        package var time: Int64
        package var kind: String
        /// The node that appended the record. Empty if the record does not say.
        package var who: String
        package var what: String
        package var why: String
        /// Why the record did not count. nil if it did.
        package var refusal: String?
    }

    /// The state after the records seen so far.
    package private(set) var state: ControlState

    package init(_ connectors: ConnectorRegistry) { state = ControlState(connectors) }

    /// Starts from a state that was assembled from chunks, and returns the entry for its marker.
    package mutating func begin(with found: StateChunks.Found) -> Entry {
        let verdict: ControlState.Verdict = state.begin(with: found)
        return Entry(
            offset: found.offset, time: found.time, kind: "state", who: "",
            what: "the compacted state at version \(found.state.version)", why: "",
            refusal: verdict == .accepted ? nil : state.rejections.last?.reason)
    }

    /// Applies the next record to ``state``, and returns its description.
    package mutating func add(_ entry: ControlEntry, offset: Int64, appendTime: Int64) -> Entry {
        let before: ClusterState = state.cluster
        let catalog: CatalogState = state.catalog
        let verdict = state.apply(entry, offset: offset, appendTime: appendTime)
        var line = Entry(offset: offset, time: appendTime, kind: "", who: "", what: "", why: "", refusal: nil)
        switch entry {
        case .unknown(let kind, let version):
            line.kind = kind
            line.what = "a kind of version \(version) that this build does not know"
        case .malformed(let message):
            line.kind = "malformed"
            line.what = message
        case .mark(let mark):
            line.kind = "state"
            line.what = "the compacted state at version \(mark.version)"
        case .chunk(let chunk):
            line.kind = StateChunks.chunkKind
            line.what = "\(chunk.header.number + 1) of \(chunk.header.count)"
        case .record(let record):
            describe(record, before: before, catalog, offset: offset, into: &line)
        case .extended(let record):
            describe(.cluster(record), before: before, catalog, offset: offset, into: &line)
        }
        switch verdict {
        case .accepted: break
        case .stale(let expected): line.refusal = "it expects \(expected), which was out of date"
        case .rejected(let reason): line.refusal = reason
        }
        return line
    }

    private func describe(
        _ record: ControlRecord, before: ClusterState, _ catalog: CatalogState, offset: Int64, into line: inout Entry
    ) {
        switch record {
        case .change(let change):
            line.kind = change.operations.onlyCreate ? "deploy" : change.operations.onlyDrop ? "drop" : "change"
            line.who = name(change.author, before)
            line.what = change.operations.map { $0.text(catalog, withVerb: line.kind == "change") }
                .joined(separator: ", ")
            line.why = why(askedOf: change.askedOf, before)
        case .suspend(let suspend):
            line.kind = "suspend"
            line.who = name(suspend.author, before)
            line.what = catalog.names(of: suspend.views.keys).joined(separator: ", ")
            line.why = suspend.reason
        case .resume(let resume):
            line.kind = "resume"
            line.who = name(resume.author, before)
            line.what = catalog.names(of: resume.views).joined(separator: ", ")
            line.why = why(askedOf: resume.askedOf, before)
        case .snapshot(let snapshot):
            line.kind = "snapshot"
            line.who = name(snapshot.author, before)
            let gone = snapshot.gone.map { "\($0)" }.joined(separator: ", ")
            line.what = [
                snapshot.made.map { "of epoch \($0.epoch)" } ?? "", gone.isEmpty ? "" : "no longer of \(gone)",
            ].filter { !$0.isEmpty }.joined(separator: ", ")
            if snapshot.made?.imported != nil { line.why = "an operator imported it" }
        case .trim(let trim):
            line.kind = "trim"
            line.who = name(trim.author, before)
            line.what =
                Frontier(token: trim.below)?.offsets.sorted { $0.key < $1.key }
                .map { "\($0.key) below \($0.value)" }.joined(separator: ", ") ?? trim.below
        case .crash(let crash):
            line.kind = "trap"
            line.what = "\(catalog.names(of: crash.relations).joined(separator: ", ")) at \(crash.place)"
        case .phases(let phases):
            line.kind = "phases"
            line.who = name(phases.author, before)
            line.what = phases.steps.map { "\($0.topic) is \($0.phase.rawValue)" }.joined(separator: ", ")
        case .access(let change):
            line.kind = "access"
            line.who = name(change.author, before)
            line.what = change.operations.map { $0.text(catalog) }.joined(separator: ", ")
        case .state(let folded):
            line.kind = "state"
            line.what = "the compacted state at version \(folded.version)"
        case .cluster(let record):
            line.who = name(record.author, before)
            describe(record, before: before, offset: offset, into: &line)
        }
    }

    private func describe(_ record: ClusterRecord, before: ClusterState, offset: Int64, into line: inout Entry) {
        switch record {
        case .found(let found):
            line.kind = "found"
            line.what = "cluster \(found.id)"
        case .join(let join):
            line.kind = "join"
            line.who = "\(NodeID(join.name, Incarnation(offset)))"
            line.what =
                "at \(join.description.cluster) with \(join.description.workers) workers"
                + (join.description.zone.isEmpty ? "" : " in zone \(join.description.zone)")
            line.why = join.after == nil ? "new" : "it was a member before"
        case .admit(let admit):
            line.kind = "admit"
            line.what = name(admit.incarnation, before)
            line.why = "it and the coordinator can reach each other"
        case .leave(let leave):
            line.kind = "leave"
            line.what = name(leave.author, before)
            line.why = leave.reason
        case .remove(let remove):
            line.kind = "remove"
            line.what = name(remove.incarnation, before)
            line.why = remove.reason
        case .lead(let lead):
            line.kind = "lead"
            line.what = "term \(lead.term)"
            line.why = lead.reason
        case .assign(let assign):
            line.kind = "assign"
            line.what = describe(assign.assignment, before: before.assignment)
            line.why = assign.reason
        case .drain(let drain):
            line.kind = drain.isDraining ? "drain" : "undrain"
            line.what = name(drain.incarnation, before)
            line.why = drain.reason
        case .moveLead(let move):
            line.kind = "move-lead"
            line.what = "to \(name(move.to, before))"
            line.why = move.reason
        case .place(let place):
            line.kind = "place"
            line.what = place.tasks.map { "\(state.name(ofTask: $0.task)) on \($0.node)" }.joined(
                separator: ", ")
            line.why = place.reason
        case .rebalance(let rebalance):
            line.kind = "rebalance"
            line.why = rebalance.reason
        case .plan(let plan):
            line.kind = "move"
            line.what =
                before.assignment.map { plan.target.transfers(from: $0).map(\.description).joined(separator: ", ") }
                ?? ""
            line.why = plan.reason
        case .moved(let moved):
            line.kind = "moved"
            line.what =
                moved.done != nil
                ? "all vnodes"
                : moved.next != nil
                    ? "the nodes change"
                    : "\(zip(moved.owners, before.assignment?.owners ?? []).count { $0 != $1 }) more vnodes"
            line.why = moved.obstacle.map { "it waits: \($0)" } ?? before.move?.reason ?? ""
        }
    }

    private func describe(_ assignment: Assignment, before: Assignment?) -> String {
        guard assignment.flaw == nil else { return "" }
        let shares = assignment.nodes.map { "\($0.name) \(assignment.vnodes(of: $0).count)" }
        let moves: Int = before.map { AssignmentPlanner.moves(from: $0, to: assignment) } ?? 0
        return "vnodes: " + shares.joined(separator: ", ") + (moves > 0 ? "; \(moves) change their owner" : "")
    }

    private func why(askedOf node: Incarnation?, _ cluster: ClusterState) -> String {
        node.map { "requested at \(name($0, cluster))" } ?? ""
    }

    private func name(_ incarnation: Incarnation?, _ cluster: ClusterState) -> String {
        guard let incarnation else { return "" }
        let node = cluster.registration(incarnation)?.node ?? cluster.past.first { $0.incarnation == incarnation }
        return node.map { "\($0)" } ?? "incarnation \(incarnation)"
    }
}

extension CatalogOperation {
    /// Describes the operation for the history and the audit log.
    package func text(_ catalog: any CatalogView, withVerb: Bool = true) -> String {
        switch self {
        case .create(let deployment): (withVerb ? "create " : "") + deployment.relation.name
        case .drop(let ids): (withVerb ? "drop " : "") + ids.map(catalog.name(of:)).joined(separator: ", ")
        case .bind(let id, let name, _): "rename \(catalog.name(of: id)) to \(name)"
        case .setDeadLetters(let id, let areDropped):
            "keep dead letters of \(catalog.name(of: id)) " + (areDropped ? "as long as their records" : "for ever")
        case .order(let id, let orders) where orders.resetAt != catalog.state[id]?.orders?.resetAt:
            "reset \(catalog.name(of: id))"
        case .order(let id, let orders) where orders.accepted != catalog.state[id]?.orders?.accepted:
            "accept changes of the other side of \(catalog.name(of: id))"
        case .order(let id, let orders):
            (orders.isPaused ? "pause " : "run ") + catalog.name(of: id)
                + (orders.skipped.map { " without row \($0)" } ?? "")
        case .own(let id, let owner): "give \(catalog.name(of: id)) to \(owner ?? Access.admin)"
        case .move(let id, let schema, _, _): "move \(catalog.name(of: id)) to schema \(schema)"
        case .setSchema(let namespace):
            "\(catalog.state.namespaces[namespace.name] == nil ? "create" : "change") schema \(namespace.name)"
        case .connection(let name, let connection):
            "\(connection == nil ? "drop" : catalog.state.connections[name] == nil ? "create" : "change") connection \(name)"
        case .deleteTopics(let names): "delete topics \(names.joined(separator: ", "))"
        case .topicsDeleted(let names): "\(names.count) topics are deleted"
        case .commit(let commit): "transaction \(commit.id) is committed"
        case .committed(let id): "the rows of transaction \(id) are written"
        case .dropSchema(let name): "drop schema \(name)"
        case .comment(let id, _, _): "comment on \(catalog.name(of: id))"
        case .addConstraint(let id, let constraint): "add constraint \(constraint.name) to \(catalog.name(of: id))"
        case .alter(let id, _): "alter \(catalog.name(of: id)) in place"
        case .setOptions(let id, _, _): "set options of \(catalog.name(of: id))"
        case .job(let job): "release \(job.head.number) (\(job.head.source)) is \(job.state)"
        case .setInactive(let id, let inactive): "\(catalog.name(of: id)) \(inactive == nil ? "serves" : "stands by")"
        case .dismiss(let id, let amendment): "dismiss \(amendment.void.count) dead letters of \(catalog.name(of: id))"
        case .dropConstraint(let id, let name): "drop constraint \(name) of \(catalog.name(of: id))"
        case .index(let id, let name, let index):
            "\(index == nil ? "drop" : "create") index \(name) on \(catalog.name(of: id))"
        case .review(let id, let review):
            "check \(catalog.name(of: id)) for corrected faults\(review.obstacle.map { ": \($0)" } ?? "")"
        case .promise(let id, let freshness):
            "promise \(freshness.map { "a freshness of \(Double($0) / 1e6) s" } ?? "nothing") for \(catalog.name(of: id))"
        case .limit(let id, let bytes):
            "limit \(catalog.name(of: id)) to \(bytes.map { "\($0) bytes" } ?? "the node's memory")"
        }
    }
}
