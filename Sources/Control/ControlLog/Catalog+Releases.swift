internal import Cluster
package import Dataflow

// A release is a deployed change of the pipeline's SQL. It builds new versions of tables, views and sinks beside the
// versions that serve queries, and then switches the names over. The release is open until that switch, and each
// relation that it changes is one of its members.
//
// The code that checks and applies a change of the catalog must treat releases specially. These helpers tell it whether
// a relation belongs to an open release, whether another open release is in the way, which versions must be built
// again, and whether a change switches versions.

extension CatalogState {
    /// Whether the relation is a new version that has never served.
    package func isInOpenRelease(_ id: RelationID) -> Bool {
        standsBy(id) && releases.open.contains { $0.members.contains { $0.new?.id == id } }
    }

    /// Returns why this release is refused under the rule of earlier Dataprism versions, which allow only one open
    /// release at a time. Returns nil if no other release or replay is in the way.
    func obstacle(to release: Release) -> String? {
        let open: [JobRecord] = releases.jobs.filter { $0.release?.isOpen == true || $0.replay?.state == .replaying }
        guard release.isOpen, let other: JobRecord.Head = open.map(\.head).first(where: { $0.number != release.number })
        else { return nil }
        return "release \(other.number) (\(other.source)) of \"\(other.begun.user)\" is not over"
    }
}

extension Release {
    /// Returns the member's version that does not serve: the new version before the switch, and the old one after it.
    func standing(_ member: Member) -> Version? { state == .switched ? member.old : member.new }

    /// The relations whose only version must be built again, by their index among the members.
    var absentRelations: [Int: Relation] {
        var absent: [Int: Relation] = [:]
        for (place, member) in members.enumerated() where member.old == nil || member.new == nil {
            absent[place] = standing(member)?.outdated
        }
        return absent
    }
}

extension [CatalogOperation] {
    var onlyCreate: Bool { allSatisfy { if case .create = $0 { true } else { false } } }

    /// Whether these operations make other versions of relations serve queries, or give a sink another input.
    package var switchVersions: Bool {
        contains { operation in
            switch operation {
            case .create(let new): new.relation.history != nil
            case .job(.release(let own)): own.isKept && !own.isOpen
            default: false
            }
        }
    }
}

extension WireVersions {
    /// The wire version that a node needs for several open releases, versions that are built again, and commits with a
    /// journal.
    package static let workflows: Int = 10
}
