package import Dataflow
package import SQL

/// Works out what a deployment changes. A user deploys SQL that says what should exist, as `CREATE` statements. That
/// deployment is a "release", and its parsed statements are a "draft". As the first step of a ``ReleasePlan``, this
/// type compares the draft with the catalog. It finds the relations that are added, changed, renamed or dropped, and
/// those that must be rebuilt because their input changes.
///
/// To know what is dropped, it also finds the earlier release of the same SQL file. Renames are not written in the SQL,
/// so it infers them from equal definitions and topics.
struct ReleaseChanges {
    /// A relation that the release adds or touches.
    struct Item {
        var change: Release.Member.Change
        var old: Relation?
        /// The statement of the new version, or nil if the relation is dropped.
        var statement: ReleaseDraft.Statement?
        var name: NameSyntax
        /// The options that change in place. nil if there are none.
        var options: [OptionChange]?
    }

    /// A statement of the draft.
    private struct Written {
        let statement: ReleaseDraft.Statement
        let kind: DefinitionKind
        /// The relation's name, including its schema.
        let name: NameSyntax
        /// The parsed statement, or nil if it has a syntax error. The error is reported when the statement is compiled.
        var syntax: DefinitionSyntax?
        /// The existing relation of which this statement defines the next version.
        var old: Relation?

        var topic: String? { syntax?.option("topic") }

        /// Whether the statement defines `relation` as it is now, apart from the name.
        func defines(_ relation: Relation, in catalog: Catalog) -> Bool {
            guard let syntax else { return false }
            return relation.isDefined(by: syntax.text, in: statement.scoped(catalog), style: statement.style)
        }

        /// Whether the statement has the syntax tree that `relation` was created with. This check resolves no names.
        func hasTree(of relation: Relation) -> Bool {
            guard let syntax, kind == DefinitionKind(relation.kind) else { return false }
            return DefinitionSyntax.haveSameTree(relation.statement, syntax.text)
        }

        func hasMostColumns(of table: Relation) -> Bool {
            let names = Set(syntax?.columnNames ?? [])
            return table.columns.count { names.contains($0.name) } * 2 > table.columns.count
        }
    }

    /// The affected relations: first those of the draft in the draft's order, and then the others in the order of their
    /// creation.
    private(set) var items: [Item] = []
    private(set) var file: Release.File?
    private(set) var formerFile: Release.File?
    private(set) var notes: [String] = []
    private var written: [Written] = []
    private let catalog: Catalog
    private let terms: Release.Terms

    init(_ draft: ReleaseDraft, _ catalog: Catalog, _ connectors: [ConnectorDescription]) throws(SQLError) {
        self.catalog = catalog
        terms = draft.terms ?? Release.Terms()
        try read(draft)
        writeOutLikes(connectors)
        findSwaps()
        var dropped: Set<RelationID> = draft.dropped
        if let name: String = draft.file {
            file = Release.File(name: name, relations: written.map(\.name.text))
            formerFile = try findFormerFile(of: PipelineName(stored: name), isForced: draft.takesOver)
            if !draft.takesOver { try checkOtherProjects() }
            let had: [Relation] = missing(from: formerFile)
            for (place, old) in renames(among: had) { written[place].old = old }
            dropped.formUnion(Set(had.map(\.id)).subtracting(written.compactMap(\.old?.id)))
        }
        try compare(draft, dropped, connectors)
        noteLookAlikes()
    }

    /// The ids of the rename effects that the statements themselves confirm, by naming the renamed table's topic.
    var saidRenames: [String] {
        written.compactMap { new in
            guard let old: Relation = new.old, old.name != new.name.text, let topic: String = old.schema?.topic,
                new.topic == topic
            else { return nil }
            return "rename:\(old.name)=\(new.name.text)"
        }
    }

