package import Dataflow

// A *release* is a deployed change of the pipeline's SQL. Beside the active (*serving*) version of each relation that
// it changes, it keeps an inactive *other version*: the new one until it switches, and then the old one, for a
// rollback. Two releases may touch the same relations, as when two developers each prepare a change of one view. They
// are then *rivals*: once one takes effect, the other's inactive versions are based on outdated definitions.
//
// This file detects such overlaps, and builds the catalog operations and notices by which a rival gives way. Usually
// the rival ends. If the winning release only recomputes data or follows a source's schema change, the rival's inactive
// versions are dropped and built again instead.

extension Release {
    /// The version that is inactive, and the one that serves.
    package func sides(of member: Member) -> (standing: Version?, serving: Version?) {
        state == .switched ? (member.old, member.new) : (member.new, member.old)
    }

    /// Whether the release only computes relations again and changes no definition, as after a correction of records.
    /// Its old versions may then hand their state over.
    package var onlyRebuilds: Bool {
        keep == 0 && members.contains { $0.change == .rebuilt }
            && members.allSatisfy { $0.change == .rebuilt || $0.change == .follows }
    }

    /// Whether the releases that overlap with this one build their other versions again, and need not end.
    package var keepsRivals: Bool { onlyRebuilds || terms?.followsSource == true }

    /// Whether this release ends without a notice when another release needs its relations. A release that follows a
    /// source's schema change does not, as long as it keeps old versions with data that the change has removed.
    package var yields: Bool { keepsRivals && (state != .switched || keep == 0) }

    /// Whether the release switches by itself as soon as it is built, and has not done so yet.
    package var isRunning: Bool { isAutomatic && isOpen }

    package func overlaps(_ other: Release, _ catalog: Catalog) -> Bool {
        JobRecord.release(self).overlaps(.release(other), catalog)
    }
}

extension JobRecord {
    /// Whether the job changes relations, and is soon over by itself.
    package var isRunning: Bool { release?.isRunning == true || replay?.state == .replaying }

    private var names: Set<String> { Set(members.flatMap { [$0.old?.name, $0.new?.name] }.compactMap { $0 }) }

    private var files: Set<String> { Set([release?.file, release?.formerFile].compactMap { $0?.name }) }

    /// Whether another job cannot stay as it is once this one takes effect or is rolled back.
    package func overlaps(_ other: JobRecord, _ catalog: Catalog) -> Bool {
        guard other.head.number != head.number else { return false }
        guard files.isDisjoint(with: other.files), names.isDisjoint(with: other.names) else { return true }
        let own: Set<RelationID> = Set(
            members.filter { $0.change != .renamed }.flatMap { [$0.old?.id, $0.new?.id] }.compactMap { $0 })
        return other.members.contains { member in
            let (version, serving): (Release.Version?, Release.Version?) =
                other.release?.sides(of: member) ?? (member.new, nil)
            // The version is also compared by its id, because it may have been renamed since.
            if serving?.id.map(own.contains) == true { return true }
            let relation: Relation? = version?.outdated ?? version?.id.flatMap { catalog[$0] }
            return member.change != .renamed && relation?.dependencies.contains(where: own.contains) == true
        }
    }
}

/// Several releases may be under way at once. Only those that overlap have to give way to each other.
extension Catalog {
    /// The most releases that may be staged at once, and the most that may keep their other versions after a switch.
    package static let keptReleasesMax: Int = 40

    /// The kept releases that give way when this one switches or is rolled back.
    package func rivals(of release: Release) -> [Release] {
        // The versions from before a transaction serve until it has taken effect.
        releases.kept.filter { release.overlaps($0, self) && !(releases[release.number] == nil && isUncommitted($0)) }
    }

    /// A job that overlaps with this release, and must be over before it takes a step.
    package func running(beside release: Release) -> JobRecord? {
        let own: JobRecord = .release(release)
        return releases.jobs.first { $0.isRunning && (own.overlaps($0, self) || $0.overlaps(own, self)) }
    }

    /// The change that must come before a switch or a rollback. It ends the rivals. If the release changes no logic, it
    /// only drops their other versions, which are then built again.
    package func makingWay(for release: Release) -> [CatalogOperation] {
        let cause: String = "release \(release.number) (\(release.source))"
        return giving(wayTo: cause, rivals(of: release), keeps: release.keepsRivals)
    }

