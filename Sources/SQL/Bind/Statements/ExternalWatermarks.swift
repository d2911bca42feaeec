internal import Dataflow

/// A view that closes time windows waits for its table's *watermark*: the event time that all of the table's partitions
/// or files have reached. A partition that stays silent, or a file that has ended, would stop the watermark for ever.
/// For an ordinary table, Dataprism then writes a special record into its log, which lets the watermark pass. An
/// *external* table is read in place and has nothing in the log, so that remedy is missing.
///
/// This check therefore refuses a new view or sink that waits for such a table's watermark, unless the table accepts
/// the risk with `idle_timeout = 'none'`. See docs/decisions/0134-history-and-finished-input.md.
enum ExternalWatermarks {
    /// With this `idle_timeout`, an external table states that its watermark may wait for all its partitions.
    static let noTimeout: String = "none"

    /// - Parameter name: of the view or the sink that has these nodes.
    static func check(_ nodes: [GraphNode], of name: String, _ catalog: Catalog) throws(Failure) {
        let watched = nodes.watchedTables
        let hasPartners =
            watched.count > 1
            || nodes.contains { if case .gate(let gate) = $0.kind { gate.kind == .waits } else { false } }
        for id in watched.sorted() {
            // Views over tables that earlier software versions created must still compile.
            guard let table = catalog[id]?.schema, table.isExternal, table.rules.refusesUnsafeDefinitions,
                table.options["idle_timeout"] != noTimeout, let danger = danger(of: table, hasPartners: hasPartners)
            else { continue }
            throw .unsupported(
                "letting \"\(name)\" wait for the watermark of the external table \"\(catalog.name(of: id))\"", at: nil,
                hint:
                    "\(danger) would hold that watermark back for ever. Create the table without storage = 'virtual'. "
                    + "Or, if that cannot happen or does no harm, give the table idle_timeout = '\(noTimeout)'.")
        }
    }

    /// What could hold the table's watermark back, as the subject of a sentence. nil if nothing could.
    private static func danger(of table: TableSchema, hasPartners: Bool) -> String? {
        if table.connector == "kafka" { return "An empty or silent partition" }
        guard table.connector == "file" else { return nil }
        if table.options["path"]?.contains(where: "*?".contains) == true { return "The file that ends first" }
        return table.readsFilesOnce && hasPartners ? "The end of its file" : nil
    }
}
