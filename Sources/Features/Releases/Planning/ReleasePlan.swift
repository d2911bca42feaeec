package import Dataflow
package import SQL

/// The compiled form of a release, which is a deployed change of the pipeline's SQL. A release builds new versions of
/// the affected relations beside the running ones ("staging"), and then switches to them. From the user's parsed
/// statements (a "draft"), this type compiles those versions in the order of their dependencies, and gives the catalog
/// operations for staging and switching. ``Releaser`` uses it both to preview a release and to carry it out.
///
/// ``ReleaseChanges`` says which relations are affected. Each new version is compiled under its final name, while the
/// old version is still in the catalog under another name, so that the new version can share the old one's operators.
/// Making a plan changes nothing on the node, and a plan is valid only for the catalog that it was made for.
package struct ReleasePlan: Sendable {
    /// A new version under its own name.
    package struct Version: Sendable {
        package let new: Deployment
        package let old: Relation?
        package let change: Release.Member.Change
        package let estimate: BuildEstimate
    }

    /// The record of the release, as it is before staging.
    package private(set) var release: Release
    /// The operations that must come first: new schemas and connections.
    package private(set) var prelude: [CatalogOperation] = []
    /// The new versions, with the sinks last.
    package private(set) var versions: [Version] = []
    /// The operations that apply the file's comments and indexes.
    package private(set) var additions: [CatalogOperation] = []
    /// The operations with which the switch changes options in place.
    package private(set) var optionChanges: [CatalogOperation] = []
    /// The catalog with the new versions. The old ones are still in it, under other names.
    package private(set) var after: Catalog
    package private(set) var notes: [String] = []
    /// Whether the release only adds relations, which can serve as soon as they are built.
    package private(set) var isDirect: Bool = false
    /// The schema that holds the new versions while they are inactive, and the operations that create it.
    private var schema: String = ""
    private(set) var opening: [CatalogOperation] = []
    private var before: Catalog
    private let draft: ReleaseDraft
    private let connectors: [ConnectorDescription]

    /// - Parameters:
    ///   - owner: the owner of the relations that the release adds.
    ///   - limit: hides and refuses what the client may not use. It holds for the statements that the client has given.
    package init(
        _ draft: ReleaseDraft, _ catalog: Catalog, _ connectors: [ConnectorDescription], by act: Release.Act,
        owner: String? = nil, limit: (Catalog) -> Catalog = { $0 }
    ) throws(SQLError) {
        (self.draft, self.connectors, before, after) = (draft, connectors, catalog, catalog)
        release = Release(number: draft.number ?? catalog.releases.nextNumber, source: draft.source, staged: act)
        (release.digest, release.keep, release.rules) = (draft.digest, draft.keep, draft.rules)
        release.terms = draft.terms
        if !draft.accepted.isEmpty { release.terms = Release.Terms(ofStatementAccepting: draft.accepted) }
        for statement in draft.schemas { try addPrelude(statement) }
        for operation in draft.operations { after.apply(operation) }
        before = after
        let changes: ReleaseChanges = try ReleaseChanges(draft, after, connectors)
        release.file = changes.file
        if draft.terms?.rights.isEmpty == false { release.file?.rights = draft.terms?.rights }
        release.spend(draft.acceptedOnce)
        release.formerFile = changes.formerFile
        notes = draft.notes + changes.notes
        release.terms?.accepted += changes.saidRenames
        isDirect =
            draft.addsAtOnce && draft.operations.isEmpty && !changesConnections && release.terms?.findings == nil
            && changes.items.allSatisfy { $0.change == .added && returning($0) == nil }
        schema = after.free(
            schema: draft.schema ?? after.schema(for: draft.role), for: changes.items.map(\.name.text),
            release: release.number)
        // Creating the schema takes a number from the catalog, so it is applied before the versions are compiled.
        opening = isDirect ? [] : after.opening(schema: schema)
        for operation in opening { after.apply(operation) }
        for item in changes.items {
            if let old: Relation = item.old, old.name != item.name.text { after.apply(old.freeingName) }
        }
        for item in changes.items { setAside(item) }
        try changeOptions(of: changes.items)
        var waiting: [ReleaseChanges.Item] = changes.items.filter { $0.change != .dropped && $0.change != .renamed }
        let exclusions = Set(waiting.filter { $0.statement?.isExclusion == true }.map(\.name.text))
        while !waiting.isEmpty {
            // The draft's own statements are compiled in their order, and a dependent relation as soon as its inputs
            // are.
            let open: Set<RelationID> = Set(waiting.compactMap(\.old?.id))
            // An expectation that keeps rows out comes before the readers of its relation.
            let exclusion: Int? = waiting.firstIndex {
                exclusions.contains($0.name.text) && $0.statement?.excluded(in: after) != nil
            }
            let next: Int =
                exclusion ?? waiting.firstIndex { item in
                    item.statement?.position == nil && item.old?.kind != .sink
                        && item.old?.dependencies.contains(where: open.contains) == false
                        && item.old?.refers(toOthersOf: open) == false
                } ?? waiting.firstIndex { $0.statement?.kind != .sink } ?? 0
            try compile(waiting.remove(at: next), owner: owner, limit)
        }
        if draft.terms != nil { addAlerts(besides: changes) }
        for item in changes.items where item.change == .dropped {
            release.members.append(Release.Member(.dropped, old: item.old.map(version), new: nil))
        }
        for statement in draft.additions {
            let found: [CatalogOperation] = try limit(after).additions(of: statement, connectors)
            if !found.isEmpty { release.additions.append(statement.text) }
            for operation in found { after.apply(operation) }
            additions += found
        }
        for rule in draft.rules { try check(rule, limit) }
        release.keepLonger(ifAskedBy: draft)
    }

    /// Whether the plan changes no relation and adds nothing.
    package var isEmpty: Bool {
        release.members.isEmpty && additions.isEmpty && prelude.isEmpty && draft.operations.isEmpty
            && !changesConnections && release.terms?.findings == nil
    }

    /// Adds new versions of the alerts outside the draft that use renamed columns. An alert that cannot follow the
    /// rename is reported among the effects.
    private mutating func addAlerts(besides changes: ReleaseChanges) {
        var taken = Set(changes.items.map(\.name.text) + (changes.file?.relations ?? []))
        for version in versions where version.new.relation.schema?.lineage?.renamed.isEmpty == false {
            guard let table: Relation = version.old, table.name == version.new.relation.name else { continue }
            let change = RelationChange(
                from: table, to: version.new.relation, names: table.columnNames(in: version.new.relation))
            for alert in before.entries where alert.alert.map(before.inputs)?.contains(table.id) == true {
                guard
                    case .success(let text?) = Result(catching: { try alert.statement(following: change, in: before) }),
                    taken.insert(alert.name).inserted
                else { continue }
                let item = ReleaseChanges.Item(
                    change: .follows, old: alert, statement: ReleaseDraft.Statement(text), name: NameSyntax(alert))
                var next: ReleasePlan = self
                next.setAside(item)
                do { try next.compile(item, owner: nil) { $0 } } catch { continue }
                self = next
            }
        }
    }

    private var changesConnections: Bool { release.terms?.connections.isEmpty == false }

    /// Returns the source that an earlier release has dropped and still keeps, if `item` has the same statement.
    private func returning(_ item: ReleaseChanges.Item) -> Relation? {
        guard item.old == nil, let statement: ReleaseDraft.Statement = item.statement else { return nil }
        return before.releases.kept.filter { $0.state == .switched }.flatMap(\.members)
            .filter { $0.change == .dropped && $0.name == item.name.text }.compactMap {
                $0.old?.id.flatMap { before[$0] }
            }
            .last { $0.traits.contains(.connector) && DefinitionSyntax.haveSameTree($0.statement, statement.text) }
    }

    /// A note that says in which schema to query the staged versions, or nil if that is the usual one.
    package var schemaNote: String? {
        schema == before.schema(for: .staged)
            ? nil : "another release has staged these relations too, so this one has the schema \(schema)"
    }

    /// Whether the stored record of the file must change: the file has other relations or rights than its last release,
    /// no longer lists a spent id, or is a project with another name.
    package var changesFile: Bool {
        guard let file: Release.File = release.file else { return false }
        let name: PipelineName = PipelineName(stored: file.name)
        return Set(file.relations) != Set(release.formerFile?.relations ?? [])
            || release.formerFile?.rights.map { $0 != file.rights } == true
            || !Set(file.spentIDs ?? []).isSuperset(of: release.formerFile?.spentIDs ?? [])
            || name.isProject && name.name != release.formerFile.map { PipelineName(stored: $0.name).name }
    }

    private mutating func addPrelude(_ statement: ReleaseDraft.Statement) throws(SQLError) {
        let operations: [CatalogOperation]
        do {
            guard case .change(let found, _) = try statement.bind(after, connectors) else { return }
            operations = found
        } catch {
            if error.code == .duplicateSchema { return }
            guard error.code == .duplicateObject else { throw error }
            return try compareConnection(statement)
        }
        for operation in operations { after.apply(operation) }
        prelude += operations
    }

    /// Notes the changed options of an existing connection. Both versions use one connection, so it changes at the
    /// switch.
    private mutating func compareConnection(_ statement: ReleaseDraft.Statement) throws(SQLError) {
        var empty = Catalog()
        empty.mayLackStoredTables = true
        guard case .change(let found, _) = try statement.bind(empty, connectors),
            case .connection(let name, var new?)? = found.first, let old: Connection = after.connections[name]
        else { return }
        // The statement was bound as if the connection were new.
        if !statement.namesOption(CertificateDefault.option) {
            new.options[CertificateDefault.option] = nil
            new.options = CertificateDefault.completing(new.options, connector: new.connector, after: old.options)
        }
        do { try PlainPasswords.check(new.options, connector: new.connector, after: old.options, after) } catch {
            var failure: SQLError = statement.error(error.code, error.message)
            failure.hint = error.hint
            throw failure
        }
        guard old.options != new.options || old.connector != new.connector else { return }
        if old.connector == new.connector {
            var next: Connection = old
            next.options = new.options
            release.terms?.connections.append(next)
            return
        }
        var error: SQLError = statement.error(.duplicateObject, "connection \"\(name)\" exists with another connector")
        error.hint = "Give this one another name."
        throw error
    }

    private func version(_ relation: Relation) -> Release.Version {
        let text: String = relation.kind == .sink ? relation.statementForRelease(in: before) : relation.statement
        var own = Release.Version(relation, kind: relation.kind.word.uppercased(), statement: text)
        own.questions = relation.questionDigests
        return own
    }

    /// Frees the name of an old version.
    private mutating func setAside(_ item: ReleaseChanges.Item) {
        guard let old: Relation = item.old else { return }
        guard item.change == .renamed, let text: String = item.statement?.text else {
            after.apply(.move(old.id, schema: "previous", name: old.id.rawValue, statement: old.statement))
            return after.apply(.setInactive(old.id, InactiveVersion(.previous, serving: nil)))
        }
        // A renamed relation keeps its old statement, which still has the names by which its inputs are bound.
        let schema: String = item.name.qualifier ?? Namespace.standard
        let statement: String =
            old.kind == .sink ? text : SQLText.definition(old.statement, named: item.name.name, in: schema)
        if old.name != item.name.text {
            after.apply(.move(old.id, schema: schema, name: item.name.name, statement: statement))
        }
        var (was, new): (Release.Version, Release.Version) = (version(old), version(after[old.id] ?? old))
        (was.statement, new.statement) = (old.statement, statement)
        release.members.append(Release.Member(.renamed, old: was, new: new))
        release.members[release.members.count - 1].options = item.options
    }

    /// New versions are compiled beside the options that the switch will set in place.
    private mutating func changeOptions(of items: [ReleaseChanges.Item]) throws(SQLError) {
        do throws(SQLError) {
            optionChanges = try release.optionOperations(toNew: true, in: after, connectors)
        } catch {
            var failure: SQLError = error
            failure.position =
                items.first { $0.options != nil && error.message.hasPrefix("\"\($0.name.text)\"") }?.statement?.position
            throw failure
        }
        notes += after.notices(ofOptionsIn: optionChanges, connectors)
        for operation in optionChanges { after.apply(operation) }
        for (place, member) in release.members.enumerated() where member.options != nil {
            if let text: String = after[named: member.name]?.statement { release.members[place].new?.statement = text }
        }
    }

    private mutating func compile(
        _ item: ReleaseChanges.Item, owner: String?, _ limit: (Catalog) -> Catalog
    ) throws(SQLError) {
        guard let statement: ReleaseDraft.Statement = item.statement else { return }
        let (old, isSame): (Relation?, Bool) = (item.old, item.change == .follows || item.change == .rebuilt)
        var own: Catalog = after
        if let old, old.kind == .sink { own.apply(.drop([old.id])) }
        if !isSame { own = limit(own) }
        own.replaced = (old ?? returning(item))?.id
        own.beforeRelease = before.state
        own.sharing = .withState
        // A rebuilt relation is meant to be computed again, and so are its readers. They must not take over state.
        own.keepsState = draft.rebuilt.isEmpty && !own.hasFormerNodes
        for column in old?.columns ?? [] {
            own.columnDispositions[column.name] = draft.terms?.disposition(of: "\(item.name.text).\(column.name)")
        }
        if let old {
            for name in draft.droppedColumns[old.id] ?? [] { own.columnDispositions[name] = "" }
            own.refilledColumns = draft.refilledColumns[old.id] ?? []
        }
        own.keepsPlugins = statement.position == nil || isSame
        draft.prepare?(old, &own)
        let subject: String = "\"\(item.name.text)\" \(isSame ? "cannot follow" : "cannot be changed in this way")"
        let style: TextStyle? = statement.style ?? old?.definitionStyle(in: before)
        func bind(_ catalog: Catalog) throws(SQLError) -> Deployment {
            guard case .create(let new, _) = try statement.bind(catalog, connectors, style: style, subject: subject)
            else { throw statement.error(.duplicateTable, "relation \"\(item.name.text)\" already exists") }
            return new
        }
        let terms: StartTerms = draft.startTerms(for: item, in: release)
        var new: Deployment = try own.withStarts(try bind(own), after: old, terms, bind: bind)
        new.relation.owner = old == nil ? owner : old?.owner
        if let old, old.kind == .sink {
            do throws(Failure) { try new.succeed(sink: old, in: before, reading: after) } catch {
                throw SQLError(code: error.code, message: error.message, position: statement.position, hint: error.hint)
            }
            if own.keepsState { new.relation.inheritance = new.inheritance(fromSink: old, after) }
        } else if let old {
            new.succeeds = old.id
            notes += new.relation.inherit(from: old, isSame: isSame)
            if let name: String = new.relation.brokenIndex(after: old, isRebuilt: item.change == .rebuilt) {
                throw statement.error(
                    .dependentObjectsStillExist, "\(subject): unique index \"\(name)\" no longer fits; drop it first")
            }
        }
        // A table that is built again must read its records, also if its definition is the same.
        if let old, old.schema != nil, draft.rebuilt.contains(old.id) { new.relation.inheritance?.sameColumns = nil }
        if new.relation.kind != .sink { try draft.adjust?(&new, old, after) }
        if let notice: String = new.notice, old != nil, new.relation.kind == .sink { notes.append(notice) }
        if let notice: String = new.relation.schema.flatMap({ TopicName.notice(ofNew: $0, own) }) {
            notes.append(notice)
        }
        if let table: TableSchema = new.relation.schema,
            let noticeOf = connectors.first(where: { $0.name == table.connector })?.source?.notice,
            let notice: String = noticeOf(table), notice != old?.schema.flatMap(noticeOf)
        {
            notes.append(notice)
        }
        if let old, old.kind == .sink { after.apply(.drop([old.id])) }
        versions.append(Version(new: new, old: old, change: item.change, estimate: after.state.estimate(of: new)))
        new.relation.since = after.state.since(new)
        after.apply(new)
        var made: Release.Version = version(new.relation)
        if new.relation.kind == .sink { made.statement = new.relation.statementForRelease(in: after) }
        release.members.append(Release.Member(item.change, old: old.map(version), new: made))
    }

    private func check(_ rule: Release.Rule, _ limit: (Catalog) -> Catalog) throws(SQLError) {
        guard let name: String = rule.relation else { return }
        let old: Relation? = release.members.first { $0.name == name }?.old?.id.flatMap { after[$0] }
        guard let relation: Relation = after[named: name] ?? old, relation.kind != .sink else {
            throw SQLError(
                code: .undefinedTable, message: "\(rule.text): there is no table or view \"\(name)\"",
                hint: Suggestion.hint(for: name, among: limit(after).names))
        }
        if rule.isExpectation == true, after[named: name]?.expectation == nil {
            throw SQLError(code: .wrongObjectType, message: "\(rule.text): \"\(name)\" is not an expectation")
        }
        guard let condition: String = rule.condition else { return }
        for (side, subject) in [(relation, rule.text), (old, "\(rule.text): in the old version")] {
            guard let side else { continue }
            let text: String =
                "SELECT 1 FROM \(SQLText.typed(side)) AS \(SQLText.typed(relation.localName)) WHERE (\(condition)\n)"
            let bound: BoundStatement = try ReleaseDraft.Statement(text).bind(limit(after), [], subject: subject)
            // The rule runs with the rights of whoever switches, so it must not read the node's own state.
            guard case .query(let plan, _) = bound, plan.readsSystem == true else { continue }
            throw SQLError(code: .featureNotSupported, message: "\(rule.text): a rule cannot read the node's own state")
        }
    }

    // MARK: Changes of the catalog

    /// The change that builds the new versions beside the old ones. It does not wait for their rows.
    package func staging(isAutomatic: Bool) -> [CatalogOperation] {
        var record: Release = release.stored
        record.isAutomatic = isAutomatic
        let creates: [Deployment] = versions.filter { $0.new.relation.kind != .sink }.map(standing)
        return prelude + draft.operations + opening + creates.map(CatalogOperation.create) + [.release(record)]
    }

    /// Returns a new version in the form in which it is built beside the serving one: inactive, and in the release's
    /// schema.
    func standing(_ version: Version) -> Deployment {
        var new: Deployment = version.new
        new.relation.setInactive(InactiveVersion(draft.role, serving: version.old?.id), in: schema)
        new.isBackground = true
        return new
    }

    /// The switch as it would follow the staging now.
    package func exchange() throws(SQLError) -> ReleaseExchange {
        let created: [CatalogOperation] = versions.filter { $0.new.relation.kind != .sink }.map {
            .create(withHistory(standing($0)))
        }
        let schemas: [CatalogOperation] = isDirect ? before.opening(schema: schema) : opening
        var exchange = ReleaseExchange(release, before.applying(schemas + created + [.release(release)]), connectors)
        try exchange.run(toNew: true, by: release.staged)
        return exchange
    }

    /// Staging and switch as one change. Queries get the old versions until the new ones have their rows.
    package func atOnce() throws(SQLError) -> (operations: [CatalogOperation], exchange: ReleaseExchange) {
        var catalog: Catalog = before
        for operation in opening { catalog.apply(operation) }
        var exchange: ReleaseExchange = ReleaseExchange(release.stored, catalog, connectors)
        try exchange.run(
            toNew: true, by: release.staged,
            creating: versions.map(\.new).filter { $0.relation.kind != .sink }.map(withHistory))
        return (prelude + draft.operations + opening + exchange.operations, exchange)
    }

    /// Returns a new version that says which history it will lack, as it will once it is in the control log. The
    /// release's effects depend on that.
    private func withHistory(_ given: Deployment) -> Deployment {
        var new: Deployment = given
        new.relation.since = after[new.relation.id]?.since
        return new
    }
}

