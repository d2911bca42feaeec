internal import Dataflow

/// Turns the UNIQUE, CHECK and foreign key constraints that a statement declares into the `Constraint` values that the
/// catalog stores with the table. It checks each against the table's columns and the table that it refers to, and gives
/// it the name that PostgreSQL would. It refuses a constraint that rows could *bypass*, as rows from a connector do,
/// which nothing checks. When the statement redefines a table, the previous definition is the *old version*, and
/// constraints that it already had are treated more leniently.
///
/// The file also lists PostgreSQL's storage parameters, which CREATE TABLE accepts and ignores.
struct ConstraintBinder {
    /// The table, with the constraints that have been bound so far.
    private(set) var table: Relation
    let catalog: Catalog
    /// The text of the statement that declares the constraints.
    let text: String
    /// The columns of the UNIQUE constraints in its CREATE TABLE, which may come after a foreign key to them.
    var declared: [Set<String>] = []

    private static let countMax: Int = 200

    /// Adds the constraints of CREATE TABLE.
    static func add(
        _ create: CreateTableSyntax, to deployment: inout Deployment, _ text: String, _ catalog: Catalog
    ) throws(Failure) {
        deployment.relation.schemaName = create.name.qualifier ?? Namespace.standard
        var binder = ConstraintBinder(
            table: deployment.relation, catalog: catalog, text: text)
        binder.declared = create.constraints.filter { $0.constraint.kind == .unique }.map { Set($0.columns) }
        if var key: Constraint = create.constraints.first(where: { $0.constraint.kind == .primaryKey })?.constraint,
            !key.name.isEmpty, key.name != binder.table.primaryKeyName
        {
            (key.columns, key.deferral) = (binder.table.key, nil)
            binder.table.constraints = [key]
        }
        for syntax in create.constraints where syntax.constraint.kind != .primaryKey { try binder.add(syntax) }
        try binder.refuseBypassOfInheritedRules(at: create.name.location)
        deployment.relation = binder.table
        let notices: [String] = [
            binder.table.isTemporary ? nil : binder.table.notice(ofNew: binder.table.constraints ?? []),
            StorageParameters.notice(create.options),
            create.isUnlogged ? "UNLOGGED has no effect: the records of every table are in the log" : nil,
        ].compactMap { $0 }
        if !notices.isEmpty { deployment.notice = notices.joined(separator: "; ") }
    }

    @discardableResult
    mutating func add(_ syntax: ConstraintSyntax) throws(Failure) -> Constraint {
        var new: Constraint = syntax.constraint
        let taken: [String] = table.allConstraints.map(\.name)
        guard taken.count < Self.countMax else {
            throw Failure(
                .programLimitExceeded, "a table can have \(Self.countMax) constraints at most", at: syntax.location)
        }
        guard !taken.contains(new.name) else {
            throw Failure(
                .duplicateObject, "constraint \"\(new.name)\" for relation \"\(table.localName)\" already exists",
                at: syntax.location)
        }
        if let check: ExpressionSyntax = syntax.check {
            (new.check, new.columns) = try condition(check, of: syntax)
        } else {
            new.columns = try Self.places(syntax.columns, in: table, syntax)
        }
        if syntax.hasEqualNulls {
            throw .unsupported(
                "adding a constraint with NULLS NOT DISTINCT", at: syntax.location,
                hint: "Use CREATE UNIQUE INDEX … NULLS NOT DISTINCT.")
        }
        let types: [DataType] = new.columns.map { table.columns[$0].type }
        if new.kind == .unique, let type: DataType = types.first(where: { ($0.element ?? $0) == .json }) {
            throw Failure(
                .undefinedObject, "data type \(type.name) has no default operator class for access method \"btree\"",
                at: syntax.location, hint: "Use jsonb.")
        }
        if let name: NameSyntax = syntax.target { try refer(&new, to: name, syntax) }
        if new.name.isEmpty {
            let shown: [Int] = new.kind == .check && new.columns.count != 1 ? [] : new.columns
            let ending: String = new.kind == .check ? "check" : new.kind == .unique ? "key" : "fkey"
            let stem: String = ([table.localName] + shown.map { table.columns[$0].name } + [ending])
                .joined(separator: "_")
            new.name = DerivedName.fitting(stem)
            for number in 1...Self.countMax where taken.contains(new.name) {
                new.name = DerivedName.fitting("\(stem)\(number)")
            }
        }
        table.constraints = (table.constraints ?? []) + [new]
        try refuseBypass(of: new, at: syntax.location)
        return new
    }

