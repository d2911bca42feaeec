internal import Dataflow

/// When a user changes a table, by ALTER TABLE or by deploying a new definition, Dataprism makes a new *version* of it.
/// The records already in the log are not rewritten, so the new version must be able to read records that were written
/// for the old columns. ``TableBinder`` uses this type to work that out.
///
/// It matches each new column with the old column that it comes from, its *origin*. From that it derives the
/// ``Lineage``, which says how to read the records of each earlier set of columns (a *schema version*), and the
/// ``Inheritance``, which says how to take over the old version's stored rows.
struct TableVersion {
    let old: Relation
    let was: TableSchema
    let new: TableSchema
    /// For each new column, the index of the old column that it comes from. nil for an added column.
    let origins: [Int?]
    /// Whether the change comes from `ALTER TABLE`, under which existing rows keep their values. Otherwise it comes
    /// from a file of definitions, which says how all records are read.
    let isAltered: Bool
    /// Whether all nodes know ``Succession``.
    let mayKeepVerdicts: Bool
    /// Whether old records are to be accepted or refused anew by the new columns, although the earlier decisions could
    /// stay.
    let judgesAgain: Bool
    /// Whether its source copies a database's table, and so fills a new column before the new version serves.
    let isCopied: Bool
    /// The columns of the option `newest_by`.
    let newestBy: (old: Int?, new: Int?)
    /// Each column's value over the old columns.
    private(set) var values: [Expression] = []
    /// The columns that read the fields of old records as they read new ones.
    private var rereads: Set<Int> = []
    /// Whether values can be made of the old ones.
    private var converts: Bool = true
    /// The new columns that must not read old records.
    private(set) var reused: [String] = []

    init(
        _ new: TableSchema, newestBy: Int?, isCopied: Bool, after old: Relation, _ was: TableSchema, _ catalog: Catalog
    )
        throws(Failure)
    {
        let changes: ColumnChanges? = catalog.columnChanges
        (self.old, self.was, self.new, isAltered) = (old, was, new, changes != nil)
        self.isCopied = isCopied
        mayKeepVerdicts = !catalog.hasFormerNodes
        judgesAgain = catalog.sharing == .nothing && new.columns != was.columns
        var formerNewestBy: Int?
        if case .upsert(_, let column)? = catalog.state.node(old.node)?.kind { formerNewestBy = column }
        self.newestBy = (formerNewestBy, newestBy)
        origins = changes?.origins ?? Self.match(new.columns, was.columns, catalog.columnDispositions)
        for (place, column) in new.columns.enumerated() {
            guard let origin: Int = origins[place], new.isField(place) else {
                values.append(column.defaultValue ?? .literal(.null, type: column.type))
                if catalog.refilledColumns.contains(column.name) { reused.append(column.name) }
                continue
            }
            let former: ColumnSchema = was.columns[origin]
            let cast: Expression? = try Self.assign(
                (was.isField(origin) ? nil : former.generated) ?? .column(origin, type: former.type), to: column,
                from: former)
            if catalog.refilledColumns.contains(former.name), !column.takesValues(of: former) {
                values.append(
                    (changes?.values[place] ?? cast).map(Expression.attempt) ?? .literal(.null, type: column.type))
                continue
            }
            let widens: Bool =
                [.smallint, .integer, .bigint].contains(former.type) && [.bigint, .numeric].contains(column.type)
                && column.modifier == nil || former.type == .text && column.type == .text && column.valueModifier == nil
            let isSame: Bool = column.takesValues(of: former)
            if changes?.values[place] == nil, was.isField(origin), !isAltered || widens || isSame {
                rereads.insert(place)
            }
            converts = converts && (changes?.values[place] ?? cast) != nil
            values.append(changes?.values[place] ?? cast ?? .literal(.null, type: column.type))
        }
        guard new.hasGeneratedKey || was.hasGeneratedKey, !startsFromRows else { return }
        guard keepsKey, new.primaryKey.allSatisfy(keepsValues) else {
            throw .unsupported(
                "changing how the key of \"\(old.name)\" is generated", at: nil, hint: "Create another table.")
        }
    }