extension Release {
    /// The release as it is stored, without the statements that no switch needs.
    package var stored: Release {
        var record: Release = self
        for (place, member) in members.enumerated()
        where member.change != .renamed && (member.new ?? member.old)?.id != nil {
            record.members[place].old?.statement = ""
            record.members[place].new?.statement = ""
        }
        return record
    }
}

extension Relation {
    fileprivate func refers(toOthersOf tables: Set<RelationID>) -> Bool {
        (constraints ?? []).compactMap(\.target).contains { $0 != id && tables.contains($0) }
    }

    /// A unique index whose expressions can no longer be computed, such as for want of an enum's label. For a view, it
    /// is a unique index that the changed query no longer guarantees.
    fileprivate func brokenIndex(after old: Relation, isRebuilt: Bool) -> String? {
        guard let indexes else { return nil }
        guard schema != nil else {
            let proven: [String] = (old.indexes ?? []).filter { $0.isUnique && $0.coversKey }.map(\.name)
            return isRebuilt ? nil : indexes.first { !$0.coversKey && proven.contains($0.name) }?.name
        }
        let lost: Set<String> = Set(old.uniqueKeys.map(\.name)).subtracting(uniqueKeys.map(\.name))
        return indexes.map(\.name).first(where: lost.contains)
    }

