internal import Dataflow

// Words the status message of a database source whose table was altered in a way that the user has yet to accept.

extension [SchemaChange] {
    /// Describes the changes that stop the table or freeze a column, or returns nil if there is none.
    ///
    /// - Parameter frozen: the names of the columns that keep their old values while the others go on.
    func trouble(of table: String, frozen: [String]? = nil) -> String? {
        let stops: Bool = contains(where: \.stopsTable)
        let texts: [String] = filter { stops ? $0.stopsTable : frozen?.contains($0.column.name) == true }.map(\.text)
        guard !texts.isEmpty else { return nil }
        return "\(table) \(texts.joined(separator: " and ")), so the source keeps its old "
            + (stops ? "rows until that is accepted" : "values there until that is accepted. Its other columns go on")
    }
}