    /// Each column's value over an old row, also of the generated ones.
    private var rowValues: [Expression] {
        new.columns.enumerated().map { place, column in
            guard let origin: Int = origins[place], keepsValues(place) else {
                return column.generated?.substituting(values) ?? values[place]
            }
            return .column(origin, type: column.type)
        }
    }

    /// Whether a column has the values of its origin, be they read or generated.
    func keepsValues(_ place: Int) -> Bool {
        guard let origin: Int = origins[place] else { return false }
        let former: ColumnSchema = was.columns[origin]
        if former.generated != nil, new.primaryKey.contains(place), new.columns[place].generated == nil { return false }
        return new.columns[place].generated?.substituting(values) ?? values[place]
            == former.generated ?? .column(origin, type: former.type)
    }

    /// Finds the old column of each new one: by its name, or by what the user has said, or else by its place and its
    /// type.
    private static func match(_ new: [ColumnSchema], _ old: [ColumnSchema], _ said: [String: String]) -> [Int?] {
        let gone: [Int] = old.indices.filter { place in !new.contains { $0.name == old[place].name } }
        return new.enumerated().map { place, column in
            old.firstIndex { $0.name == column.name } ?? gone.first { said[old[$0].name] == column.name }
                ?? gone.first { $0 == place && old[$0].type == column.type && said[old[$0].name] == nil }
        }
    }

    private static func assign(_ value: Expression, to column: ColumnSchema, from: ColumnSchema) throws(Failure)
        -> Expression?
    {
        if column.takesValues(of: from) { return value }
        return try Coercion.coerce(
            Bound(expression: value, location: 0), to: column.type, .explicit, modifier: column.modifier
        ).map {
            Coercion.applying(column.modifier, to: $0, isExplicit: false)
        }
    }

    func lineage() throws(Failure) -> Lineage {
        let before: Lineage = was.lineage ?? Lineage(predecessor: old.id)
        var lineage: Lineage = Lineage(predecessor: old.id)
        var names: [String: String] = [:]
        for case (let column, let origin?) in zip(new.columns, origins) {
            names[was.columns[origin].name] = column.name
        }
        (lineage.origins, lineage.renamed) = (origins, names.filter { $0.key != $0.value })
        lineage.converted = new.columns.indices.filter { origins[$0] != nil && !keepsValues($0) }
        lineage.fields.aliases = before.fields.aliases.compactMapValues { names[$0] }.merging(lineage.renamed) { $1 }
            .filter { alias in !new.columns.contains { $0.name == alias.key } }
        lineage.first = before.first ?? old.id
        for (former, name) in names where former != name || before.firstNames?[former] != nil {
            lineage.firstNames = (lineage.firstNames ?? [:]).merging([name: before.firstNames?[former] ?? former]) {
                $1
            }
        }
        let gone: [String] = isAltered ? was.columns.map(\.name).filter { names[$0] == nil } : []
        lineage.retired = Set(before.retired + gone + reused + lineage.renamed.keys).sorted()
        var drops: [String: Int] = before.repeatedDrops ?? [:]
        for name in gone where mayKeepVerdicts && before.retired.contains(name) { drops[name, default: 0] += 1 }
        lineage.repeatedDrops = drops.isEmpty ? nil : drops
        let fields: [String] = was.received.columns.map(\.name)
        let newFields: [Int?] = new.columns.indices.filter(new.isField).map { origins[$0] }
        if was.format == .csv, before.fields.ofLines != nil || newFields != was.columns.indices.filter(was.isField) {
            guard was.rules.isLenient else {
                throw .unsupported(
                    "other columns for a CSV table of release 0.1", at: nil, hint: "Create another table.")
            }
            lineage.fields.ofLines = (before.fields.ofLines ?? fields).map { names[$0] ?? "" }
        }
        let keyTypes: [DataType] = before.keyTypes ?? was.primaryKey.map { was.columns[$0].type }
        if keepsKey, keyTypes != new.primaryKey.map({ new.columns[$0].type }) { lineage.keyTypes = keyTypes }
        if keepsTimes, let time: Int = was.eventTime?.column {
            lineage.timeName = before.timeName ?? was.columns[time].name
        }
        guard new.options["storage"] != "virtual" else { return lineage }
        if keepsVerdicts {
            keepVerdicts(in: &lineage)
            return lineage
        }
        let schemaVersions: [Lineage.SchemaVersion] = (before.schemaVersions + [was.presentSchemaVersion]).map {
            follow($0, retired: lineage.retired)
        }
        lineage.schemaVersions =
            isNeeded(schemaVersions[schemaVersions.count - 1], lineage) ? schemaVersions : schemaVersions.dropLast()
        return lineage
    }