    private func refuseBypass(of new: Constraint, at location: Int) throws(Failure) {
        guard table.ownRules.contains(where: { $0.name == new.name }), !wasBypassable(new.name) else { return }
        guard let target: RelationID = new.target else {
            return try catalog.refuseBypass(ofConstraint: new.name, on: table, at: location)
        }
        for case let side? in [table, target == table.id ? nil : catalog[target]] {
            try catalog.refuseBypass(
                ofConstraint: new.name, on: side, at: location, remedy: Self.notEnforcedHint)
        }
    }

    /// Earlier software versions accepted constraints that could be bypassed. A new version of such a table may keep
    /// them.
    private func wasBypassable(_ name: String) -> Bool {
        guard let old: Relation = catalog.replaced.flatMap({ catalog[$0] }),
            let former: Constraint = old.constraints?.first(where: { DerivedName.fitting($0.name) == name }),
            former.isChecked
        else { return false }
        return [old, former.target.flatMap { catalog[$0] }].contains { side in
            side.flatMap { catalog.bypass(of: $0) } != nil
        }
    }

    /// A new version takes over the unique indexes of the old one, and the foreign keys that refer to it.
    private func refuseBypassOfInheritedRules(at location: Int) throws(Failure) {
        guard let old: Relation = catalog.replaced.flatMap({ catalog[$0] }), catalog.bypass(of: old) == nil
        else { return }
        let declared: [String] = (old.constraints ?? []).map(\.name)
        guard let name: String = catalog.rules(of: old.id).map(\.name).filter({ !declared.contains($0) }).min() else {
            return
        }
        try catalog.refuseBypass(ofConstraint: name, on: table, at: location, remedy: "Drop it first.")
    }

    private static let notEnforcedHint: String =
        "Add NOT ENFORCED to only document the foreign key. CREATE EXPECTATION can report the rows that break it."

    mutating func remove(_ name: String) { table.constraints?.removeAll { $0.name == name } }

    static func places(_ names: [String], in table: Relation, _ syntax: ConstraintSyntax) throws(Failure) -> [Int] {
        try names.map { name throws(Failure) in
            if let place: Int = table.columns.firstIndex(where: { $0.name == name }) { return place }
            let use: String = syntax.target == nil ? "named in key" : "referenced in foreign key constraint"
            throw Failure(
                .undefinedColumn, "column \"\(name)\" \(use) does not exist", at: syntax.location,
                hint: Suggestion.hint(for: name, among: table.columns.map(\.name)))
        }
    }

    /// The text of a check as it is stored, and the columns that it reads. All writers read that text in UTC, so it has
    /// its constants written out as the session reads them.
    private func condition(_ check: ExpressionSyntax, of syntax: ConstraintSyntax) throws(Failure)
        -> (text: String, columns: [Int])
    {
        let columns: [Scope.Column] = table.columns.map {
            Scope.Column(table: table.localName, name: $0.name, type: $0.type, isNullable: true, label: TypeLabel($0))
        }
        func bind() throws(Failure) -> Expression {
            try ExpressionBinder(scope: Scope(columns: columns), clause: "check constraints").condition(check, "CHECK")
        }
        let read: [Int] = try bind().columns.sorted()
        let source = SourceText(text)
        let range: Range<Int>? = source.contentOfBrackets(after: syntax.location)
        guard let style: TextStyle = TextStyle.current, !repeatsCheckInUTC(named: syntax.constraint.name) else {
            return (catalog.withQualifiedTypes(source.applying([], in: range)), read)
        }
        let edits: [TextEdit] = ConstantRecorder.edits(in: source, under: style) { _ = Result(catching: bind) }
        let stored: String = source.applying(edits, in: range)
        if try table.dependsOnSession([stored]) { throw .dependsOnSession("the check constraint", at: check.location) }
        return (catalog.withQualifiedTypes(stored), read)
    }

    /// Whether the old version has a check of this name that depends on the settings. That check has always been read
    /// in UTC, and a new version repeats it under the table's own settings.
    private func repeatsCheckInUTC(named name: String) -> Bool {
        guard let old: Relation = catalog.replaced.flatMap({ catalog[$0] }),
            let former: String = old.constraints?.first(where: { DerivedName.fitting($0.name) == name })?.check
        else { return false }
        do throws(Failure) { return try old.dependsOnSession([former]) } catch { return true }
    }

    /// Whether a table's statement says of some foreign key that it is not enforced.
    private static func statesEnforcement(_ table: Relation) -> Bool {
        guard let written = DefinitionSyntax(table.statement) else { return false }
        return written.table?.constraints.contains(where: written.source.saysNotEnforced) == true
    }

