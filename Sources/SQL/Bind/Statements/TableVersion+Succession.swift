internal import Dataflow

// When a table's columns change, a new version of the table reads the same records from the log. Each old record had a
// *verdict*: it was accepted or refused. Many changes need not alter any verdict: an added, renamed or dropped column,
// a dropped NOT NULL, or another default. This file decides whether a change is of that kind. If so, it gives the new
// version a *schema version* for each earlier set of columns, which judges old records by the columns of their time and
// converts the accepted ones to the new columns. See `Succession`.

extension TableVersion {
    /// Whether every old record keeps its verdict under this change. That includes a change that leaves the columns as
    /// they are.
    var keepsVerdicts: Bool {
        guard case .table = old.kind, mayKeepVerdicts, !judgesAgain, new.options["storage"] != "virtual",
            new.format != .native,
            keepsKey, was.hasNullKeys == new.hasNullKeys
        else { return false }
        let dropped: [Int] = was.columns.indices.filter { !origins.contains($0) }
        return new.columns.indices.allSatisfy(keepsVerdicts(ofColumn:))
            && dropped.allSatisfy { was.columns[$0].generated == nil && !mayRefuseConversion(ofFormer: $0) }
    }

    private func keepsVerdicts(ofColumn index: Int) -> Bool {
        let column: ColumnSchema = new.columns[index]
        guard let origin: Int = origins[index] else {
            // Until the new version becomes active, records are read by the former columns. These ignore a field whose
            // name once had another meaning.
            let takenNames: [String] = (was.lineage?.retired ?? []) + reused + was.columns.map(\.name)
            if isCopied, takenNames.contains(where: { $0.lowercased() == column.name.lowercased() }) { return false }
            return column.generated == nil && (column.isNullable || column.defaultValue != nil)
        }
        let former: ColumnSchema = was.columns[origin]
        guard column.type == former.type, column.valueModifier == former.valueModifier, keepsValues(index),
            (column.generated == nil) == (former.generated == nil)
        else { return false }
        // The present version computes a generated column for records of all schema versions, and names it in dead
        // letters.
        if column.generated != nil { return column.name == former.name && column.isNullable == former.isNullable }
        if column.isNullable != former.isNullable, former.isNullable || mayRefuseConversion(ofFormer: origin) {
            return false
        }
        let decidesRows: Bool =
            new.primaryKey.contains(index) || new.eventTime?.column == index || newestBy.new == index
            || new.inputs(of: new.columns.indices).contains(index)
        return !decidesRows || !givesOldRowsItsDefault(index)
    }

    /// Whether an earlier change of a former column's type may refuse records.
    private func mayRefuseConversion(ofFormer column: Int) -> Bool {
        (was.lineage?.schemaVersions ?? []).contains { schemaVersion in
            if case .column = schemaVersion.values[column] {
                false
            } else {
                !schemaVersion.values[column].columns.isEmpty
            }
        }
    }

    /// Whether a column's changed default also applies to old records that lack the field. It does if the change comes
    /// from a file of definitions, which says how all records are read, and not from ALTER TABLE.
    private func givesOldRowsItsDefault(_ index: Int) -> Bool {
        !isAltered && origins[index].map { was.columns[$0].defaultValue != new.columns[index].defaultValue } == true
    }

    /// See ``Inheritance/sameColumns``.
    var sameColumns: [Int?]? {
        guard keepsVerdicts, keepsTimes, was.rules == new.rules,
            was.hasPlaces == new.hasPlaces,
            was.connector == new.connector, was.formatName == new.formatName,
            ReadingOptions(was.options) == ReadingOptions(new.options),
            newestBy.new.map({ origins[$0] ?? -1 }) == newestBy.old
        else { return nil }
        return new.columns.indices.map { givesOldRowsItsDefault($0) ? nil : origins[$0] }
            + (was.columns.count..<was.sourceColumns.count).map { $0 }
    }

    /// Gives the new version its schema versions, and a ``Succession`` if it would read a record in another way than
    /// the old version.
    func keepVerdicts(in lineage: inout Lineage) {
        let retired: [String] = lineage.retired
        lineage.schemaVersions = (was.lineage?.schemaVersions ?? []).map { extend($0, retired: retired) }
        guard new.columns != was.columns || origins != was.columns.indices.map({ $0 }) else { return }
        var last: Lineage.SchemaVersion = extend(was.presentSchemaVersion, retired: retired)
        last.countsFields = true
        lineage.schemaVersions.append(last)
        lineage.succession = Succession(schemaVersion: last)
    }

    /// A schema version that accepts the same records, and gives the values of the new columns.
    private func extend(_ former: Lineage.SchemaVersion, retired: [String]) -> Lineage.SchemaVersion {
        var schemaVersion: Lineage.SchemaVersion = former
        let hasOnlyLines: Bool = was.format == .csv && former.fields.ofLines == nil
        let read: [String] = former.values.flatMap(\.columns).map { former.columns[$0].name }
        let aliases: [String] = former.fields.aliases.filter { read.contains($0.value) }.map(\.key)
        // A field finds a column whose name differs only in case.
        let takenNames = Set((retired + read + aliases).map { $0.lowercased() })
        schemaVersion.values = new.columns.enumerated().map { index, column in
            guard new.isField(index) else { return values[index] }
            guard let origin: Int = origins[index] else {
                guard !hasOnlyLines, !takenNames.contains(column.name.lowercased()) else { return values[index] }
                schemaVersion.columns.append(column)
                schemaVersion.columns[schemaVersion.columns.count - 1].isTolerant = true
                return .column(schemaVersion.columns.count - 1, type: column.type)
            }
            // Where a value is required, whether there is a default decides the verdict.
            if givesOldRowsItsDefault(index), case .column(let own, _) = former.values[origin],
                schemaVersion.columns[own].isNullable
                    || schemaVersion.columns[own].defaultValue != nil && column.defaultValue != nil
            {
                schemaVersion.columns[own].defaultValue = column.defaultValue
            }
            return former.values[origin]
        }
        // An added column judges nothing, so one that was dropped again need not be read.
        let used = Set(schemaVersion.values.flatMap(\.columns))
        for index in schemaVersion.columns.indices
        where schemaVersion.columns[index].isTolerant == true && !used.contains(index) {
            let name: Substring = schemaVersion.columns[index].name.drop { $0 == Lineage.SchemaVersion.unusedMark }
            schemaVersion.columns[index] = ColumnSchema(name: "\(Lineage.SchemaVersion.unusedMark)\(name)", type: .text)
            schemaVersion.columns[index].isTolerant = true
        }
        return schemaVersion
    }
}
