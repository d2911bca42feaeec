internal import Actors
internal import Coordination

/// Records can be accepted and still not arrive as their sender meant: a misspelled field, for example, matches no
/// column and is ignored. This type words such findings, and the notes of connectors, as the lines that `dataprism
/// status` and a running node print about a table.
package struct InputNotes: Sendable {
    package let table: String
    package let lines: [String]
    /// A text that changes when something new is found, but not when only the numbers of records change. With it, a
    /// note is printed only once.
    package let key: String

    /// The most fields that are named. Further fields are only counted.
    private static let fieldsMax = 5

    /// Returns nil if there is nothing to say.
    ///
    /// - Parameter fields: fields that match no column, with the number of records that have them.
    init?(table: String, notes: [String], fields: [String: Int64]) {
        guard !notes.isEmpty || !fields.isEmpty else { return nil }
        self.table = table
        key = (notes + fields.keys.sorted()).joined(separator: "\n")
        var found = notes
        if !fields.isEmpty {
            let sorted = fields.sorted { ($1.value, $0.key) < ($0.value, $1.key) }
            let shown = sorted.prefix(Self.fieldsMax).map { name, records in
                "\"\(name)\" (\(Display.count(records)) \(records == 1 ? "record" : "records"))"
            }
            let more = fields.count - shown.count
            found.append(
                "no column for " + shown.joined(separator: ", ")
                    + (more > 0 ? " and \(more) other \(more == 1 ? "field" : "fields")" : ""))
        }
        lines = found.map { TableText.printable("\(table): \($0)") }
    }
}

extension PipelineStatus {
    /// The notes of all tables and sinks, in order of their names.
    package var inputNotes: [InputNotes] {
        Set(sources.keys).union(connectors.keys).sorted().compactMap { name in
            InputNotes(table: name, notes: connectors[name]?.notes ?? [], fields: sources[name]?.unknownFields ?? [:])
        }
    }
}
