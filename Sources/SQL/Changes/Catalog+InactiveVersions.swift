package import Dataflow

// A *release* is a deployed change of the pipeline's SQL. It builds new versions of tables and views beside the old
// ones, switches over, and keeps the old ones for a while to allow a rollback. The versions that are not in use are
// *inactive*, or "do not serve": the new ones before the switch, and the old ones afterwards. The active versions have
// the real names, so the inactive ones live in SQL schemas such as `staged` and `previous`.
//
// This file names, creates and drops these schemas, keeps users from building on inactive versions, and drops those
// versions when the release ends.

extension Catalog {
    /// The comment that marks the schemas which releases create and drop.
    private static let inactiveVersionsComment: String = "The versions of a release that do not serve."

    /// Returns the schema for inactive versions of this role. It gets a suffix if a user's schema has the role's name.
    package func schema(for role: InactiveVersion.Role) -> String {
        var (name, number): (String, Int) = (role.rawValue, 1)
        while namespaces[name] != nil, !isForInactiveVersions(schema: name) {
            number += 1
            name = "\(role.rawValue)_\(number)"
        }
        return name
    }

    /// Returns `schema`, unless it belongs to a user or already has a relation with one of these names. The release
    /// then gets a schema of its own.
    package func free(schema: String, for names: [String], release: Int) -> String {
        var name: String = schema
        while namespaces[name] != nil,
            !isForInactiveVersions(schema: name)
                || names.contains(where: { self[named: Namespace.fullName($0, in: name)] != nil })
        {
            name += "_\(release)"
        }
        return name
    }

    /// Whether the relation is inactive, and no release waits to switch to it.
    func isFormerVersion(_ id: RelationID) -> Bool {
        guard let role: InactiveVersion.Role = self[id]?.inactive?.role else { return false }
        return role == .previous || !releases.open.contains { $0.ids.contains(id) }
    }

    /// Versions that are inactive come and go with their release, so nothing else may be built on them.
    func checkApart(_ relation: Relation, at location: Int) throws(Failure) {
        if let id: RelationID = relation.dependencies.first(where: { standsBy($0) }) {
            throw Failure(.wrongObjectType, InactiveVersion.refusal(of: name(of: id)), at: location)
        }
        guard isForInactiveVersions(schema: relation.schemaName) else { return }
        throw Failure(.reservedName, "schema \"\(relation.schemaName)\" belongs to a release", at: location)
    }

    package func isForInactiveVersions(schema name: String) -> Bool {
        namespaces[name]?.comment == Self.inactiveVersionsComment
    }

    package func opening(schema name: String) -> [CatalogOperation] {
        var namespace: Namespace = Namespace(name: name, number: nextOperator)
        namespace.comment = Self.inactiveVersionsComment
        return namespaces[namespace.name] == nil ? [.setSchema(namespace)] : []
    }

    package var closingSchemas: [CatalogOperation] {
        namespaces.keys.sorted().filter { isForInactiveVersions(schema: $0) && relations(in: $0).isEmpty }.map {
            .dropSchema($0)
        }
    }

    /// Whether a transaction that has not committed yet created some of the versions that replace the release's old
    /// ones.
    package func isUncommitted(_ release: Release) -> Bool {
        // The first relation of a log has the sequence 0, too.
        let successors: [RelationID?] = release.members.filter { $0.change != .renamed }.flatMap { member in
            [member.new?.id, member.old?.id.flatMap { self[$0]?.inactive?.serving }]
        }
        return successors.contains { $0.flatMap { self[$0] }?.sequence == 0 }
    }

    /// The operations that end a release: they drop its inactive versions, and shrink its record to a history entry.
    package func ending(_ release: Release, note: String? = nil, failure: Release.Failure? = nil) -> [CatalogOperation]
    {
        let role: InactiveVersion.Role = release.state == .switched ? .previous : .staged
        var record: Release = release
        (record.isKept, record.additions, record.rules, record.note) = (false, [], [], note ?? release.note)
        if release.isOpen { record.state = .discarded }
        (record.file, record.formerFile, record.members) = (nil, nil, Array(record.members.prefix(Release.keptMax)))
        for place in record.members.indices {
            record.members[place].old?.statement = ""
            record.members[place].new?.statement = ""
            record.members[place].old?.outdated = nil
            record.members[place].new?.outdated = nil
            record.members[place].old?.stopped = nil
            record.members[place].new?.stopped = nil
        }
        record.terms = nil
        record.failure = failure
        return dropping(release.ids.filter { self[$0]?.inactive?.role == role }) + [.release(record)]
    }

    /// Drops versions that are inactive, and the schemas that are empty then.
    func dropping(_ versions: [RelationID]) -> [CatalogOperation] {
        let ids: [RelationID] = DropBinder.withDependents(versions, self)
        var rest: Catalog = self
        rest.remove(Set(ids))
        return (ids.isEmpty ? [] : [.drop(ids)]) + rest.closingSchemas
    }
}

extension InactiveVersion {
    package static func refusal(of name: String) -> String {
        "\"\(name)\" is a version of a release that does not serve: it can only be queried"
    }
}
