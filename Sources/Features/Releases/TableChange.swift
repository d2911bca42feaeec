internal import Dataflow
internal import SQL

/// A table's definition before and after a change, such as an `ALTER TABLE` or its rollback. Both versions read the
/// same records from the log, but with other columns or another key the next version may refuse or merge rows that the
/// present one shows. The checks that warn of lost rows and guard changes of the primary key use this pair to ask how
/// the versions differ. The file also collects the pairs of a deployment (a "release") or of a transaction.
struct TableChange {
    /// The name that users know the table by.
    let name: String
    let serving: Relation
    let next: Relation
    let servingSchema: TableSchema
    let nextSchema: TableSchema
    /// Whether the two versions choose the row of a key by different columns (the option `newest_by`).
    let changesNewestBy: Bool

    /// Returns nil unless both relations are tables over one topic. `catalog` must have the operators of both.
    private init?(named name: String, from serving: Relation?, to next: Relation?, in catalog: Catalog) {
        guard let serving, let next, serving.id != next.id, case .table(let servingSchema) = serving.kind,
            case .table(let nextSchema) = next.kind, servingSchema.topic == nextSchema.topic
        else { return nil }
        self.name = name
        self.serving = serving
        self.next = next
        self.servingSchema = servingSchema
        self.nextSchema = nextSchema
        func newestBy(_ table: Relation) -> String? {
            guard case .upsert(_, let column?)? = catalog.state.node(table.node)?.kind else { return nil }
            return table.columns[column].name
        }
        changesNewestBy = newestBy(serving).map { serving.columnNames(in: next)[$0] ?? "" } != newestBy(next)
    }

    /// The tables of a release's next switch or rollback. `catalog` must have both versions.
    static func all(of release: Release, in catalog: Catalog) -> [TableChange] {
        release.members.filter(\.changesDefinition).compactMap { member in
            let (standing, serving) = release.sides(of: member)
            return TableChange(
                named: member.name, from: serving?.id.flatMap { catalog[$0] }, to: standing?.id.flatMap { catalog[$0] },
                in: catalog)
        }
    }

    /// The tables of a release that is only planned.
    static func all(of plan: ReleasePlan) -> [TableChange] {
        plan.versions.filter { $0.change == .changed || $0.change == .follows }.compactMap { version in
            TableChange(named: version.new.relation.name, from: version.old, to: version.new.relation, in: plan.after)
        }
    }

    /// The tables that a transaction alters, each from its committed version to the last one of the transaction.
    static func all(of operations: [CatalogOperation], _ before: Catalog) -> [TableChange] {
        var altered: Set<RelationID> = []
        for case .job(.release(let release)) in operations {
            altered.formUnion(release.members.filter(\.changesDefinition).compactMap(\.new?.id))
        }
        let topics = Set(
            operations.deployments.filter { altered.contains($0.relation.id) }.compactMap(\.relation.schema?.topic))
        guard !topics.isEmpty else { return [] }
        let after: Catalog = before.applying(operations)
        return topics.sorted().flatMap { after.relations(with: .topic($0)) }.compactMap { next in
            guard next.inactive == nil, before[next.id] == nil else { return nil }
            return TableChange(
                named: next.name, from: next.inheritance.flatMap { before[$0.from] }, to: next, in: after)
        }
    }

    /// How the next version converts the present rows, if a retention has deleted the records that it would otherwise
    /// read.
    var inheritedRows: Inheritance.Rows? { serving.cut == nil ? nil : next.inheritance?.rows }

    /// The columns of the next version's key, by their names in the version that serves. nil stands for a new column.
    private var nextKey: [String?] {
        guard !next.key.isEmpty else { return [] }
        let names: [String: String] = next.columnNames(in: serving)
        return next.key.map { names[next.columns[$0].name] }
    }

    /// Whether the next version may judge a record in another way than the one that serves.
    var changesReading: Bool {
        changesKey || changesNewestBy || servingSchema.columns != nextSchema.columns
            || servingSchema.eventTime != nextSchema.eventTime || servingSchema.options != nextSchema.options
    }

    /// Whether the table gets a primary key, loses it, or gets one of other columns. A transaction may also drop the
    /// key and add it again, which leaves the next version without the rows of deleted records.
    var changesKey: Bool {
        nextKey != serving.key.map { serving.columns[$0].name }
            || serving.cut != nil && next.cut == nil && next.inheritance?.from == serving.id
    }

    /// Whether the next version takes every row that has values in the columns of its key.
    var changesOnlyKey: Bool {
        func loosened(_ columns: [ColumnSchema]) -> [ColumnSchema] {
            var all: [ColumnSchema] = columns
            for index in next.key where index < all.count { all[index].isNullable = true }
            return all
        }
        return loosened(servingSchema.columns) == loosened(nextSchema.columns) && !changesNewestBy
            && nextKeyColumns == next.key && servingSchema.options == nextSchema.options
            && servingSchema.eventTime == nextSchema.eventTime
    }

    /// The columns of the version that serves from which the next version's key comes. nil if that key has a new
    /// column.
    var nextKeyColumns: [Int]? {
        let columns: [Int] = nextKey.compactMap { name in serving.columns.firstIndex { $0.name == name } }
        return columns.count == next.key.count ? columns : nil
    }
}

extension Release.Member {
    fileprivate var changesDefinition: Bool { change == .changed || change == .follows }
}
