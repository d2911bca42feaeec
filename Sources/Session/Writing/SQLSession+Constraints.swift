internal import Actors
internal import Coordination
package import Dataflow
internal import Log
package import SQL

// Enforces unique and foreign keys for SQL writes. While a statement writes, it notes the key values that it adds or
// removes. At its end, this file carries out actions such as `ON DELETE CASCADE`, and checks the noted values, or
// postpones a deferred check until COMMIT. When a transaction adds a constraint, this file also validates the existing
// rows.
//
// Each check is an ordinary SQL query that the session runs under table locks. A transaction that changes either side
// of a foreign key holds the lock of the referring table, so two such changes cannot race.

/// Values for which a unique or a foreign key must hold, at the end of their statement or of its transaction.
struct KeyCheck {
    /// The topic of the table that has the constraint. It identifies the table, which may get a new version before the
    /// check.
    let topic: String
    let name: String
    let deferral: String?
    /// Whether the values were removed from the table that a foreign key refers to, rather than written to the table
    /// that has the constraint.
    let areRemoved: Bool
    let values: [Delta]

    init(_ key: TableKey, _ values: [Delta], areRemoved: Bool = false, mayWait: Bool = true) {
        (topic, name, deferral) = (key.table.schema?.topic ?? "", key.name, mayWait ? key.deferral : nil)
        self.areRemoved = areRemoved
        self.values = values.map { Delta(columns: Array($0.columns.prefix(key.parts.count)), count: $0.count) }
    }
}

/// A constraint or a unique index that a transaction has added to a table which other sessions can write.
struct AddedRule {
    let topic: String
    let name: String
    /// The tables whose rows its check reads.
    let tables: [TableSchema]
    /// Whether the rows were checked after the transaction had taken the locks of these tables.
    let isValidated: Bool
}

extension SQLSession {
    /// Carries out the actions of foreign keys, which may cause further actions, and then checks all keys.
    func enforceKeys(after statement: RunningStatement, in open: Transaction) async throws(SessionError) {
        var removals: ArraySlice<RunningStatement.Removal> = statement.removals[...]
        while let (key, action, values) = removals.popFirst() {
            try await takeLock(toCheck: key.child.table, in: open)
            let check: KeyCheck = KeyCheck(key.child, values, areRemoved: true, mayWait: action == nil)
            if action != "CASCADE", action != "SET NULL" { statement.checks.append(check) }
            guard let action, action != "RESTRICT",
                try await first(key.child.first(of: check.values, inRows: 1), check.values) != nil
            else { continue }
            let plan: WritePlan = try await plan(own: key.child.applying(action, to: values), given: values)
            let caused: RunningStatement = RunningStatement(in: open)
            caused.given[WritePlan.given] = values.withPlaces
            _ = try await write(part: plan, of: caused)
            removals += caused.removals
            statement.checks += caused.checks
        }
        try await run(statement.checks, in: open)
    }

    /// Runs SET CONSTRAINTS. An empty list of names stands for ALL.
    package func setConstraints(_ names: [String], areDeferred: Bool) async throws(SessionError) {
        guard let open: Transaction = transaction else { return }
        if names.isEmpty { open.work.deferrals = [nil: areDeferred] }
        for name in names { open.work.deferrals[name] = areDeferred }
        open.work.deferredBytes = 0
        do { try await run(exchange(&open.work.deferred, with: []), in: open) } catch { throw open.shown(error) }
    }

    private func run(_ checks: [KeyCheck], in open: Transaction) async throws(SessionError) {
        for check in checks {
            guard let deferral: String = check.deferral,
                open.work.deferrals[check.name] ?? open.work.deferrals[nil] ?? deferral.hasSuffix("DEFERRED")
            else {
                try await run(check, in: open)
                continue
            }
            open.work.deferred.append(check)
            for values in check.values { open.work.deferredBytes += values.byteCount }
        }
    }

    private func run(_ check: KeyCheck, in open: Transaction) async throws(SessionError) {
        let catalog: Catalog = await catalogForRows()
        for table in catalog.entries(with: .topic(check.topic)) {
            if let constraint: Constraint = table.constraints?.first(where: { $0.name == check.name }),
                let key: ForeignKey = ForeignKey(constraint, of: table, catalog)
            {
                try await run(check, of: key, in: open)
            } else if let key: TableKey = table.uniqueKeys.first(where: { $0.name == check.name }),
                let twice: Delta = try await first(key.first(of: check.values, inRows: 2), check.values)
            {
                throw key.duplicate(twice.columns, 0)
            }
        }
    }