    private mutating func read(_ draft: ReleaseDraft) throws(SQLError) {
        var seen: Set<String> = []
        for statement in draft.statements {
            guard let header = CreateHeader(statement.text), !header.isTemporary else {
                throw statement.error(.featureNotSupported, "this is no CREATE statement of a table, a view or a sink")
            }
            let name: NameSyntax
            do { name = try statement.scoped(catalog).placed(header.name) } catch {
                throw statement.error(error.code, error.message)
            }
            guard seen.insert(name.text).inserted else {
                throw statement.error(.duplicateTable, "relation \"\(name.name)\" already exists")
            }
            let old: Relation? = statement.replaces.flatMap { catalog[$0] } ?? catalog[named: name.text]
            guard old?.inactive == nil else {
                throw statement.error(.wrongObjectType, InactiveVersion.refusal(of: name.text))
            }
            guard
                old == nil
                    || (old?.kind == .sink) == (header.kind == .sink) && (old?.kind == .type) == (header.kind == .type)
            else {
                throw statement.error(
                    .duplicateTable, "relation \"\(name.name)\" already exists, and is of another kind")
            }
            written.append(
                Written(
                    statement: statement, kind: header.kind, name: name, syntax: DefinitionSyntax(statement.text),
                    old: old))
        }
    }

    /// A table is stored with the columns that its `LIKE` stood for, so it is compared in that form.
    private mutating func writeOutLikes(_ connectors: [ConnectorDescription]) {
        guard
            let last: Int = written.lastIndex(where: {
                $0.old?.schema != nil && $0.syntax?.hasLike == true
            })
        else { return }
        var fresh: Catalog = catalog
        fresh.remove(Set(DropBinder.withDependents(written.compactMap(\.old?.id), catalog)))
        for place in 0...last {
            // A statement's errors are reported later, when it is compiled.
            guard
                case .success(.create(let new, _)) = Result(catching: {
                    try written[place].statement.bind(fresh, connectors)
                })
            else { continue }
            fresh.apply(new)
            if new.relation.schema != nil { written[place].syntax = DefinitionSyntax(new.relation.statement) }
        }
    }

    // MARK: Files and renames

    /// How much of an earlier file the draft has.
    private struct Overlap {
        let file: Release.File
        let name: PipelineName
        /// How many of the file's relations exist, and how many of those the draft has under the same name and under
        /// another name.
        let there: Int
        let same: Int
        let renamed: Int
        let dropsTable: Bool

        /// The part of the file's relations that the draft has. It is 0 if they have no name in common, because the
        /// draft is then another file of the same shape.
        var share: Double { same == 0 ? 0 : Double(same + renamed) / Double(there) }
    }

    private func overlap(with file: Release.File) -> Overlap {
        let (there, lacking): ([String], [Relation]) = (
            file.relations.filter { catalog[named: $0] != nil }, missing(from: file)
        )
        let renamed: [RelationID] = renames(among: lacking).values.map(\.id)
        return Overlap(
            file: file, name: PipelineName(stored: file.name), there: there.count,
            same: Set(there).intersection(written.map(\.name.text)).count, renamed: renamed.count,
            dropsTable: lacking.contains { $0.schema != nil && !renamed.contains($0.id) })
    }

    /// Finds the earlier release of the same pipeline file, which is the one with the same name and folder. A checkout
    /// may be anywhere, so the name alone counts if enough relations agree. Otherwise the result is a file of whose
    /// relations the draft has more than half.
    private mutating func findFormerFile(of own: PipelineName, isForced: Bool) throws(SQLError) -> Release.File? {
        if let same: Release.File = catalog.releases.files.first(where: { $0.name == own.stored }) { return same }
        let all: [Overlap] = catalog.releases.files.map(overlap).sorted { $0.share > $1.share }
        let namesakes: [Overlap] = all.filter { $0.name.name == own.name }
        for other in namesakes {
            let goesOn: Bool =
                if own.folder == nil {
                    other.same > 0 || namesakes.count == 1
                } else if own.isProject {
                    other.same > 0 || isForced
                } else if other.name.folder == nil {
                    other.same > 0 || other.renamed == other.there
                } else {
                    other.share >= 0.5 || other.same == written.count && !other.dropsTable
                }
            if goesOn || other.there == 0 { return other.file }
        }
        if let other: Overlap = namesakes.first {
            let some: String = other.file.relations.prefix(3).map { "\"\($0)\"" }.joined(separator: ", ")
            guard !own.isProject else {
                throw SQLError(
                    code: .duplicateObject,
                    message: "another \(own.name) was released from another folder, with other relations: \(some)",
                    hint:
                        "Give this project another name in project.yaml. To replace the other project, apply with --force."
                )
            }
            notes.append("another \(own.name) was released before. Its relations are left alone, such as \(some)")
        }
        return all.first { $0.share > 0.5 && (!$0.name.isProject || isForced && $0.share == 1) }?.file
    }

