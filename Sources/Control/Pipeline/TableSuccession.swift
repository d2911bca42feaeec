internal import Actors
internal import Dataflow
internal import Log

/// When a user changes a table, for example by adding a column, the new version would normally have to read all old
/// records again. It can continue from the running former version instead, if it accepts the same old records, and if
/// these have no values for the added columns.
///
/// This type compares the two versions, and tells ``BackfillPlanner`` and ``StateLeases`` how far that is so. The
/// initialiser fails unless the former version is running and the new version keeps its decisions on which records
/// count.
struct TableSuccession {
    /// Which of the records that the former version has read may have a field for an added column.
    enum AddedFields {
        case none
        /// Only the records after the positions in these reports of the former version.
        case behind([SourceReport])
        case any
    }

    let table: Relation
    let schema: TableSchema
    let former: TableSchema
    let topic: ControlState.Topic
    private let dataflow: MainDataflow
    private let sameColumns: [Int?]

    init?(_ table: Relation, _ dataflow: MainDataflow, _ controlState: ControlState) {
        guard let schema: TableSchema = table.schema, let same: [Int?] = table.inheritance?.sameColumns,
            let topic: ControlState.Topic = controlState.topics[schema.topic],
            let former: TableSchema = topic.tables.first(where: { $0.schema.id == table.inheritance?.from })?.schema,
            dataflow.has(former.id), dataflow.sources.read.contains(topic.frontierName),
            former.amendments == schema.amendments
        else { return nil }
        self.table = table
        self.schema = schema
        self.former = former
        self.topic = topic
        self.dataflow = dataflow
        sameColumns = same
    }

    /// Whether the former version's rules decide on all records below the frontier. The first border is the point at
    /// which the new version took over, and after it the two may accept different records.
    func agrees(below frontier: Frontier) -> Bool {
        guard let border: [Int: Int64] = schema.borders.first else { return true }
        return topic.partitions.allSatisfy { frontier[$0] <= border[$0.partition] ?? 0 }
    }

    private var added: [Int] { schema.columns.indices.filter { sameColumns[$0] == nil } }

    /// Whether each added column has one value in all rows whose records have no field for it.
    var addsOnlyConstants: Bool {
        guard let values: [Expression] = table.inheritance?.values else { return false }
        return added.allSatisfy { values[$0].columns.isEmpty && !values[$0].readsClock }
    }

    /// Whether a replay up to the frontier would give each row of a table with a key these constants.
    func hasOnlyConstants(below frontier: Frontier) -> Bool {
        guard addsOnlyConstants, agrees(below: frontier) else { return false }
        switch addedFields {
        case .none: return true
        case .behind(let reports):
            return topic.partitions.allSatisfy { partition in
                frontier[partition] <= reports.first { $0.partition == partition }?.position ?? 0
            }
        case .any: return false
        }
    }

    var addedFields: AddedFields {
        let retired: [String] = schema.lineage?.retired ?? []
        let names = Set(added.map { schema.columns[$0].name }.filter { !retired.contains($0) }.map { $0.lowercased() })
        guard !names.isEmpty else { return .none }
        let reports: [SourceReport] = dataflow.sources.reports.all(of: former.id)
        let unknown: Set<String> = reports.unknownFields
        // A field that an earlier version had a column for was not unknown.
        let known: [String] = (former.lineage?.schemaVersions ?? []).flatMap {
            $0.columns.map(\.name) + $0.fields.aliases.keys
        }
        guard former.countsAllUnknownFields, !unknown.contains(SourceReport.uncountedMark),
            reports.allSatisfy({ ($0.unknownFields?.count ?? 0) <= Self.countedFieldsMax }),
            names.isDisjoint(with: known.map { $0.drop { $0 == Lineage.SchemaVersion.unusedMark }.lowercased() })
        else { return .any }
        var earliest: [SourceReport]?
        for name in names.intersection(unknown) {
            guard let before: [SourceReport] = dataflow.sources.newFieldOffsets.reports(of: former.id, before: name)
            else {
                return .any
            }
            if before.recordCount < earliest?.recordCount ?? .max { earliest = before }
        }
        return earliest.map(AddedFields.behind) ?? .none
    }

    /// A decoder counts only the first 32 names. With fewer than half as many in its report, none is missing.
    private static let countedFieldsMax: Int = 16
}

extension [SourceReport] {
    /// How many records lie before the positions of these reports.
    var recordCount: Int64 { reduce(0) { $0 + $1.position } }
}

extension TableSchema {
    /// Whether the table's reports name every field that matched no column. Tables with the oldest rules for decoding
    /// count no fields. Dataprism before 0.7.0 did not count the fields in the records of former table versions, and
    /// did not say whether it had read the archive's columns.
    fileprivate var countsAllUnknownFields: Bool {
        rules.alwaysCountsUnknownFields
            || rules.isLenient && !isArchived
                && (lineage?.schemaVersions ?? []).allSatisfy { $0.countsFields == true }
    }
}
