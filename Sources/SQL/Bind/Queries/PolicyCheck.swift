package import Dataflow

/// A row-level security policy has a condition, such as `tenant = current_user`, which is stored as text. So renaming
/// or dropping a column or a relation could break the policy, or silently give it another meaning. Given the operations
/// of a planned schema change, this type finds such harm, and rewrites the condition where that keeps its meaning. A
/// change may replace a table or view by a new *version*, so columns are traced from the old version to the new one.
///
/// Renamed columns of the policy's own relation need no new text, because the condition has a map of their names.
/// Sub-queries in the condition have no such map, and must be rewritten in the same change.
package struct PolicyCheck {
    private let before: Catalog
    private let after: Catalog
    private var created: [RelationID: Relation] = [:]
    /// The versions that take the place of others, in order.
    private var handovers: [(from: RelationID, to: RelationID)] = []

    package init(_ operations: [CatalogOperation], _ catalog: Catalog) {
        before = catalog
        after = catalog.applying(operations)
        for operation in operations {
            handovers += [operation].handovers
            guard case .create(let new) = operation else { continue }
            created[new.relation.id] = new.relation
            if let old = new.succeeds { handovers.append((from: old, to: new.relation.id)) }
        }
    }

    /// A relation after the change.
    package struct Successor {
        package let relation: Relation
        /// The new name of each column that stays.
        package let names: [String: String]
    }

    /// nil if the change drops the relation.
    package func successor(of old: Relation) -> Successor? {
        var last = old
        var names: [String: String] = old.columnNames(in: old)
        for (from, to) in handovers where from == last.id && after.entry(from) == nil {
            guard let next = before[to] ?? created[to] else { return nil }
            let kept: [String: String] = last.columnNames(in: next).filter {
                next.mayDerive($0.value, from: $0.key, of: last) && last.mayDerive($0.key, from: $0.value, of: next)
            }
            names = names.compactMapValues { kept[$0] }
            last = next
        }
        return after.entry(last.id).map { Successor(relation: $0, names: names) }
    }

    /// The condition with the new names of its own relation's columns. It forgets the columns of a table that are
    /// dropped. A view knows its columns only by name, so its policy refuses all readers while one is missing.
    package func following(_ condition: RowCondition, on old: Relation, _ new: Successor) -> RowCondition {
        var followed: RowCondition = condition
        followed.columns = condition.columns.compactMapValues { new.names[$0] ?? (old.schema == nil ? $0 : nil) }
        return followed
    }

    /// What the change does to a condition, as the end of a sentence about its policy. nil if it does no harm.
    package func harm(to condition: RowCondition, on old: Relation, _ new: Successor) -> String? {
        // A condition that cannot be bound refuses all readers already, and the change may mend it.
        guard case .success(let former) = Result(catching: { try BoundCondition(condition, on: old, before) }),
            former.hasSubqueries || old.schema != nil
        else { return nil }
        if let name: String = former.ownColumns(of: old).first(where: { new.names[$0] == nil }) {
            return "uses column \"\(name)\" of \"\(old.name)\""
        }
        guard former.hasSubqueries else { return nil }
        for case let input? in Set(former.bindings.values).sorted().map({ before[$0] }) {
            guard let change: RelationChange = change(of: input) else { return "uses \"\(input.name)\"" }
            if let harm: String = harm(of: change, to: former, condition, on: old) { return harm }
        }
        let present: BoundCondition
        do throws(Failure) {
            present = try BoundCondition(following(condition, on: old, new), on: new.relation, after)
        } catch {
            return "would fail after this change: \(error.message)"
        }
        for (name, id) in former.bindings {
            guard let input = before[id], present.bindings[name] != replacement(of: input)?.relation.id else {
                continue
            }
            return "would read another relation in the place of \"\(input.name)\""
        }
        return nil
    }

    /// Checks the columns of one relation that a sub-query reads.
    private func harm(of change: RelationChange, to former: BoundCondition, _ condition: RowCondition, on old: Relation)
        -> String?
    {
        guard !change.keepsColumns else { return nil }
        let input: Relation = change.old
        let newNames: [Int: String] = change.newNames
        if let index: Int = former.neededColumns(of: input).first(where: { newNames[$0] != input.columns[$0].name }) {
            return "uses column \"\(input.columns[index].name)\" of \"\(input.name)\""
        }
        if former.takesColumnsByPosition(of: input) { return "uses all columns of \"\(input.name)\"" }
        // The columns that the condition needs all stay, so a `*` can only gain columns, and is left out of the test.
        guard case .success(let trial) = Result(catching: { try BoundCondition(condition, on: old, before, [change]) }),
            former.references.withoutStars.resolvesAlike(trial.references.withoutStars)
        else { return "could take a name for a new column of \"\(input.name)\"" }
        return nil
    }

    /// Returns a condition that has the same meaning after the change, or nil if there is none.
    ///
    /// Queries may still read the old versions of the relations for a while. So no name in the new condition may stand
    /// for something else there: the new names are qualified, and none of them may belong to another column or relation
    /// before the change.
    package func rewriting(_ condition: RowCondition, on old: Relation, _ new: Successor) -> RowCondition? {
        guard case .success(let former) = Result(catching: { try BoundCondition(condition, on: old, before) }),
            former.ownColumns(of: old).allSatisfy({ new.names[$0] != nil })
        else { return nil }
        let inputs: [Relation] = Set(former.references.reads.values.map(\.relation.id)).compactMap { before[$0] }
        let changes: [RelationChange] = inputs.compactMap(change(of:))
        guard changes.count == inputs.count, changes.allSatisfy({ isSafeInOldVersion($0, former) }) else { return nil }
        var rewritten: RowCondition = condition
        // A whole row or a list of aliases would follow the columns, unless a sub-query keeps these as they were.
        let needsWrapping: Bool = changes.contains { !$0.keepsColumns && former.takesColumnsByPosition(of: $0.old) }
        let edited: ColumnEditor.Edited? = ColumnEditor(SourceText(condition.text), former.references, changes)
            .firstThatKeepsMeaning(of: needsWrapping ? [.wrapping] : [.qualifying, .wrapping]) { text throws(Failure) in
                rewritten.text = text
                return try BoundCondition(rewritten, on: old, before, changes).references
            }
        guard let edited else { return nil }
        let source = SourceText(edited.text)
        rewritten = following(condition, on: old, new)
        rewritten.text = source.applying(
            edited.references.editsRenamingRelations(in: source) { read in
                guard let next: Relation = replacement(of: read.relation)?.relation, next.name != read.relation.name
                else { return nil }
                return (next, SQLText.typed(next))
            })
        guard case .success(let present) = Result(catching: { try BoundCondition(rewritten, on: new.relation, after) }),
            Set(present.bindings.values)
                == Set(former.bindings.values.map { before[$0].flatMap(replacement)?.relation.id ?? $0 })
        else { return nil }
        return rewritten
    }

    /// Whether the needed columns stay, and no new name stands for something else before the change.
    private func isSafeInOldVersion(_ change: RelationChange, _ former: BoundCondition) -> Bool {
        let input: Relation = change.old
        let newNames: [Int: String] = change.newNames
        let oldNames = Set(input.columns.map(\.name))
        let namesake: Relation? = replacement(of: input).flatMap { before[named: $0.relation.name] }
        return (namesake?.id ?? input.id) == input.id
            && former.neededColumns(of: input).allSatisfy { index in
                newNames[index].map { $0 == input.columns[index].name || !oldNames.contains($0) } ?? false
            }
    }

    /// One change may also drop a relation and give its name to another, as ADD PRIMARY KEY does.
    private func replacement(of old: Relation) -> Successor? {
        if let own = successor(of: old) { return own }
        return after[named: old.name].map { Successor(relation: $0, names: $0.columnNames(in: $0)) }
    }

    /// nil if the change drops the relation.
    private func change(of old: Relation) -> RelationChange? {
        replacement(of: old).map { RelationChange(from: old, to: $0.relation, names: $0.names) }
    }
}

