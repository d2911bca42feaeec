package import Dataflow

/// While a *release* (a deployed change of the pipeline's SQL) is under way, a table or view has two versions: the
/// active one, and an inactive one to switch or roll back to. If a user now runs CREATE INDEX on the active version,
/// the switch or the rollback would silently lose the index. So this extension copies such catalog operations to the
/// inactive versions, adjusted to their columns. That applies to the owning user, indexes, constraints, memory and
/// freshness limits, and options such as the retention.
extension Catalog {
    /// The operations, each followed by the same for the other versions of its relation. Grants and comments
    /// follow at the switch.
    ///
    /// - Throws: if one of these versions is about to be built again from its statement, and would lack the change.
    package func onAllVersions(_ operations: [CatalogOperation]) throws(SQLError) -> [CatalogOperation] {
        guard releases.all.contains(where: \.isKept), operations.contains(where: { $0.subject != nil }) else {
            return operations
        }
        var (catalog, all): (Catalog, [CatalogOperation]) = (self, [])
        // An operation by which a release changes its own versions, or foreign keys that name them, is meant for just
        // one version.
        let first: Int = operations.lastIndex { if case .job(.release) = $0 { true } else { false } } ?? -1
        var released: Set<RelationID> = []
        for case .job(.release(let release)) in operations { released.formUnion(release.ids) }
        for case .addConstraint(let id, let key) in operations where key.target.map(released.contains) == true {
            released.insert(id)
        }
        for (place, operation) in operations.enumerated() {
            let isShared: Bool = place > first || operation.subject.map(released.contains) == false
            let more: [CatalogOperation] = isShared ? try catalog.copies(of: operation) : []
            for own in [operation] + more { catalog.apply(own) }
            all += [operation] + more
        }
        return all
    }

    private func copies(of operation: CatalogOperation) throws(SQLError) -> [CatalogOperation] {
        guard let own: Relation = operation.subject.flatMap({ self[$0] }), own.inactive == nil else { return [] }
        var copies: [CatalogOperation] = []
        for release in releases.kept where release.isOpen || release.keep > 0 {
            for member in release.members where member.change != .renamed {
                guard case (let version?, let serving?) = release.sides(of: member), serving.id == own.id else {
                    continue
                }
                if version.outdated != nil {
                    throw SQLError(
                        code: .objectInUse,
                        message: "release \(release.number) is about to build its version of \"\(own.name)\" again",
                        hint: "Run the statement again in a moment.")
                }
                guard let id: RelationID = version.id, let statement: String = self[id]?.statement else { continue }
                var named: Catalog = self
                named.apply(.move(id, schema: version.schema, name: version.localName, statement: statement))
                guard let other: Relation = named[id] else { continue }
                if let copy: CatalogOperation = copy(operation, from: own, to: other) { copies.append(copy) }
            }
        }
        return copies
    }

    /// Returns the operation as it applies to the other version, or nil if that version has nothing that it could apply
    /// to.
    private func copy(_ operation: CatalogOperation, from own: Relation, to other: Relation) -> CatalogOperation? {
        switch operation {
        case .index(_, let name, nil):
            return other.indexes?.contains { $0.name == name } == true ? .index(other.id, name: name, nil) : nil
        case .index(_, let name, let index?):
            return index.moved(from: own, to: other).map { .index(other.id, name: name, $0) }
        case .limit(_, let bytes):
            return DefinitionKind(other.kind) == DefinitionKind(own.kind) ? .limit(other.id, memory: bytes) : nil
        case .promise(_, let time): return other.isInlined ? nil : .promise(other.id, freshness: time)
        case .own(_, let owner): return .own(other.id, owner: owner)
        case _ where other.schema == nil: return nil
        case .setDeadLetters(_, let areDropped): return .setDeadLetters(other.id, areDropped: areDropped)
        case .dropConstraint(_, let name): return .dropConstraint(other.id, name: name)
        case .addConstraint(_, let constraint):
            guard other.allConstraints.allSatisfy({ $0.name != constraint.name }) else { return nil }
            return constraint.moved(from: own, to: other).map { .addConstraint(other.id, $0) }
        case .setOptions(_, let options, _):
            let former: [String: String] = own.schema?.options ?? [:]
            var changed: [String] = Set(options.keys).union(former.keys).filter { options[$0] != former[$0] }.sorted()
            if other.schema?.eventTime == nil { changed.removeAll { $0 == "idle_timeout" } }
            var new: [String: String] = other.schema?.options ?? [:]
            for name in changed { new[name] = options[name] }
            let statement: String = SQLText.orWritten(other) { () throws(Failure) in
                try DefinitionPrinter(other, self).table(
                    named: SQLText.typed(other), setting: changed.map { ($0, new[$0]) })
            }
            return .setOptions(other.id, new, statement: statement)
        default: return nil
        }
    }
}

extension CatalogOperation {
    /// The relation whose versions all get this operation. nil for an operation that is not copied.
    fileprivate var subject: RelationID? {
        switch self {
        case .index(let id, _, _), .limit(let id, _), .promise(let id, _), .setDeadLetters(let id, _),
            .addConstraint(let id, _), .dropConstraint(let id, _), .setOptions(let id, _, _), .own(let id, _):
            id
        default: nil
        }
    }
}

extension Constraint {
    /// Returns the constraint as it applies to the version `new`, or nil if that version lacks a column.
    func moved(from old: Relation, to new: Relation) -> Constraint? {
        let names: [String: String] = old.columnNames(in: new)
        func moved(_ places: [Int]) -> [Int]? {
            let found: [Int] = places.compactMap { place in
                new.columns.firstIndex { $0.name == names[old.columns[place].name] }
            }
            return found.count == places.count ? found : nil
        }
        guard let places: [Int] = moved(columns) else { return nil }
        var constraint: Constraint = self
        constraint.columns = places
        constraint.check = check.map { RowExpression($0).renamingColumns(names) }
        guard target == old.id else { return constraint }
        guard let targets: [Int] = moved(targetColumns) else { return nil }
        constraint.target = new.id
        constraint.targetColumns = targets
        return constraint
    }
}
