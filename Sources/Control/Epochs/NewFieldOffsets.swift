internal import Actors
internal import Dataflow

/// Remembers how far a table had read before its records began to have a field for which it has no column. A version
/// that adds such a column need not read the earlier records. A new generation knows only the fields that come after
/// its snapshot.
struct NewFieldOffsets: Sendable {
    /// By table and by the field's name in lower case, the table's reports before the first record with that field.
    private var reportsBefore: [RelationID: [String: [SourceReport]]] = [:]

    /// Returns the table's reports from before the field first appeared, or nil if that point is unknown. A partition
    /// without a report had not been read.
    func reports(of table: RelationID, before field: String) -> [SourceReport]? { reportsBefore[table]?[field] }

    /// Notes the unknown fields that first appear in these reports.
    /// - Parameter known: the reports before the step.
    mutating func note(_ steps: [StepReport], after known: SourceReports) {
        for step in steps {
            for report in step.sources {
                guard let fields: [String: Int64] = report.unknownFields else { continue }
                let earlier: [String: Int64] = known[report.table, report.partition]?.unknownFields ?? [:]
                for name in fields.keys where earlier[name] == nil {
                    note(name.lowercased(), of: report.table, after: known.all(of: report.table))
                }
            }
        }
    }

    private mutating func note(_ field: String, of table: RelationID, after reports: [SourceReport]) {
        guard reportsBefore[table]?[field] == nil, !reports.unknownFields.contains(field) else { return }
        reportsBefore[table, default: [:]][field] = reports
    }

    /// Copies what is known of a table to its new version, which covers the same records.
    mutating func copy(from former: RelationID, to table: RelationID) {
        if let known = reportsBefore[former] { reportsBefore[table, default: [:]].merge(known) { $1 } }
    }

    mutating func remove(_ tables: Set<RelationID>) { for table in tables { reportsBefore[table] = nil } }
}

extension [SourceReport] {
    /// The names of the fields that have matched no column, in lower case.
    var unknownFields: Set<String> { Set(flatMap { ($0.unknownFields ?? [:]).keys.map { $0.lowercased() } }) }
}