    /// Returns the operations that end these releases. With `keeps`, a release stays if its other version can be built
    /// again.
    package func giving(wayTo cause: String, _ others: [Release], keeps: Bool) -> [CatalogOperation] {
        var rest: Catalog = self
        var all: [CatalogOperation] = []
        for other in others {
            let operations: [CatalogOperation]
            if other.yields {
                operations = rest.ending(other)
            } else if !keeps {
                operations = rest.ending(other, note: other.isOpen ? "\(cause) came first; stage it again" : nil)
            } else if let obstacle: String = rest.obstacle(toRebuilding: other) {
                operations = rest.ending(other, note: "\(cause) has dropped its other version: \(obstacle)")
            } else {
                operations = rest.settingAside(other)
            }
            for operation in operations { rest.apply(operation) }
            all += operations
        }
        return all
    }

    /// Why the other version of a release cannot be built again. nil if it can.
    ///
    /// - Parameter copied: versions of tables that will begin with copies of the rows, and so need no old record.
    package func obstacle(toRebuilding release: Release, besides copied: [RelationID] = []) -> String? {
        for member in release.members where member.change != .renamed {
            let (own, serving): (Release.Version?, Release.Version?) = release.sides(of: member)
            guard let relation: Relation = own?.id.flatMap({ self[$0] }) else { continue }
            if let present: Relation = serving?.id.flatMap({ self[$0] }),
                copied.contains(relation.id) || present.cut == nil && present.hasCopies(unknownTo: relation)
            {
                let kept = Set(present.columnNames(in: relation).values)
                guard release.state == .switched,
                    let lost = relation.columns.first(where: { $0.generated == nil && !kept.contains($0.name) })
                else { continue }
                return "the present rows of \"\(member.name)\" lack its column \"\(lost.name)\""
            }
            if relation.cut != nil || readsDeletedRecords(relation) {
                return "its version of \"\(member.name)\" was made of records that were deleted"
            }
            let topic: String? = serving?.id.flatMap { self[$0]?.schema?.topic }
            // Only a version with a successor on its topic can be made again as it was.
            if let table: TableSchema = relation.schema, table.topic != topic, release.state == .switched {
                return "it has dropped table \"\(member.name)\", or given it another topic"
            }
        }
        return nil
    }

    package func readsDeletedRecords(_ relation: Relation, besides tables: [RelationID] = []) -> Bool {
        relation.dependencies.compactMap { self[$0] }.contains {
            $0.isInlined ? readsDeletedRecords($0, besides: tables) : $0.lostRows != nil && !tables.contains($0.id)
        }
    }

    /// Drops the versions that are inactive. The record keeps what ``OtherVersion`` needs to build them again.
    package func settingAside(_ release: Release) -> [CatalogOperation] {
        let places: [Int] = release.members.indices.filter { release.members[$0].change != .renamed }
        var named: Catalog = self
        for case let id? in places.map({ release.sides(of: release.members[$0]).serving?.id }) {
            named.apply(.move(id, schema: "previous", name: id.rawValue, statement: ""))
        }
        var standing: [(place: Int, version: Release.Version, id: RelationID)] = []
        for place in places {
            guard let own: Release.Version = release.sides(of: release.members[place]).standing,
                let relation: Relation = own.id.flatMap({ self[$0] })
            else { continue }
            named.apply(.move(relation.id, schema: own.schema, name: own.localName, statement: relation.statement))
            standing.append((place, own, relation.id))
        }
        guard !standing.isEmpty else { return [] }
        var record: Release = release
        for case (let place, var version, let id) in standing {
            version.outdated = self[id]
            version.statement = named[id]?.statementForRelease(in: named) ?? ""
            record.set(standing: version, at: place)
        }
        return dropping(standing.map(\.id)) + [.release(record)]
    }
}

extension Release {
    package mutating func set(standing version: Version, at place: Int) {
        if state == .switched { members[place].old = version } else { members[place].new = version }
    }
}

extension Catalog {
    /// Returns the notices for the client about the releases that give way to this one.
    package func dispositions(ofRivalsOf release: Release) -> [String] {
        rivals(of: release).filter { !$0.yields }.compactMap { other in
            let loss: String = other.state == .switched ? "can no longer be rolled back" : "must be staged again"
            guard release.keepsRivals else { return other.isOpen ? "release \(other.number) \(loss)" : nil }
            if let obstacle: String = obstacle(toRebuilding: other) {
                return "Release \(other.number) \(loss): \(obstacle)."
            }
            let stands: Bool = other.isOutdated || other.ids.contains { standsBy($0) }
            return stands ? "The other version of release \(other.number) is being built again." : nil
        }
    }
}

extension Relation {
    /// Whether this table begins with copies of its rows, and the other version with older records.
    fileprivate func hasCopies(unknownTo other: Relation) -> Bool {
        guard let last: Amendment = schema?.amendments?.last(where: { $0.kind == .rekey }) else { return false }
        return other.schema?.amendments?.contains(last) != true
    }
}