    /// Throws if the draft would take over a relation of another project, so that nobody does that by accident.
    private func checkOtherProjects() throws(SQLError) {
        for other in catalog.releases.files where other.name != formerFile?.name {
            let name: PipelineName = PipelineName(stored: other.name)
            guard name.isProject else { continue }
            let theirs: Set<String> = Set(other.relations).subtracting(formerFile?.relations ?? [])
            guard let taken = written.first(where: { $0.old != nil && theirs.contains($0.name.text) }) else { continue }
            var error: SQLError = taken.statement.error(
                .duplicateTable, "\"\(taken.name.text)\" belongs to \(name.name)")
            error.hint = "Release that project instead, or choose another name. To take it over, apply with --force."
            throw error
        }
    }

    /// The relations of a file that neither the draft nor another file has.
    private func missing(from file: Release.File?) -> [Relation] {
        let others: [String] = catalog.releases.files.filter { $0.name != file?.name }.flatMap(\.relations)
        let kept: Set<String> = Set(written.map(\.name.text) + others)
        return catalog.relations(of: file?.relations ?? []).filter { !kept.contains($0.name) }
    }

    /// Finds the new statements that define one of the `gone` relations under another name. The result is keyed by the
    /// statement's index.
    private func renames(among gone: [Relation]) -> [Int: Relation] {
        var found: [Int: Relation] = [:]
        // The catalog with the renames that were found so far, because later statements use the new names.
        var named: Catalog = catalog
        for (place, new) in written.enumerated() where new.old == nil && new.kind != .function {
            let fitting: [Relation] = gone.filter { old in
                guard DefinitionKind(old.kind) == new.kind, !found.values.contains(where: { $0.id == old.id }) else {
                    return false
                }
                if let disposition: String = terms.disposition(of: old.name) { return disposition == new.name.text }
                if gone.contains(where: { terms.disposition(of: $0.name) == new.name.text }) { return false }
                if let topic: String = old.schema?.topic, new.topic == topic { return true }
                // A Kafka table without the option `topic` reads the topic of its own name, so under another name it is
                // another table.
                if old.schema?.connector == "kafka", new.topic == nil { return false }
                let hasRenamedInput: Bool = old.dependencies.contains { named[$0]?.name != old.writtenName(of: $0) }
                return new.hasTree(of: old) || hasRenamedInput && new.defines(old, in: named)
            }
            guard fitting.count == 1 else { continue }
            found[place] = fitting[0]
            named.apply(fitting[0].taking(new.name))
        }
        return found
    }