    private func run(_ check: KeyCheck, of key: ForeignKey, in open: Transaction) async throws(SessionError) {
        try await readNewest(of: key.parent.table, in: open)
        let missing: [Delta] = try await rows(own: key.parent.missing(check.values), given: check.values).collected()
        guard !missing.isEmpty, let orphan: Delta = try await first(key.child.first(of: missing, inRows: 1), missing)
        else { return }
        let (child, parent): (String, String) = (key.child.table.localName, key.parent.table.localName)
        let violates: String = "violates foreign key constraint \"\(check.name)\""
        guard check.areRemoved else {
            throw key.child.violation(
                .foreignKeyViolation, "insert or update on table \"\(child)\" \(violates)",
                "\(key.child.text(orphan.columns, 0)) is not present in table \"\(parent)\".")
        }
        throw key.child.violation(
            .foreignKeyViolation, "update or delete on table \"\(parent)\" \(violates) on table \"\(child)\"",
            "\(key.parent.text(orphan.columns, 0)) is still referenced from table \"\(child)\".")
    }

    /// A foreign key by which a row that stays refers to one of the rows that are to be removed. nil if there is none.
    ///
    /// - Parameter removed: rows of `table`, with their partitions and offsets behind their columns.
    package func foreignKey(referringTo removed: [Delta], of table: Relation) async throws(SessionError) -> ForeignKey?
    {
        let identity: [Int] = table.key.isEmpty ? [table.columns.count, table.columns.count + 1] : table.key
        func identities(_ rows: [Delta]) -> [[Datum]] {
            rows.flatMap { batch in (0..<batch.count).map { row in identity.map { batch.columns[$0].datum(at: row) } } }
        }
        for (key, values) in await catalogForRows().references(to: removed, of: table) where !values.isEmpty {
            if key.child.table.id == table.id {
                let children: [Delta] = try await rows(own: key.child.rows(having: values), given: values).collected()
                if !Set(identities(removed)).isSuperset(of: identities(children)) { return key }
            } else if try await first(key.child.first(of: values, inRows: 1), values) != nil {
                return key
            }
        }
        return nil
    }

    /// Takes the lock of a table whose rows a constraint reads. Only tables that clients write to need the lock,
    /// because statements cannot write a table that a connector fills.
    func takeLock(toCheck table: Relation, in open: Transaction) async throws(SessionError) {
        if let schema: TableSchema = table.schema, isPushed(schema) { try await takeLock(on: schema, in: open) }
    }

    /// Makes later reads see all that is committed to the table now, although others may go on writing to it.
    private func readNewest(of table: Relation, in open: Transaction) async throws(SessionError) {
        guard let schema: TableSchema = table.schema, isPushed(schema), !isPrivate(table.id, in: open) else { return }
        if let held: Frontier = open.lock?.frontier(of: schema.topic) {
            return try await requireUnchanged(table: table.id, upTo: held)
        }
        let end: Frontier
        do throws(CoordinationError) { end = try await backend.runtime.end(of: schema) } catch {
            throw SessionError(error)
        }
        try await see(table.id, upTo: end)
    }

    private func see(_ table: RelationID, upTo end: Frontier) async throws(SessionError) {
        let lasting: Frontier = await backend.runtime.lasting(end, isOneAppend: false)
        seen = seen.merging(lasting)
        try await requireUnchanged(table: table, upTo: end)
    }

    /// Fails if rows break a constraint or a unique index that these operations have added.
    func validate(_ operations: [CatalogOperation], in open: Transaction) async throws(SessionError) {
        let catalog: Catalog = await catalogForRows()
        // Operations that deploy new versions of relations (a release) have had their rows checked already, but without
        // keeping writers out.
        let isRelease: Bool = !operations.deployments.isEmpty
        for version in operations.deployments.map(\.relation) { try await refuseUncheckedLetters(in: version) }
        for (id, name) in await namesOfRules(addedBy: operations) {
            guard let table: Relation = catalog[catalog.serving(for: id)], let schema: TableSchema = table.schema else {
                continue
            }
            let parent: Relation? = table.constraints?.first { $0.name == name }?.target.flatMap { catalog[$0] }
            let read: [Relation] = [parent, table].compactMap { $0 }.filter { !isPrivate($0.id, in: open) }
            for relation in read {
                try await takeLock(toCheck: relation, in: open)
                try await takeLock(ofRulesOf: relation, in: open)
            }
            if !read.isEmpty {
                open.work.addedRules.append(
                    AddedRule(
                        topic: schema.topic, name: name, tables: read.compactMap(\.schema), isValidated: !isRelease))
            }
            if !isRelease { try await requireValid(name, of: table, catalog) }
        }
    }

    /// A new version of a table may accept records that the present version has refused (its dead letters). A
    /// transaction cannot check those rows against the constraints, because the version is built only after COMMIT. So
    /// this throws if the table has such records.
    private func refuseUncheckedLetters(in version: Relation) async throws(SessionError) {
        guard let rule: TableRule = version.ownRules.first, let successor: Inheritance = version.inheritance,
            let former: Relation = await backend.catalog().0[successor.from], let table: TableSchema = former.schema,
            version.mayHaveOtherRows(than: former)
        else { return }
        var query = RowQuery(relation: table.topic + RelationID.deadSuffix)
        // The log holds a record that has broken a CHECK as refused, so no version accepts it.
        query.condition = "message NOT LIKE '%check constraint \"%'"
        query.limit = 1
        let end: Frontier
        do throws(CoordinationError) { end = try await backend.runtime.end(of: table) } catch {
            throw SessionError(error)
        }
        let reader: SQLSession = backend.sessions.open(SessionSettings().with(after: end))
        guard try await reader.execute(query).rows.count > 0 else { return }
        throw SessionError(
            .statement, .activeSQLTransaction,
            "this change may let dead letters of \"\(former.name)\" in, and a transaction cannot check them against constraint \"\(rule.name)\"",
            hint: "Run the statement outside of a transaction, or first correct or dismiss the dead letters.")
    }

