package import Dataflow

/// Finds out whether a change of the catalog gives the condition of a policy another meaning.
///
/// A condition follows the renamed columns of its own relation. The same change must rewrite its sub-queries.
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

    /// What the change does to a condition, as the end of a sentence about its policy. nil if it does no harm.
    package func harm(to condition: RowCondition, on old: Relation, _ new: Successor) -> String? {
        let hasSubqueries = condition.hasSubqueries
        // A view knows its columns only by name. While one is missing, the policy refuses all readers.
        guard hasSubqueries || old.schema != nil else { return nil }
        for column in old.columns where condition.columns.values.contains(column.name) && new.names[column.name] == nil
        {
            return "uses column \"\(column.name)\" of \"\(old.name)\""
        }
        guard hasSubqueries else { return nil }
        let bound: QueryBinder?
        do throws(Failure) { bound = try Self.binder(of: condition, on: old, before) } catch {
            // It refuses all readers already, and the change may mend it.
            return nil
        }
        guard let former = bound else { return nil }
        for id in former.dependencies {
            if let input = before[id], let found = harm(through: input, condition.text, usesPlaces: former.usesPlaces) {
                return found
            }
        }
        var followed = condition
        followed.columns = condition.columns.mapValues { new.names[$0] ?? $0 }
        let present: QueryBinder?
        do throws(Failure) { present = try Self.binder(of: followed, on: new.relation, after) } catch {
            return "would fail after this change: \(error.message)"
        }
        for (name, id) in former.bindings {
            guard let input = before[id], present?.bindings[name] != replacement(of: input)?.relation.id else {
                continue
            }
            return "would read another relation in the place of \"\(input.name)\""
        }
        return nil
    }

    /// The condition with the same meaning after the change: its sub-queries see their relations as they were. nil if there is none.
    ///
    /// Queries may get the old versions for a while. So it has no name that stands for something else in those.
    package func rewriting(_ condition: RowCondition, on old: Relation, _ new: Successor) -> RowCondition? {
        guard case .success(let former?) = Result(catching: { try Self.binder(of: condition, on: old, before) }),
            condition.columns.values.allSatisfy({ new.names[$0] != nil })
        else { return nil }
        var text = PolicyText(condition.text)
        let usesAll: Bool = former.usesPlaces || text.words.contains("natural")
        for (location, input) in former.policyMentions.sorted(by: { $0.key > $1.key }) {
            guard let next: Successor = replacement(of: input),
                harm(through: input, condition.text, usesPlaces: usesAll) != nil
                    || next.relation.name != input.name
            else { continue }
            let used: [String] = input.columns.map(\.name).filter { usesAll || text.words.contains($0) }
            let names: [(old: String, new: String)] = used.compactMap { name in next.names[name].map { (name, $0) } }
            guard names.count == used.count, before[named: next.relation.name].map({ $0.id == input.id }) != false,
                !names.contains(where: { own in own.new != own.old && input.columns.contains { $0.name == own.new } })
            else { return nil }
            let keepsColumns: Bool = harm(through: input, condition.text, usesPlaces: usesAll) == nil
            text.replace(
                at: location, by: next.relation, columns: keepsColumns ? nil : names,
                alias: former.unaliased.contains(location) ? input.localName : nil)
        }
        var rewritten = RowCondition(text: text.text, table: condition.table, columns: condition.columns)
        rewritten.columns = condition.columns.mapValues { new.names[$0] ?? $0 }
        guard
            case .success(let present?) = Result(catching: { try Self.binder(of: rewritten, on: new.relation, after) }),
            Set(present.bindings.values)
                == Set(former.bindings.values.map { before[$0].flatMap(replacement)?.relation.id ?? $0 })
        else { return nil }
        return rewritten
    }

    /// One change may also drop a relation and give its name to another, as ADD PRIMARY KEY does.
    private func replacement(of old: Relation) -> Successor? {
        if let own = successor(of: old) { return own }
        return after[named: old.name].map { Successor(relation: $0, names: $0.columnNames(in: $0)) }
    }

    /// Checks the columns of a relation that a sub-query reads.
    private func harm(through old: Relation, _ text: String, usesPlaces: Bool) -> String? {
        guard let new = replacement(of: old) else { return "uses \"\(old.name)\"" }
        let words: [String] = ReadingView.identifiers(text)
        let usesAll = usesPlaces || words.contains("natural")
        let former: [String] = old.columns.map(\.name)
        let present: [String] = new.relation.columns.map(\.name)
        for name in former where new.names[name] != name && (usesAll || words.contains(name)) {
            return "uses column \"\(name)\" of \"\(old.name)\""
        }
        if usesAll, former != present { return "uses all columns of \"\(old.name)\"" }
        for name in present where !former.contains(name) && Self.hasUnqualified(name, in: text) {
            return "could take \"\(name)\" for the new column of \"\(old.name)\""
        }
        return nil
    }

    private static func hasUnqualified(_ name: String, in text: String) -> Bool {
        let bytes = Array(text.utf8)
        let tokens: [Token] = Lexer.tokens(bytes)
        return tokens.indices.contains { place in
            tokens[place].identifier(in: bytes) == name && (place == 0 || !tokens[place - 1].isSymbol("."))
        }
    }

    /// Binds the sub-queries. Their relations may get another owner one after the other.
    private static func binder(of condition: RowCondition, on relation: Relation, _ catalog: Catalog) throws(Failure)
        -> QueryBinder?
    {
        try condition.bind(
            over: relation.columns.map(QueryBinder.scopeColumn), of: relation,
            for: Restriction(user: "", columns: nil, rows: nil), QueryBinder(catalog: catalog, mode: .adHoc),
            checksOwners: false
        ).1.queries
    }
}

extension Relation {
    /// False if this table is the next version of `old`, and its column does not come from `former`.
    func mayDerive(_ name: String, from former: String, of old: Relation) -> Bool {
        guard let lineage = schema?.lineage, lineage.predecessor == old.id,
            let place = columns.firstIndex(where: { $0.name == name }), place < lineage.origins.count
        else { return true }
        return lineage.origins[place] == old.columns.firstIndex(where: { $0.name == former })
    }
}
