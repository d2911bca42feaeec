package import Dataflow
internal import Lake
internal import SQL
internal import Synchronization

// Converts a query's result into a stream in Apache Arrow's IPC format, for clients that load results into data frames.
// The stream travels as rows with a single `bytea` column.

extension Rows {
    package static let arrowColumns: [ColumnSchema] = [ColumnSchema(name: "arrow", type: .bytea)]

    /// Consumes these rows, and returns rows with ``arrowColumns`` whose values together are the Arrow stream.
    ///
    /// The rows that are already there are converted at once, so that a value which does not fit is an error before
    /// anything is sent.
    package func asArrow(style: TextStyle) throws(SessionError) -> Rows {
        guard !isEndless else {
            throw SessionError(
                .statement, .featureNotSupported, "a subscription cannot be sent in Arrow's format",
                hint: "Subscribe in a session whose result_format is 'rows'.")
        }
        let chunks = try ArrowChunks(columns, style)
        var first: [Delta] = []
        while let batch: Delta = next() { first += try chunks.chunk(of: batch).map { [$0] } ?? [] }
        guard isStream else {
            first += try chunks.chunk(of: nil).map { [$0] } ?? []
            return Rows(QueryResult(columns: Self.arrowColumns, batches: first), memory)
        }
        return Rows(QueryResult(columns: Self.arrowColumns, batches: first), memory) { () async throws(SessionError) in
            try chunks.chunk(of: try await self.pull())
        }
    }
}

private final class ArrowChunks: Sendable {
    /// The writer of the stream, or nil after the stream's end.
    private let writer: Mutex<ArrowStreamWriter?>
    private let style: TextStyle

    init(_ columns: [ColumnSchema], _ style: TextStyle) throws(SessionError) {
        self.style = style
        do { writer = Mutex(try ArrowStreamWriter(columns, typeName: Self.typeName)) } catch {
            throw SessionError(.statement, .featureNotSupported, "\(error)")
        }
    }

    /// The type that PostgreSQL's port tells for the column.
    private static func typeName(of column: ColumnSchema) -> String {
        PostgresType.title(oid: column.oid, typmod: Int(column.typmod)) ?? column.declaredType
    }

    /// Returns one row with the stream's next bytes. A nil `batch` ends the stream, and later calls return nil.
    func chunk(of batch: Delta?) throws(SessionError) -> Delta? {
        do {
            let bytes: [UInt8]? = try style.apply { try writer.withLock { try $0?.write(batch) } }
            if batch == nil { writer.withLock { $0 = nil } }
            guard let bytes else { return nil }
            let builder = ColumnBuilder(type: .bytea, capacity: 1)
            bytes.withUnsafeBytes { builder.append(raw: $0) }
            return Delta(columns: [builder.finish()], count: 1)
        } catch {
            throw SessionError(.execution, .dataException, "\(error)", hint: "Cast it in the query, such as to text.")
        }
    }
}
