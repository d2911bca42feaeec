package import Dataflow

// A statement may have side effects that the user does not expect. This file writes the NOTICE that the client then
// gets, from the catalog changes that the statement makes. For a DROP, the notice names the relations that are dropped
// too, the alerts that lose their input, and the releases (deployed changes of the pipeline, which keep an old and a
// new version) that can no longer be switched to or rolled back. For a new index, constraint or sink, this file passes
// on the notice that the object gives.

extension Catalog {
    /// Returns the notice for the client that makes these operations, or nil if there is nothing to say.
    package func notice(of operations: [CatalogOperation]) -> String? {
        switch (operations.first, operations.last) {
        case (_, .index(_, _, let index?)?): return index.notice
        case (.drop?, .drop?), (.drop?, .dropSchema?), (.dropSchema?, .dropSchema?):
            var whole: Set<RelationID> = []
            var schemas: Set<String> = []
            for case .drop(let ids) in operations { whole.formUnion(ids) }
            for case .dropSchema(let name) in operations { schemas.insert(name) }
            let readers: Set<RelationID> = whole.filter {
                self[$0]?.dependencies.contains(where: whole.contains) == true
            }
            let notices: [String] = [notice(ofCascadeTo: readers), notice(ofDropping: whole, schemas)].compactMap(
                \.self)
            return notices.isEmpty ? nil : notices.joined(separator: "; ")
        default: break
        }
        let added: [String] = operations.compactMap { operation in
            guard case .addConstraint(let id, let new) = operation, var table: Relation = self[id], !table.isTemporary
            else { return nil }
            table.constraints = [new]
            return table.notice(ofNew: [new])
        }
        return operations.resyncNotice ?? added.first
            ?? operations.deployments.last { $0.relation.kind == .sink }?.notice
    }

    /// Returns the notice that names the relations which are dropped along with a relation or a column. nil if none of
    /// them is active.
    func notice(ofCascadeTo ids: Set<RelationID>) -> String? {
        let names: [String] = relations(among: ids).filter { $0.inactive == nil }.map {
            "\($0.kind.word) \(name(of: $0.id))"
        }
        return names.isEmpty ? nil : "drop cascades to \(Alike.list(names, limit: 20))"
    }

    /// Returns the relation that a sink's statement reads. nil for the versions of other relations.
    private func input(of version: Release.Version) -> RelationID? {
        guard version.id == nil,
            case .success(let all) = Result(catching: { try SQLCompiler.parse(version.statement) }),
            let name: NameSyntax = (all.first?.own as? CreateSink)?.input
        else { return nil }
        return (self[name] ?? name.ownerOfDeadLetters.flatMap { self[$0] })?.id
    }

    /// Returns the notice about the releases and alerts that a drop breaks. A release is switched or rolled back as a
    /// whole, so it needs both versions of all relations that it changes.
    private func notice(ofDropping ids: Set<RelationID>, _ schemas: Set<String>) -> String? {
        var notices: [String] = releases.kept.filter(\.awaitsUser).compactMap { release in
            let changed: [Release.Member] = release.members.filter { $0.change != .follows }
            // As after ALTER TABLE and DROP TABLE: nothing is left to roll back.
            if release.state == .switched, release.terms == nil,
                changed.allSatisfy({ $0.new?.id.map(ids.contains) == true })
            {
                return nil
            }
            let needed: [RelationID?] = changed.flatMap { member in
                // A release knows its sinks only by name.
                [
                    member.old?.id, member.new?.id,
                    release.sides(of: member).serving.flatMap { self[named: $0.name]?.id },
                    release.sides(of: member).standing.flatMap(input),
                ]
            }
            let homes: [String] = release.members.compactMap { release.sides(of: $0).standing?.schema }
            if ids.isDisjoint(with: needed.compactMap { $0 }), schemas.isDisjoint(with: homes) { return nil }
            let step: String = release.state == .switched ? "rolled back" : "switched"
            return "release \(release.number) can no longer be \(step), because this drops a part of it"
        }
        for relation in entries where !ids.contains(relation.id) && refusal?(.see, relation.id) == nil {
            guard let gone: RelationID = relation.alert.map(inputs)?.first(where: ids.contains) else { continue }
            notices.append(
                "alert \"\(relation.name)\" reads \"\(name(of: gone))\", so it fires until you replace or drop it")
        }
        return notices.isEmpty ? nil : Alike.folded(notices).joined(separator: "; ")
    }
}

extension Release {
    /// Whether the release keeps a version that is not in use, for a user to switch or roll back to.
    package var awaitsUser: Bool { isOpen ? !isAutomatic : keep > 0 }
}

extension Catalog {
    package func servingTable(of topic: String) -> Relation? { entries(with: .topic(topic)).first }
}