    /// Finds tables that take each other's names. They count as renamed if each statement says what the other table's
    /// did, or names that table's topic.
    private mutating func findSwaps() {
        var open: [Int: Relation] = [:]
        for (place, new) in written.enumerated() where new.kind == .table && new.statement.replaces == nil {
            guard let old: Relation = new.old, case .table = old.kind, !new.hasTree(of: old),
                terms.disposition(of: old.name) != ""
            else { continue }
            open[place] = old
        }
        // For each statement's index, the index of the statement whose present table it describes.
        var sources: [Int: Int] = [:]
        for (place, own) in open {
            let new: Written = written[place]
            let fitting: [Int] = open.filter { _, other in
                guard let schema: TableSchema = other.schema, schema.topic != own.schema?.topic else { return false }
                return new.topic.map { $0 == schema.topic } ?? (schema.connector != "kafka" && new.hasTree(of: other))
            }.map(\.key)
            if fitting.count == 1 { sources[place] = fitting[0] }
        }
        for first in sources.keys.sorted() {
            var ring: [Int] = [first]
            while let next: Int = sources[ring[ring.count - 1]], next > first, !ring.contains(next) {
                ring.append(next)
            }
            guard sources[ring[ring.count - 1]] == first else { continue }
            // Instead of swapping names, one table may have got the columns that the other has lost.
            let isDoubtful: Bool = ring.contains { place in
                written[place].topic == nil && open[place].map(written[place].hasMostColumns) == true
            }
            guard isDoubtful else {
                for place in ring { written[place].old = sources[place].flatMap { open[$0] } }
                continue
            }
            let names: String = ring.map { "\"\(written[$0].name.text)\"" }.joined(separator: " and ")
            notes.append(
                "\(names) keep their records, and get each other's columns. If they swap their names, give each WITH (topic = '…')"
            )
        }
    }

    /// Adds a note where a dropped and a new table look alike, because that may be one table, renamed and changed at
    /// once.
    private mutating func noteLookAlikes() {
        for gone in items where gone.change == .dropped {
            guard let old: Relation = gone.old, let topic: String = old.schema?.topic else { continue }
            for new in written where new.old == nil && new.kind == .table {
                guard terms.disposition(of: old.name) == nil, new.hasMostColumns(of: old) else { continue }
                notes.append(
                    "\"\(old.name)\" is dropped, and \"\(new.name.text)\" does not get its records. If that is a rename, add WITH (topic = '\(topic)')"
                )
            }
        }
    }

    // MARK: Changes

    /// All relations, each after its inputs. The catalog's own order does not serve, because it begins with the
    /// relations that the open transaction has made.
    private var inputsFirst: [Relation] {
        var (order, seen): ([Relation], Set<RelationID>) = ([], [])
        func visit(_ id: RelationID) {
            guard seen.insert(id).inserted, let relation: Relation = catalog[id] else { return }
            relation.dependencies.forEach(visit)
            order.append(relation)
        }
        for relation in catalog.ordered { visit(relation.id) }
        return order
    }

