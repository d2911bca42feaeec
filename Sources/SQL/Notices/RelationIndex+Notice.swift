internal import Dataflow

// Writes the notice for CREATE INDEX. Some indexes are accepted although they do less here than in PostgreSQL, and the
// user must learn that.

extension RelationIndex {
    /// The notice that says what the index does not do, although it would in PostgreSQL. nil if there is no difference.
    var notice: String? {
        var parts: [String] = []
        if isUnique, !coversKey {
            parts.append("can be checked only by statements, so the table takes no pushes")
        }
        if !isKept {
            parts.append(
                keys.isEmpty
                    ? "makes no query faster: only btree and hash indexes of plain columns are built, and gin indexes of a tsvector column or of to_tsvector(column)"
                    : "makes no query faster: a table without a key is read from the log, so give it a key or index a materialized view of it"
            )
        }
        return parts.isEmpty ? nil : "index \"\(name)\" " + parts.joined(separator: "; and it ")
    }
}