    var keepsKey: Bool { new.primaryKey.map { origins[$0] } == was.primaryKey }
    /// Whether the primary key changes, and the new version is given copies of the present rows in case the old records
    /// would not yield these rows.
    private var startsFromRows: Bool {
        !keepsKey && mayKeepVerdicts && new.options["storage"] != "virtual"
            && new.primaryKey.allSatisfy { origins[$0] != nil }
    }
    var keepsTimes: Bool {
        guard new.eventTime.map({ origins[$0.column] ?? -1 }) == was.eventTime?.column else { return false }
        guard let time: Int = new.eventTime?.column, new.columns[time].generated != nil else { return true }
        return keepsValues(time)
    }

    /// The same records with the values of the new columns.
    private func follow(_ former: Lineage.SchemaVersion, retired: [String]) -> Lineage.SchemaVersion {
        var schemaVersion: Lineage.SchemaVersion = former
        let hasOnlyLines: Bool = was.format == .csv && former.fields.ofLines == nil
        var useCounts: [Int: Int] = [:]
        for column in values.flatMap({ $0.substituting(former.values).columns }) { useCounts[column, default: 0] += 1 }
        let takenNames = Set(retired + former.columns.map(\.name))
        schemaVersion.values = new.columns.enumerated().map { place, column in
            guard new.isField(place) else { return values[place] }
            let isFree: Bool = !takenNames.contains(column.name)
            guard let origin: Int = origins[place] else {
                guard isFree, !hasOnlyLines else { return values[place] }
                schemaVersion.columns.append(column)
                // In a table with a key, the rows that lack it may be gone.
                if isAltered, !new.primaryKey.isEmpty {
                    schemaVersion.columns[schemaVersion.columns.count - 1].isNullable = true
                }
                return .column(schemaVersion.columns.count - 1, type: column.type)
            }
            guard rereads.contains(place), case .column(let own, _) = former.values[origin],
                useCounts[own] == 1
            else { return values[place].substituting(former.values) }
            let read: ColumnSchema = schemaVersion.columns[own]
            (schemaVersion.columns[own].type, schemaVersion.columns[own].modifier) = (column.type, column.modifier)
            schemaVersion.columns[own].isNullable =
                column.isNullable || column.generated != nil || isAltered && read.isNullable && !new.primaryKey.isEmpty
            let keepsDefault: Bool = isAltered || column.defaultValue == was.columns[origin].defaultValue
            let converted: Expression? = read.defaultValue.map { value in
                values[place].substituting(was.columns.map { _ in value })
            }
            schemaVersion.columns[own].defaultValue = keepsDefault && converts ? converted : column.defaultValue
            // Such a column has no value to put in the place of a field that does not fit.
            if !schemaVersion.columns[own].isNullable, schemaVersion.columns[own].defaultValue == nil {
                schemaVersion.columns[own].isTolerant = nil
            }
            if isFree { schemaVersion.fields.aliases[column.name] = read.name }
            return .column(own, type: column.type)
        }
        let used: Set<Int> = Set(schemaVersion.values.flatMap(\.columns))
        for place in schemaVersion.columns.indices where !used.contains(place) {
            schemaVersion.columns[place] = ColumnSchema(name: "\u{1}\(place)", type: .text)
        }
        return schemaVersion
    }

