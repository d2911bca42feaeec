internal import Dataflow
internal import Log

/// To erase a row for good, `ERASE FROM` must also find the records of the row's former versions, which have the same
/// primary key. But a user may have changed the table's key in the meantime. So ``RecordSearch`` divides the log into
/// *periods*, and searches each under its own key. This type is one period: the range of records that a table has
/// received under one primary key.
///
/// The periods follow from the table's *amendments*, the corrections that cancel (*void*) some records and admit
/// others. A change of the key is an amendment that voids the period's records, and admits copies of the table's rows.
struct KeyPeriod {
    /// A version of the table that has this key.
    var table: TableSchema
    /// By partition, the offset at which the period begins. nil for the first period.
    var start: [Int: Int64]?
    /// By partition, the offset at which the period ends. nil for the present period.
    var end: [Int: Int64]?
    /// The copies of the rows that the table had at the period's end. They lie in the next period.
    var copies = OffsetSet()

    /// The periods of a table, the oldest first. There is at least one.
    ///
    /// - Parameter frontier: where the last period ends.
    static func all(of table: TableSchema, below frontier: Frontier?) -> [KeyPeriod] {
        var periods: [KeyPeriod] = []
        for amendment in table.amendments ?? [] {
            guard let former: TableSchema = amendment.keyChange?.formerTable else { continue }
            let end: [Int: Int64] = amendment.void.ranges.compactMapValues { $0.last?.upperBound }
            periods.append(KeyPeriod(table: former, start: periods.last?.end, end: end, copies: amendment.admitted))
        }
        let end: [Int: Int64]? = frontier.map { frontier in
            let own = frontier.offsets.filter { $0.key.topic == table.topic }
            return Dictionary(uniqueKeysWithValues: own.map { ($0.key.partition, $0.value) })
        }
        return periods + [KeyPeriod(table: table, start: periods.last?.end, end: end)]
    }

    func offsets(in partition: Int) -> Range<Int64> {
        let first: Int64 = start?[partition] ?? 0
        return first..<max(first, end.map { $0[partition] ?? 0 } ?? .max)
    }

    /// The period, extended to include the last of its ``copies``.
    var withCopies: KeyPeriod {
        var period: KeyPeriod = self
        period.end?.merge(copies.ranges.compactMapValues { $0.last?.upperBound }, uniquingKeysWith: max)
        return period
    }

    /// Returns the period with the columns of a later version of the table. Its records need not have values in the
    /// columns of that version's key.
    func read(byColumnsOf later: TableSchema) -> KeyPeriod {
        var period: KeyPeriod = self
        period.table = later
        period.table.primaryKey = []
        for index in later.columns.indices { period.table.columns[index].isNullable = true }
        for (number, schemaVersion) in (later.lineage?.schemaVersions ?? []).enumerated() {
            for index in schemaVersion.columns.indices {
                period.table.lineage?.schemaVersions[number].columns[index].isNullable = true
            }
        }
        return period
    }
}

extension TableSchema {
    /// Adds to `found` the records that were replaced by amendments which wrote one of the found records. Nothing says
    /// which record a row has replaced, so all records that the amendment made void are added. These records could
    /// never count again, because an amendment with an erased row cannot be undone.
    func withReplaced(_ found: OffsetSet) -> OffsetSet {
        (amendments ?? []).reversed().reduce(found) { all, amendment in
            // A change of the key is left out, because the former key tells exactly which records a copy stands for.
            let replaces: Bool = amendment.kind != .rekey && amendment.admitted.overlaps(all)
            return replaces ? OffsetSet(joining: [all, amendment.void]) : all
        }
    }
}