    private func refer(_ key: inout Constraint, to name: NameSyntax, _ syntax: ConstraintSyntax) throws(Failure) {
        // The table itself is not in the catalog while it is being created.
        let isOwn: Bool =
            name.name == table.localName
            && name.qualifier ?? catalog[name]?.schemaName ?? table.schemaName == table.schemaName
        guard let target: Relation = isOwn ? table : catalog[name] else {
            throw Failure(
                .undefinedTable, "relation \"\(name.text)\" does not exist", at: name.location,
                hint: Suggestion.hint(for: name.text, among: catalog.names))
        }
        if !isOwn { try catalog.check(.read, target.id, at: name.location) }
        guard target.schema != nil else {
            throw Failure(.wrongObjectType, "referenced relation \"\(name.name)\" is not a table", at: name.location)
        }
        guard !syntax.targetColumns.isEmpty || !target.key.isEmpty else {
            throw Failure(
                .undefinedObject, "there is no primary key for referenced table \"\(name.name)\"", at: name.location)
        }
        key.target = target.id
        key.targetColumns =
            syntax.targetColumns.isEmpty ? target.key : try Self.places(syntax.targetColumns, in: target, syntax)
        guard key.targetColumns.count == key.columns.count else {
            throw Failure(
                .invalidForeignKey, "number of referencing and referenced columns for foreign key disagree",
                at: syntax.location)
        }
        guard target.isTemporary == table.isTemporary else {
            throw Failure(
                .invalidTableDefinition, "a foreign key cannot join a temporary and a permanent table",
                at: syntax.location)
        }
        guard !SourceText(text).saysNotEnforced(syntax), !catalog.mayLackStoredTables else { return }
        var wasEnforced: Bool = false
        if let old: Relation = catalog.replaced.flatMap({ catalog[$0] }),
            let same: Constraint = old.constraints?.first(where: { [name = key.name] own in
                own.kind == .foreignKey
                    && (name.isEmpty
                        ? own.columns.map { old.columns[$0].name } == syntax.columns
                        : DerivedName.fitting(own.name) == name)
            })
        {
            // Early software versions enforced no foreign keys, and the statements that they stored do not say NOT
            // ENFORCED.
            guard same.isEnforced == true || Self.statesEnforcement(old) else {
                return
            }
            wasEnforced = same.isEnforced == true
        }
        guard syntax.isEnforceable else {
            throw .unsupported(
                "a foreign key with MATCH FULL, or with an action that names columns,", at: syntax.location,
                hint: Self.notEnforcedHint)
        }
        for (own, other) in zip(key.columns, key.targetColumns) {
            let first: ColumnSchema = table.columns[own]
            let second: ColumnSchema = target.columns[other]
            guard
                first.type == .json
                    || !Coercion.isPossible(from: first.type, to: second.type)
                        && !Coercion.isPossible(from: second.type, to: first.type)
            else { continue }
            throw Failure(
                .datatypeMismatch,
                "the foreign key cannot be implemented: columns \"\(first.name)\" and \"\(second.name)\" are of incompatible types: \(first.type.name) and \(second.type.name)",
                at: syntax.location, hint: Self.notEnforcedHint)
        }
        key.isEnforced = true
        guard !wasEnforced else { return }
        let wanted: Set<Int?> = Set(key.targetColumns.map { $0 })
        let isUnique: Bool =
            target.uniqueKeys.contains { $0.predicate == nil && Set($0.expressions.map(\.columnIndex)) == wanted }
            || isOwn && declared.contains(Set(syntax.targetColumns))
        guard isUnique else {
            throw Failure(
                .invalidForeignKey,
                "there is no unique constraint matching given keys for referenced table \"\(name.name)\"",
                at: syntax.location, hint: Self.notEnforcedHint)
        }
        // A foreign key keeps others from deleting rows of its target, so the right to read the target is not enough.
        if !isOwn { try catalog.check(.write, target.id, at: name.location) }
    }
}

/// The options with which PostgreSQL tunes the files of a table. They are accepted, because tools send them.
package enum StorageParameters {
    private static let names: [String] = [
        "fillfactor", "parallel_workers", "toast_tuple_target", "user_catalog_table", "log_autovacuum_min_duration",
        "vacuum_index_cleanup", "vacuum_truncate", "oids",
    ]

    package static func has(_ option: OptionSyntax) -> Bool {
        names.contains(option.name) || option.name.hasPrefix("autovacuum_") || option.name.hasPrefix("toast.")
    }

    /// nil if there are none among the options.
    package static func notice(_ options: [OptionSyntax]) -> String? {
        let given: [String] = options.filter(has).map(\.name)
        return given.isEmpty ? nil : "PostgreSQL's storage parameters have no effect: \(given.joined(separator: ", "))"
    }
}