    private mutating func compare(
        _ draft: ReleaseDraft, _ dropped: Set<RelationID>, _ connectors: [ConnectorDescription]
    ) throws(SQLError) {
        // The relations with the names that they will have.
        var named: Catalog = catalog
        var places: [RelationID: Int] = [:]
        for new in written {
            if let old: Relation = new.old, old.name != new.name.text { named.apply(old.freeingName) }
        }
        for (place, new) in written.enumerated() {
            guard let old: Relation = new.old else { continue }
            places[old.id] = place
            guard old.name != new.name.text else { continue }
            named.apply(old.taking(new.name))
        }
        var (changes, others): ([Int: Release.Member.Change], [Item]) = ([:], [])
        var renewed: Set<RelationID> = []
        var options: [Int: [OptionChange]] = [:]
        let refiltered: Set<RelationID> = refiltered(named, dropped.union(draft.rebuilt))
        // A developer's trial copy of a project never holds up the project's release, so its relations are left out.
        // The switch drops those of them that would have to be rebuilt.
        let copies: Set<String> =
            draft.file == nil && draft.number == nil ? [] : catalog.copiedNames(besides: draft.file)
        for old in inputsFirst where old.inactive == nil && (places[old.id] != nil || !copies.contains(old.name)) {
            let input: RelationID? = old.dependencies.first {
                renewed.contains($0) || refiltered.contains($0) && old.takesExclusions
            }
            var change: Release.Member.Change? = draft.rebuilt.contains(old.id) ? .rebuilt : input.map { _ in .follows }
            if let place: Int = places[old.id] {
                let isRenamed: Bool = old.name != written[place].name.text
                let updates: [String] = written[place].statement.position == nil ? [] : old.pluginUpdates
                notes += updates
                if !updates.isEmpty || !written[place].defines(old, in: named) {
                    if change == nil, updates.isEmpty {
                        let statement: ReleaseDraft.Statement = written[place].statement
                        options[place] = InPlaceOptions(of: old, in: catalog, connectors).changes(
                            to: written[place].syntax?.text ?? statement.text, in: statement.scoped(named),
                            style: statement.style)
                    }
                    change = options[place] != nil ? .renamed : written[place].statement.follows ? .follows : .changed
                } else if isRenamed {
                    change = change == nil ? .renamed : .changed
                }
                changes[place] = change
            } else if dropped.contains(old.id) {
                change = .dropped
                others.append(Item(change: .dropped, old: old, name: NameSyntax(old)))
            } else if let change {
                if let gone: RelationID = old.dependencies.first(where: dropped.contains) {
                    throw SQLError(
                        code: .dependentObjectsStillExist,
                        message:
                            "cannot drop \"\(catalog.name(of: gone))\" because \"\(catalog.name(of: old.id))\" reads it, and is not defined in this file",
                        hint: "Drop \"\(catalog.name(of: old.id))\" first, or put it into the file.")
                }
                var statement: ReleaseDraft.Statement = ReleaseDraft.Statement(old.statementForRelease(in: named))
                statement.searchPath = old.function?.searchPath
                others.append(Item(change: change, old: old, statement: statement, name: NameSyntax(old)))
            }
            if change != nil, change != .renamed { renewed.insert(old.id) }
        }
        for (place, new) in written.enumerated() {
            guard let change: Release.Member.Change = new.old == nil ? .added : changes[place] else { continue }
            items.append(
                Item(change: change, old: new.old, statement: new.statement, name: new.name, options: options[place]))
        }
        items += others
    }

    /// Returns the relations whose readers get other rows, because an expectation with `EXCLUDE` is added, changes, or
    /// is among those in `going`.
    private func refiltered(_ named: Catalog, _ going: Set<RelationID>) -> Set<RelationID> {
        var (ids, going): (Set<RelationID>, Set<RelationID>) = ([], going)
        for new in written where new.kind == .expectation || new.old?.expectation != nil {
            if let old: Relation = new.old {
                if new.defines(old, in: named) { continue }
                going.insert(old.id)
            }
            if let target: Relation = new.statement.excluded(in: named) { ids.insert(target.id) }
        }
        let rules: [Expectation] = going.compactMap { catalog[$0]?.expectation }.filter { $0.action == .exclude }
        return ids.union(rules.flatMap(\.targets))
    }
}

extension Relation {
    /// The operation that gives the relation a temporary name, so that another relation can take its real one.
    var freeingName: CatalogOperation { .bind(id, name: "renamed.\(id.rawValue)", statement: statement) }

    /// Returns the operation that gives the relation this name, and leaves its statement as it is.
    fileprivate func taking(_ name: NameSyntax) -> CatalogOperation {
        .move(id, schema: name.qualifier ?? Namespace.standard, name: name.name, statement: statement)
    }
}

extension Catalog {
    /// The relations of a file with these names, and those that have joined its `CREATE SOURCES` and `CREATE SINKS`
    /// since.
    package func relations(of names: [String]) -> [Relation] {
        func family(_ relation: Relation) -> String? {
            if case .sink(let sink)? = state.node(relation.node)?.kind { return sink.options["family"] }
            return relation.schema?.options["family"]
        }
        let own: [Relation] = names.compactMap { self[named: $0] }
        let families = Set(own.compactMap(family))
        guard !families.isEmpty else { return own }
        return own + entries.filter { family($0).map(families.contains) == true && !names.contains($0.name) }
    }
}
