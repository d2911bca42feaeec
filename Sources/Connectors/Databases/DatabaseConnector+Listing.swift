internal import Actors
internal import Dataflow
internal import Glibc

// Lists the tables of a PostgreSQL or MySQL database whose names match patterns, so that `CREATE SOURCES` can make a
// source for each table.

extension DatabaseConnector: ListingConnector {
    func tables(like patterns: [String], except others: [String], _ options: OptionValues) async throws(ConnectorError)
        -> [ListedTable]
    {
        try await DatabaseLink(access(options)).run { session throws(ConnectorError) in
            let standard: String = try session.standardSchema()
            func matches(_ table: RemoteTable, _ pattern: String, in schema: String) -> Bool {
                let parts: [String] = RemoteTable.parts(of: pattern)
                return (parts.count == 1 ? [schema] + parts : parts).elementsEqual([table.schema, table.name]) {
                    (part: String, name: String) in fnmatch(part, name, 0) == 0
                }
            }
            let all: [RemoteTable] = try session.tables().filter { $0.name != SinkTable.marksName }
            let isLater: Bool = options.text(TableFamily.option.name) != nil
            let skipped: [Substring] = isLater ? options.text("skip_tables")?.split(separator: ",") ?? [] : []
            let others: [String] = others + skipped.map { String($0.drop { $0 == " " }) }
            for pattern in patterns where !isLater && !all.contains(where: { matches($0, pattern, in: standard) }) {
                throw ConnectorError("the database has no table like '\(pattern)', or the user may not see it")
            }
            return all.filter { table in
                patterns.contains { matches(table, $0, in: standard) }
                    && !others.contains { matches(table, $0, in: "*") }
            }.map { table in
                let full: String = session.spelling(of: table)
                return ListedTable(name: table.name, spellings: table.schema == standard ? [full, table.name] : [full])
            }
        }
    }
}
