internal import Actors
internal import Coordination
internal import Dataflow
internal import SQL
internal import Session

/// The statement `ALTER SOURCE name {DECLINE | FOLLOW} COLUMN`. A source that mirrors a table of an external database
/// can take over the columns that are added there, but a user may not want some of them, such as one with personal
/// data. `DECLINE` lists columns that the source must not take, and `FOLLOW` removes them from that list. The list is
/// an option of the source (``DeclinedColumns``), which is changed without rebuilding the source.
struct DeclineColumns: CustomStatement {
    static let form: String = "ALTER SOURCE name {DECLINE | FOLLOW} COLUMN column, …"
    private let name: NameSyntax
    private let declines: Bool
    private var columns: [String] = []

    init(_ parser: inout StatementParser) throws(Failure) {
        name = try parser.name()
        declines = parser.take("DECLINE")
        try parser.expect(declines ? "COLUMN" : "FOLLOW COLUMN")
        repeat {
            let location: Int = parser.location
            let column: String = try parser.identifier()
            guard !column.contains(","), column.first != " ", column.last != " " else {
                throw Failure(
                    .invalidName, "\"\(column)\" cannot be listed in the option \(DeclinedColumns.option.name)",
                    at: location, hint: "Name the source's columns in its statement instead.")
            }
            columns.append(column)
        } while parser.take(",")
    }

    func bind(_ binder: StatementBinder) throws(Failure) -> BoundStatement {
        let id: RelationID = try binder.relation(name, "source") { $0.schema != nil }.id
        return .action("ALTER SOURCE ... \(declines ? "DECLINE" : "FOLLOW") COLUMN", needs: [.own(id)]) { context in
            let notes: [String] = try await context.releaser.retrying { catalog, version async throws(SessionError) in
                guard let table: Relation = catalog.entry(catalog.serving(for: id)) else {
                    throw SessionError.changedMeanwhile("\"\(name.text)\"")
                }
                return try await change(table, catalog, version, context.releaser)
            }
            return StatementResult(
                .session("ALTER SOURCE"), notice: notes.isEmpty ? nil : notes.joined(separator: "; "))
        }
    }

    /// Changes the option. Returns notes for the client, or nil if a release had to be ended first and the caller must
    /// try again.
    private func change(_ table: Relation, _ catalog: Catalog, _ version: Int64, _ releaser: Releaser)
        async throws(SessionError) -> [String]?
    {
        guard let schema: TableSchema = table.schema else { return [] }
        var declined = DeclinedColumns(schema)
        for column in columns {
            guard declines || declined.contains(column) else {
                throw SessionError(
                    .statement, .undefinedColumn, "source \"\(table.name)\" has not declined a column \"\(column)\"",
                    hint: declined.text.map { "It has declined \($0)." })
            }
            if declines { declined.insert(column) } else { declined.remove(column) }
        }
        let operations: [CatalogOperation]
        do throws(SQLError) {
            let connectors: [ConnectorDescription] = releaser.services.connectors.descriptions
            operations = try await SQLCompiler.inBackground(bytes: table.statement.utf8.count) {
                [declined] () throws(SQLError) in
                try InPlaceOptions(of: table, in: catalog, connectors).operations(setting: [
                    (DeclinedColumns.option.name, declined.text)
                ])
            }
        } catch { throw SessionError(error) }
        // The source logs the columns of all its versions.
        for release in declines ? catalog.releases.kept : [] {
            guard let column: String = declinedColumn(of: table, inOtherVersionOf: release, catalog) else { continue }
            guard release.state == .rolledBack, release.terms?.followsSource == true else {
                throw SessionError.refusal(
                    "the other version of \"\(table.name)\" in release \(release.number) has the column \"\(column)\"",
                    hint: "Run \(release.isOpen ? "DISCARD" : "FINISH") RELEASE \(release.number) first.")
            }
            try await releaser.end(release.number)
            return nil
        }
        try await releaser.change(operations, after: version)
        return notes(on: table, declined, catalog)
    }

    private func declinedColumn(of table: Relation, inOtherVersionOf release: Release, _ catalog: Catalog) -> String? {
        let others: [Relation] = release.ids.compactMap { catalog[$0] }.filter {
            $0.inactive != nil && $0.schema?.topic == table.schema?.topic
        }
        return others.flatMap(\.columns).map(\.name).first { own in
            columns.contains { $0.lowercased() == own.lowercased() }
        }
    }

    private func notes(on table: Relation, _ declined: DeclinedColumns, _ catalog: Catalog) -> [String] {
        var notes: [String] = []
        let copiesAgain: Bool = !table.key.isEmpty && table.schema?.connector != "kafka"
        if !declines, !copiesAgain {
            notes.append("the rows that came while a column was declined have no value in it")
        }
        if let file: Release.File = catalog.releases.files.first(where: { $0.relations.contains(table.name) }) {
            let option: String = DeclinedColumns.option.name
            let edit: String = declined.text.map { "set \(option) = \(SQLText.literal($0))" } ?? "remove \(option)"
            notes.append("\(edit) in \(PipelineName(stored: file.name).name) too, or its next release undoes this")
        }
        return notes
    }
}
