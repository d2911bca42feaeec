internal import Dataflow

extension [SchemaChange] {
    /// For a source's status: which of them keep rows or values as they are. nil if none does.
    ///
    /// - Parameter frozen: the names of the columns that wait while the others go on.
    func trouble(of table: String, frozen: [String]? = nil) -> String? {
        let stops: Bool = contains(where: \.stopsTable)
        let texts: [String] = filter { stops ? $0.stopsTable : frozen?.contains($0.column.name) == true }.map(\.text)
        guard !texts.isEmpty else { return nil }
        return "\(table) \(texts.joined(separator: " and ")), so the source keeps its old "
            + (stops ? "rows until that is accepted" : "values there until that is accepted. Its other columns go on")
    }
}
