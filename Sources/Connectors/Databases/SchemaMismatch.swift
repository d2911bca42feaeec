internal import Actors
internal import Dataflow
internal import Log
internal import Reading

/// Protects a source's rows when a database table is read again in full (a *copy*). A copy normally ends by removing
/// the rows that it has not brought. But if the source's columns refuse rows because they differ from the database's
/// columns, that would remove rows which the database still has, and which may fit once the columns are altered.
///
/// This type finds and records the first such row, and words the advice for the user. While it is set, the copy removes
/// no rows. This is a stored format.
struct SchemaMismatch: Sendable, Equatable, Codable {
    /// The message of the row's dead letter.
    let message: String
    /// The signature of the source's columns at that time. Once the columns differ, the row may fit.
    let columns: [String]

    static func signature(of schema: TableSchema) -> [String] {
        schema.columns.map { "\($0.name) \($0.typeName) \($0.isNullable)" }
    }

    /// Finds the first row that the table refuses. Rows that are too large do not count, because no type would take
    /// them.
    static func first(in rows: RowEncoder, for schema: TableSchema) -> SchemaMismatch? {
        first(among: rows.records(from: (0, 0)), hasKey: rows.hasKey, for: schema)
    }

    static func first(among records: RecordSet, hasKey: Bool, for schema: TableSchema) -> SchemaMismatch? {
        // Numbered rows get their keys later.
        let decoder: SourceDecoder =
            hasKey
            ? SourceDecoder(timeless: schema)
            : SourceDecoder(ofJSON: schema.columns.filter { $0.name != TableSchema.numberColumn })
        guard let dead: Delta = decoder.decode(records)?.dead else { return nil }
        for row in 0..<dead.count {
            let reason: String = TextFormat.string(dead.columns[4].datum(at: row))
            let message: String = TextFormat.string(dead.columns[5].datum(at: row))
            if reason == "too_large" || message.hasSuffix(RowEncoder.sizeAdvice) { continue }
            return SchemaMismatch(message: String(message.prefix(500)), columns: signature(of: schema))
        }
        return nil
    }

    func text(for schema: TableSchema) -> String {
        "rows of \(schema.remoteName) do not fit the source (\(message)), so it keeps its old rows, which may be out of date. "
            + "Alter the source's column to fit, or run ALTER SOURCE \(schema.currentName) RESET to keep only the rows that fit"
    }
}
