internal import Actors
internal import Dataflow

/// Suppose that a table's JSON records begin to have a field `coupon`, and a user later adds a column for it. The new
/// version of the table must read old records again to fill the column, but only from the first record that had the
/// field. This type remembers that point for each field that matches no column, from the workers' reports of how far
/// they have read. ``TableSuccession`` asks for it.
///
/// The points are kept only in memory. After a recovery, they are known only for fields that first appear after the
/// snapshot from which the recovery began.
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
