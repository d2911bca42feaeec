internal import Cluster
package import Dataflow

extension CatalogState {
    /// Whether it is a new version that has never served.
    package func isInOpenRelease(_ id: RelationID) -> Bool {
        standsBy(id) && releases.open.contains { $0.members.contains { $0.new?.id == id } }
    }

    /// Why the fold of an earlier build, which knows one open release, refuses this record. nil if it does not.
    func obstacle(to release: Release) -> String? {
        let open: [JobRecord] = releases.jobs.filter { $0.release?.isOpen == true || $0.replay?.state == .replaying }
        guard release.isOpen, let other: JobRecord.Head = open.map(\.head).first(where: { $0.number != release.number })
        else { return nil }
        return "release \(other.number) (\(other.source)) of \"\(other.begun.user)\" is not over"
    }
}

extension Release {
    /// The version that does not serve.
    func standing(_ member: Member) -> Version? { state == .switched ? member.old : member.new }

    /// By their places among the members, the relations whose only version is to be built again.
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

    /// Whether they let other versions serve, or give a sink another input.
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
    /// What a node must speak for several open releases, versions that are built again, and commits with a journal.
    package static let workflows: Int = 10
}
