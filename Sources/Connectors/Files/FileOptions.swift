internal import Actors
package import Dataflow

/// The parsed options of a table with the connector `file`. Several tables may read the same files in place through one
/// shared topic, but only if they read them in the same way. The value is hashable so that this can be checked.
package struct FileOptions: Hashable, Sendable {
    package var path: String
    package var isFollowed: Bool
    // The tables of a topic must agree on these, too.
    private var hasHeader: Bool
    private var isCSV: Bool
    /// The rules by which the files are read. nil stands for the first version of the rules.
    private var rules: ReadingRules?
    private var encoding: String?

    package init(_ schema: TableSchema) throws(OptionError) {
        let options = OptionValues(schema, FileConnector.tables)
        path = try options.required("path")
        isFollowed = try options.flag("follow") ?? false
        hasHeader = try options.flag("header") ?? false
        isCSV = schema.format == .csv
        guard schema.rules.isLenient else { return }
        rules = schema.rules
        encoding = options.text("encoding")
        if let encoding, TextEncoding(encoding) == nil {
            throw OptionError(table: schema.name, option: "encoding", "is \"\(encoding)\", which is not supported")
        }
    }
}
