package import Dataflow
package import SQL

/// Computes the catalog operations that swap the two sides of a release. A release is a deployed change of the
/// pipeline's SQL, whose new versions of relations are built beside the old ones. A "switch" gives the new versions the
/// public names and makes the old ones inactive, and a "rollback" does the reverse. Sinks, connections, options, owners
/// and indexes are carried along.
///
/// Create it for a release and a catalog, and call `run`. That checks whether the exchange is still possible, and
/// collects ``operations``. It changes nothing on the node: the ``Releaser`` reads the effects from the result, and
/// submits the operations once the user has accepted the harmful effects.
package struct ReleaseExchange: Sendable {
    package private(set) var operations: [CatalogOperation] = []
    /// The ``operations`` that apply the comments and indexes of the release's file.
    package private(set) var additions: [CatalogOperation] = []
    package private(set) var release: Release
    /// The catalog with the operations so far applied.
    package private(set) var catalog: Catalog
    package let before: Catalog
    /// The relations of developers' trial copies of the project that are dropped, because they read a version that
    /// stops serving.
    private(set) var droppedCopies: [String] = []
    private let connectors: [ConnectorDescription]

    private typealias Pair = (from: Release.Version?, to: Release.Version?, isRename: Bool)

    package init(_ release: Release, _ catalog: Catalog, _ connectors: [ConnectorDescription]) {
        (self.release, self.catalog, before, self.connectors) = (release, catalog, catalog, connectors)
    }

    private mutating func add(_ more: [CatalogOperation]) {
        for operation in more { catalog.apply(operation) }
        operations += more
    }

    /// - Parameter creating: the new versions, if they were not staged.
    package mutating func run(toNew: Bool, by act: Release.Act, note: String? = nil, creating: [Deployment]? = nil)
        throws(SQLError)
    {
        if creating == nil { forgetDroppedFollowers() }
        let pairs: [Pair] = release.members.map {
            (toNew ? $0.old : $0.new, toNew ? $0.new : $0.old, $0.change == .renamed)
        }
        dropCopies(of: pairs.filter { !$0.isRename }.compactMap(\.from?.id))
        try check(pairs, toNew: toNew, created: Set(creating?.map(\.relation.id) ?? []))
        add(catalog.makingWay(for: release))
        if !toNew { dropAddedIndexes() }
        exchangeConnections()
        let role: InactiveVersion.Role = toNew ? .previous : .staged
        let schema: String = catalog.free(
            schema: catalog.schema(for: role), for: pairs.compactMap(\.from?.name), release: release.number)
        var leaving: [(Relation, RelationID?)] = []
        let serving: [Relation?] = pairs.map { $0.from.flatMap { catalog[named: $0.name] } }
        let taken: Set<String> = Set(
            pairs.filter { $0.isRename && $0.from?.name != $0.to?.name }.compactMap(\.to?.name))
        for case let old? in serving where taken.contains(old.name) { add([old.freeingName]) }
        for ((from, to, isRename), old) in zip(pairs, serving) {
            guard let from, let old, !isRename || to?.name != from.name else { continue }
            if let to, isRename || old.kind == .sink && to.name != from.name {
                add([.move(old.id, schema: to.schema, name: to.localName, statement: to.statement)])
            } else if old.kind != .sink {
                let aside: String = "\(role.rawValue).\(old.id.rawValue)"
                if creating != nil { add([.bind(old.id, name: aside, statement: old.statement)]) }
                leaving.append((old, to?.id))
            } else if to == nil {
                keep(
                    stopped: Deployment(relation: old, graph: Graph(nodes: catalog.state.nodes(ownedBy: [old.id]))),
                    as: from.name)
                add([.drop([old.id])])
            }
        }
        if let creating {
            add(
                leaving.map { .setInactive($0.id, InactiveVersion(role, serving: $1)) }
                    + creating.map(CatalogOperation.create))
        }
        // New versions have their numbers already, so the schema must take a later one.
        if !leaving.isEmpty { add(catalog.opening(schema: schema)) }
        let unborn: [RelationID] = creating == nil ? [] : passOver(&leaving)
        for (old, successor) in leaving {
            add([.move(old.id, schema: schema, name: old.name, statement: old.statement)])
            if creating == nil { add([.setInactive(old.id, InactiveVersion(role, serving: successor))]) }
        }
        for (from, to, isRename) in pairs where !isRename {
            guard let to, let new: Relation = to.id.flatMap({ catalog[$0] }) else { continue }
            if creating == nil {
                add([
                    .move(new.id, schema: to.schema, name: to.localName, statement: new.statement),
                    .setInactive(new.id, nil),
                ])
            }
            if let old: Relation = from?.id.flatMap({ catalog[$0] }) { handOver(from: old, to: new) }
        }
        add(try release.optionOperations(toNew: toNew, in: catalog, connectors))
        for (from, to, isRename) in pairs where !isRename {
            guard var to, to.id == nil else { continue }
            if let from, let present: String = changedStatement(of: from) { to.statement = present }
            try create(sink: to, follows: from != nil)
        }
        pointRivalsToNewVersions()
        if toNew { acceptChanges() }
        if !unborn.isEmpty { add([.drop(DropBinder.withDependents(unborn, catalog))]) }
        for text in toNew ? release.additions : [] {
            let found: [CatalogOperation] = try catalog.additions(of: ReleaseDraft.Statement(text), connectors)
            add(found)
            additions += found
        }
        if let reader: Relation = catalog.readerWithOtherExclusions {
            throw SQLError(
                code: .objectNotInPrerequisiteState,
                message:
                    "\"\(reader.name)\" would not obey the expectations that exclude rows, because it or one of them came after release \(release.number)",
                hint: "Release the file that you want to serve again.")
        }
        add(catalog.closingSchemas)
        release.state = toNew ? .switched : .rolledBack
        release.withdrawnPlugins = toNew ? nil : before.plugins(leaving: pairs.compactMap(\.from?.id), in: catalog)
        if toNew { (release.switched, release.note) = (act, note) } else { release.rolledBack = act }
        add([.release(release)])
    }

    /// Stores the statements with which a rollback restores the former rights.
    package mutating func set(formerRights: [String]) {
        release.terms?.formerRights = formerRights
        operations[operations.count - 1] = .release(release)
    }

    private mutating func dropCopies(of leaving: [RelationID]) {
        let names: Set<String> = catalog.copiedNames(besides: release.file?.name).subtracting(
            release.members.map(\.name))
        let readers: [RelationID] = Set(leaving.flatMap(catalog.readers)).sorted().filter {
            names.contains(catalog.name(of: $0))
        }
        guard !readers.isEmpty else { return }
        let ids: [RelationID] = DropBinder.withDependents(readers, catalog)
        // A relation that somebody has built on a copy is not part of that copy, and stops the release.
        guard ids.allSatisfy({ catalog.standsBy($0) || names.contains(catalog.name(of: $0)) }) else { return }
        droppedCopies = catalog.names(of: ids.filter { !catalog.standsBy($0) })
        add([.drop(ids)])
    }

    private mutating func exchangeConnections() {
        for (place, other) in (release.terms?.connections ?? []).enumerated() {
            guard var own: Connection = catalog.connections[other.name], own.number == other.number else { continue }
            release.terms?.connections[place] = own
            own.options = other.options
            add([.connection(own.name, own)])
        }
    }

    /// Lets sources go on after the schema changes that the release has found in their external systems.
    private mutating func acceptChanges() {
        let findings: [Release.Finding] = release.terms?.findings ?? []
        for name in Set(findings.compactMap(\.source)).sorted() {
            guard let source: Relation = catalog[named: name] else { continue }
            var orders: SinkOrders = source.orders ?? SinkOrders()
            orders.accepted = findings.filter { $0.source == name }.compactMap(\.token)
            add([.order(source.id, orders)])
        }
    }

    private mutating func keep(stopped sink: Deployment?, as name: String) {
        guard release.terms != nil, let place: Int = release.members.firstIndex(where: { $0.name == name }) else {
            return
        }
        release.members[place].old?.stopped = sink
        release.members[place].new?.stopped = sink
    }

    /// Removes the members that were only to be rebuilt and have been dropped meanwhile. Other users may drop what they
    /// have built on the release's relations, and the release goes on without it.
    private mutating func forgetDroppedFollowers() {
        for (place, member) in release.members.enumerated().reversed() where member.change == .follows {
            guard case (let standing, let serving?) = release.sides(of: member) else { continue }
            let found: Relation? =
                if let id: RelationID = serving.id { catalog[id] } else { catalog[named: serving.name] }
            guard found == nil else { continue }
            if let id: RelationID = standing?.id, catalog[id] != nil {
                add([.drop(DropBinder.withDependents([id], catalog))])
            }
            release.members.remove(at: place)
        }
    }

    /// Drops the indexes that the release's file has added, as part of a rollback.
    private mutating func dropAddedIndexes() {
        for text in release.additions where ReleaseDraft.Statement(text).createsIndex {
            let made: [CatalogOperation]
            do { made = try catalog.operations(of: ReleaseDraft.Statement(text), connectors) } catch {
                // The index's relation or column is gone, and so is the index.
                continue
            }
            for case .index(let id, _, let index?) in made {
                guard let own: RelationIndex = catalog[id]?.indexes?.last(where: index.isLike) else { continue }
                additions.append(.index(id, name: own.name, nil))
                add([.index(id, name: own.name, nil)])
            }
        }
    }

    /// The statement of a sink that was changed since the release was planned. nil if it was not.
    private func changedStatement(of version: Release.Version) -> String? {
        guard version.id == nil, let sink: Relation = before[named: version.name], sink.kind == .sink,
            !sink.isDefined(by: version.statement, in: ReleaseDraft.Statement(version.statement).scoped(before))
        else { return nil }
        return sink.statementForRelease(in: before)
    }

    /// Updates the competing releases that are kept, so that they refer to this release's new versions. They can go on,
    /// because the new versions have the same logic as those that served.
    private mutating func pointRivalsToNewVersions() {
        guard release.keepsRivals else { return }
        var successors: [RelationID?: RelationID] = [:]
        for member in release.members where member.old?.id != nil { successors[member.old?.id] = member.new?.id }
        // Once a transaction has made the new versions, the rivals look like releases of its own.
        for case let other? in before.rivals(of: release).map({ catalog.releases[$0.number] }) where other.isKept {
            var record: Release = other
            for (place, member) in other.members.enumerated() {
                if let successor: RelationID = successors[member.old?.id] { record.members[place].old?.id = successor }
                if let successor: RelationID = successors[member.new?.id] { record.members[place].new?.id = successor }
            }
            if record != other { add([.release(record)]) }
        }
    }

    /// Takes out the leaving versions that the same transaction has made, and returns their ids. They never run, so
    /// their successors take over directly from their predecessors.
    private mutating func passOver(_ leaving: inout [(Relation, RelationID?)]) -> [RelationID] {
        var unborn: [RelationID] = []
        for (old, successor) in leaving where old.sequence == 0 {
            guard let predecessor: Relation = before.ordered.first(where: { $0.inactive?.serving == old.id }) else {
                continue
            }
            add([.setInactive(predecessor.id, InactiveVersion(.previous, serving: successor))])
            unborn.append(old.id)
        }
        leaving.removeAll { unborn.contains($0.0.id) }
        return unborn
    }

    /// Whether a version that is gone came from the same transaction. An older release would have been ended without a
    /// note.
    private func wasPassedOver(_ id: RelationID) -> Bool {
        release.switched == release.staged
            && catalog.releases.all.contains { other in
                other.switched == other.staged && (other.isKept || other.note != nil)
                    && other.members.contains { $0.new?.id == id }
            }
    }

    /// Throws if the exchange is no longer possible, because others have changed the catalog since it was planned.
    private func check(_ pairs: [Pair], toNew: Bool, created: Set<RelationID>) throws(SQLError) {
        func refusal(_ reason: String, hint: String? = nil) -> SQLError {
            SQLError(
                code: .objectNotInPrerequisiteState,
                message: "release \(release.number) cannot be \(toNew ? "switched" : "rolled back"): \(reason)",
                hint: toNew ? "Discard it, and stage it again." : hint ?? "Release the earlier file instead.")
        }
        var leaving: Set<RelationID> = []
        let freed: Set<String> = Set(pairs.compactMap(\.from?.name))
        for (from, to, isRename) in pairs {
            if let from {
                guard let old: Relation = catalog[named: from.name], from.id == (old.kind == .sink ? nil : old.id)
                else {
                    throw refusal("\"\(from.name)\" was dropped or renamed meanwhile")
                }
                // Options change in place, whatever else was altered.
                if let to, !isRename || to.name != from.name, changedStatement(of: from) != nil,
                    !DefinitionSyntax.haveSameTree(to.statement, from.statement)
                {
                    throw refusal("it changes sink \"\(from.name)\", which was changed meanwhile")
                }
                if !isRename { leaving.insert(old.id) }
            }
            guard let to else { continue }
            if let id: RelationID = to.id, catalog[id] == nil, !created.contains(id) {
                guard toNew || !wasPassedOver(id) else {
                    throw refusal(
                        "its transaction changed \"\(to.name)\" more than once, and the version in between never ran",
                        hint:
                            "Undo the changes with new statements. To keep a rollback, make them in one statement or one APPLY RELEASE."
                    )
                }
                throw refusal("its version of \"\(to.name)\" was dropped meanwhile")
            }
            if let type: RelationID = to.id.flatMap({ catalog[$0] })?.dependencies.first(where: { catalog[$0] == nil })
            {
                throw refusal("\"\(to.name)\" needs \"\(type.label)\", which was dropped or changed meanwhile")
            }
            guard catalog[named: to.name] != nil, !freed.contains(to.name) else { continue }
            throw refusal("another \"\(to.name)\" was created meanwhile", hint: "Drop or rename that first.")
        }
        for case (let from?, nil, _) in pairs {
            let referring: [Relation] = from.id.map { catalog.relations(with: .refers($0)) } ?? []
            guard let table: Relation = referring.first(where: { $0.inactive == nil && !leaving.contains($0.id) })
            else {
                continue
            }
            throw refusal(
                "a foreign key of \"\(table.name)\" refers to \"\(from.name)\", which would go",
                hint: "Drop that key first.")
        }
        for reader in catalog.entries where !leaving.contains(reader.id) {
            guard let input: RelationID = reader.dependencies.first(where: leaving.contains) else { continue }
            throw refusal(
                "\"\(reader.name)\" has begun to read \"\(catalog.name(of: input))\" meanwhile, and has no other version",
                hint: "Drop \"\(reader.name)\" first, or release the earlier file instead.")
        }
    }

    /// Carries over what was changed on a relation while its other version was inactive, such as its owner and comment.
    /// Grants are not handled here: they move when the change is applied to the cluster's state.
    private mutating func handOver(from old: Relation, to new: Relation) {
        if old.owner != new.owner { add([.own(new.id, owner: old.owner)]) }
        if old.comment != new.comment { add([.comment(new.id, .whole, text: old.comment)]) }
        for (former, name) in old.columnNames(in: new).sorted(by: <)
        where old.columnComments?[former] != new.columnComments?[name] && new.mayDerive(name, from: former, of: old) {
            add([.comment(new.id, .column(name), text: old.columnComments?[former])])
        }
        for index in old.indexes ?? [] where new.indexes?.contains(where: { $0.name == index.name }) != true {
            if let moved: RelationIndex = index.moved(from: old, to: new) {
                add([.index(new.id, name: index.name, moved)])
            }
        }
        for table in catalog.relations(with: .refers(old.id))
        where table.inactive == nil || !release.ids.contains(table.id) {
            for var key in table.constraints ?? [] where key.target == old.id {
                let places: [Int] = key.targetColumns.compactMap { place in
                    new.columns.firstIndex { $0.name == old.columns[place].name }
                        ?? (new.columns.count == old.columns.count ? place : nil)
                }
                guard places.count == key.targetColumns.count else { continue }
                (key.target, key.targetColumns) = (new.id, places)
                add([.dropConstraint(table.id, name: key.name), .addConstraint(table.id, key)])
            }
        }
    }

    private mutating func create(sink: Release.Version, follows: Bool) throws(SQLError) {
        let (old, former): (Relation?, Catalog) = (follows ? catalog[named: sink.name] : nil, catalog)
        if let old { add([.drop([old.id])]) }
        let statement: ReleaseDraft.Statement = ReleaseDraft.Statement(sink.statement)
        var own: Catalog = catalog
        own.replaced = old?.id ?? sink.stopped?.relation.id
        own.beforeRelease = old == nil ? sink.stopped.flatMap(former.state.with(stopped:)) : former.state
        guard case .create(var new, _) = try statement.bind(own, connectors, subject: "sink \"\(sink.name)\"")
        else {
            return
        }
        new.relation.owner = old == nil ? sink.owner : old?.owner
        do throws(Failure) {
            if let old {
                try new.succeed(sink: old, in: former, reading: own)
                if !catalog.hasFormerNodes, !release.members.contains(where: { $0.change == .rebuilt }) {
                    new.relation.inheritance = new.inheritance(fromSink: old, former)
                }
            }
            if let last: Deployment = sink.stopped, let known: CatalogState = former.state.with(stopped: last) {
                try new.succeed(sink: last.relation, in: Catalog(known))
            }
            keep(stopped: nil, as: sink.name)
        } catch { throw SQLError(code: error.code, message: error.message, hint: error.hint) }
        add([.create(new)])
    }
}