    /// Takes over what was added to the old version after its CREATE statement, such as comments. Returns a note for
    /// each thing that cannot be taken over.
    mutating func inherit(from old: Relation, isSame: Bool) -> [String] {
        comment = old.comment
        columnComments = nil
        for (former, name) in old.columnNames(in: self) {
            guard let text: String = old.columnComments?[former], mayDerive(name, from: former, of: old) else {
                continue
            }
            columnComments = (columnComments ?? [:]).merging([name: text]) { $1 }
        }
        if isQueryable, isSame || DefinitionSyntax(old.statement)?.option("memory") == nil {
            memory = isSame ? old.memory : memory ?? old.memory
        }
        keepPromise(of: old)
        if isSame, schema != nil, alert == nil {
            dropsDeadLetters = old.dropsDeadLetters
            // The old statement is kept only if the table's enums still have the same names.
            if bindings?.mapValues(\.label) == old.bindings?.mapValues(\.label) { statement = old.statement }
        }
        var lost: [String] = []
        for index in old.indexes ?? [] {
            guard let moved: RelationIndex = index.moved(from: old, to: self) else {
                lost.append("index \"\(index.name)\" is dropped, because \"\(name)\" no longer has its columns")
                continue
            }
            indexes = (indexes ?? []) + [moved]
        }
        return lost
    }
}