    /// Whether the table's own columns would read the records of the last version in another way.
    private func isNeeded(_ schemaVersion: Lineage.SchemaVersion, _ lineage: Lineage) -> Bool {
        if lineage.fields.ofLines != nil, schemaVersion.fields.ofLines == nil { return true }
        return !zip(new.columns, schemaVersion.values).allSatisfy { column, value in
            guard case .column(let place, _) = value else { return column.generated != nil }
            let read: ColumnSchema = schemaVersion.columns[place]
            let hasName: Bool =
                read.name == column.name
                || lineage.fields.aliases[read.name] == column.name
                    && schemaVersion.fields.aliases[column.name] == read.name
            // Records may also have a former name of the field, which a new column may have taken.
            let hasAliases: Bool = schemaVersion.fields.aliases.allSatisfy { alias, name in
                name != read.name || alias == column.name || lineage.fields.aliases[alias] == column.name
            }
            return hasName && hasAliases && read.type == column.type && read.valueModifier == column.valueModifier
                && read.isNullable == (column.isNullable || column.generated != nil)
                && read.defaultValue == column.defaultValue
        }
    }

    /// Records in `table` what it takes over from the old version, including rows whose records the log has deleted.
    func inherit(_ table: inout Relation) {
        var successor = Inheritance(from: old.id, sequence: old.sequence)
        successor.keepsTimes = keepsTimes
        successor.sameColumns = sameColumns
        let clock: Datum = .timestamptz(old.cut?.time ?? 0)
        let others: [Expression] = new.sourceColumns.dropFirst(new.columns.count).map { column in
            was.sourceColumns.lastIndex { $0.name == column.name }.map { .column($0, type: column.type) }
                ?? .literal(.integer(0), type: column.type)
        }
        if keepsKey || startsFromRows, converts { successor.values = rowValues + others }
        if let all: [Expression] = successor.values, keepsKey, !new.primaryKey.isEmpty, let own = table.node,
            let former = old.node
        {
            successor.operators = [own.rawValue: former.rawValue]
            successor.rows = Inheritance.Rows(
                types: was.sourceColumns.map(\.type), key: was.primaryKey, values: all.map { $0.at(clock: clock) })
            for (place, column) in new.columns.enumerated() where !isAltered && !column.isNullable {
                successor.rows?.required[place] = column.name
            }
        }
        // If the old version was made in the same transaction, it never runs. The new version then inherits from the
        // version before it.
        if old.sequence == 0, let first: Inheritance = old.inheritance {
            let rows: Inheritance.Rows? = successor.rows.flatMap { rows in
                first.rows.map { earlier in
                    Inheritance.Rows(
                        types: earlier.types, key: earlier.key,
                        values: rows.values.map { $0.substituting(earlier.values) })
                }
            }
            let all: [Expression]? = first.values.flatMap { earlier in
                successor.values?.map { $0.substituting(earlier) }
            }
            let same: [Int?]? = first.sameColumns.flatMap { earlier in
                successor.sameColumns?.map { $0.flatMap { earlier[$0] } }
            }
            successor = successor.following(first)
            successor.sameColumns = same
            successor.rows = rows
            successor.values = all
        }
        table.inheritance = successor
        table.cut = old.cut
        let losesRows: Bool = successor.rows == nil && !(was.primaryKey.isEmpty && new.primaryKey.isEmpty)
        table.since = losesRows ? old.cut?.time ?? old.since : old.since
        guard startsFromRows else { return }
        table.cut = nil
        if !was.primaryKey.isEmpty { table.since = old.since }
    }
}

extension ColumnSchema {
    /// Whether it has the same type, or an enum with more labels.
    fileprivate func takesValues(of other: ColumnSchema) -> Bool {
        guard let own: EnumType = modifier?.enumType, let former: EnumType = other.modifier?.enumType else {
            return type == other.type && valueModifier == other.valueModifier
        }
        return type == other.type && former.labels.allSatisfy { own.place(of: $0) != nil }
    }
}

extension Inheritance {
    /// Returns this inheritance as seen from the version that the former one inherits from.
    func following(_ first: Inheritance) -> Inheritance {
        var successor: Inheritance = first
        successor.operators = operators.mapValues { first.operators[$0] ?? $0 }
        successor.keepsTimes = keepsTimes && first.keepsTimes
        return successor
    }
}