    /// The constraints and indexes that the operations add to tables, also those that come with a table's new version.
    private func namesOfRules(addedBy operations: [CatalogOperation]) async -> [(table: RelationID, name: String)] {
        guard operations.deployments.isEmpty else {
            let committed: Catalog = await backend.catalog().0
            return operations.deployments.map(\.relation).flatMap { version -> [(table: RelationID, name: String)] in
                guard let former: Relation = version.inheritance.flatMap({ committed[$0.from] }) else { return [] }
                let added: Set<String> = Set(version.ownRules.map(\.name)).subtracting(former.ownRules.map(\.name))
                return added.sorted().map { (version.id, $0) }
            }
        }
        return operations.compactMap { operation in
            switch operation {
            case .addConstraint(let table, let constraint) where constraint.isChecked: (table, constraint.name)
            case .index(let table, _, let index?) where index.isUnique && !index.coversKey: (table, index.name)
            default: nil
            }
        }
    }

    /// Takes a second lock that a table without a key has for its constraints. An UPDATE of such a table does not take
    /// the table's ordinary lock, because correcting the stored records may take long. The second lock keeps that
    /// UPDATE from overlapping with a transaction that adds a constraint.
    func takeLock(ofRulesOf table: Relation, in open: Transaction) async throws(SessionError) {
        guard let schema: TableSchema = table.schema, schema.primaryKey.isEmpty else { return }
        _ = try await takeLock(ofTopic: "\(schema.topic)/rules", named: table.name, in: open)
    }

    /// Checks a new constraint again at COMMIT if rows have arrived since the first check. `ends` has the new end of
    /// each topic that has got rows.
    func validate(again rule: AddedRule, upTo ends: [String: Frontier], in open: Transaction) async throws(SessionError)
    {
        guard !rule.isValidated || rule.tables.contains(where: { ends[$0.topic] != nil }) else { return }
        try await see(rule.tables, upTo: ends)
        let catalog: Catalog = await catalogForRows()
        for table in catalog.entries(with: .topic(rule.topic)) { try await requireValid(rule.name, of: table, catalog) }
    }

    /// Makes the session's later reads of the tables include all records up to `ends`.
    func see(_ tables: [TableSchema], upTo ends: [String: Frontier]) async throws(SessionError) {
        for table in tables {
            if let end: Frontier = ends[table.topic] { try await see(table.id, upTo: end) }
        }
    }

    private func requireValid(_ name: String, of table: Relation, _ catalog: Catalog) async throws(SessionError) {
        guard let check: ReleaseDraft.Check = table.check(of: name, catalog),
            let found: Delta = try await first(check.query, [])
        else { return }
        var error: SessionError = SessionError(.statement, check.code, check.message)
        error.detail = "Failing row contains (\(WriteTarget.text(found.columns, 0)))."
        (error.schema, error.table, error.constraint) = (table.schemaName, table.localName, name)
        throw error
    }

    // MARK: The session's own statements

    private func plan(own text: String, given: [Delta]) async throws(SessionError) -> WritePlan {
        let catalog: Catalog = await catalogForRows()
        let types: [DataType] = given.first?.columns.map(\.type) ?? []
        let connectors: [ConnectorDescription] = backend.runtime.connectors.descriptions
        return try await compile(bytes: text.utf8.count) { () throws(SQLError) in
            try SQLCompiler.bind(own: text, given: types, catalog, connectors)
        }
    }

    func rows(own text: String, given: [Delta]) async throws(SessionError) -> Rows {
        guard let query: WritePlan.Query = try await plan(own: text, given: given).returning else {
            preconditionFailure("\(text) is no query")
        }
        return try await rows(of: query, given: given.withPlaces)
    }

    private func first(_ text: String, _ given: [Delta]) async throws(SessionError) -> Delta? {
        try await rows(own: text, given: given).collected().first
    }
}

extension Rows {
    /// All batches that have rows.
    package func collected() async throws(SessionError) -> [Delta] {
        var batches: [Delta] = []
        while let batch: Delta = try await pull() { if batch.count > 0 { batches.append(batch) } }
        return batches
    }
}

extension [Delta] {
    /// The rows with an added last column that numbers them.
    var withPlaces: [Delta] {
        var next: Int64 = 0
        return map { rows in
            defer { next += Int64(rows.count) }
            return Delta(
                columns: rows.columns + [Column.bigints([Int64](next..<next + Int64(rows.count)))], count: rows.count)
        }
    }
}