/// What the names in the condition of a policy stand for.
private struct BoundCondition {
    let references: References
    /// What its sub-queries name, by these names.
    let bindings: [String: RelationID]
    let hasSubqueries: Bool

    /// - Parameter changes: see ``ReferenceRecorder/init(_:assuming:)``.
    init(_ condition: RowCondition, on relation: Relation, _ catalog: Catalog, _ changes: [RelationChange] = [])
        throws(Failure)
    {
        let recorder = ReferenceRecorder(SourceText(condition.text), assuming: changes)
        // Owners are not checked, because the relations that the sub-queries read may be handed to another user one at
        // a time.
        let queries: QueryBinder? = try condition.bind(
            over: relation.columns.map(QueryBinder.scopeColumn), of: relation,
            for: Restriction(user: "", columns: nil, rows: nil), QueryBinder(catalog: catalog, mode: .adHoc),
            checksOwners: false, recorder: recorder
        ).1.queries
        references = recorder.references
        bindings = queries?.bindings ?? [:]
        hasSubqueries = queries != nil
    }

    /// The columns that it reads of the row that it judges.
    func ownColumns(of relation: Relation) -> [String] {
        references.usedColumns.filter { $0.read == ColumnOrigin.ownRow }.map(\.index).sorted().map {
            relation.columns[$0].name
        }
    }

    /// Whether a sub-query reads whole rows of the relation, or gives its columns a list of aliases.
    func takesColumnsByPosition(of input: Relation) -> Bool {
        references.reads(of: input.id).contains {
            $0.hasAliasList || references.wholeRows.contains($0.range.lowerBound)
        }
    }

    /// The indexes of the declared columns of a relation that its sub-queries cannot do without.
    func neededColumns(of input: Relation) -> [Int] {
        let used: Set<Int> = references.usedColumns(of: input.id)
        return takesColumnsByPosition(of: input)
            ? Array(input.columns.indices) : input.columns.indices.filter(used.contains)
    }
}

extension Relation {
    /// False if this table is the next version of `old`, and its column does not come from `former`.
    package func mayDerive(_ name: String, from former: String, of old: Relation) -> Bool {
        guard let lineage = schema?.lineage, lineage.predecessor == old.id,
            let place = columns.firstIndex(where: { $0.name == name }), place < lineage.origins.count
        else { return true }
        return lineage.origins[place] == old.columns.firstIndex(where: { $0.name == former })
    }
}
