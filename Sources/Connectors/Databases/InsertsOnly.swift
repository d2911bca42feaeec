internal import Actors
internal import Dataflow
internal import Reading

// Guards against a PostgreSQL source that would silently miss updates and deletions because its table has no key. Such
// a source is refused unless it has the option `inserts_only`.

extension RemoteTable {
    /// Returns why a source would miss this table's updates and deletions, and what to do. Returns nil if it would not,
    /// or if the user has accepted that. Sources that earlier versions of Dataprism created were never checked, and
    /// keep running.
    func whyOnlyInserts(reach schema: TableSchema) -> String? {
        guard id != 0, schema.primaryKey.isEmpty, schema.rules.refusesUnsafeDefinitions, !schema.takesInsertsOnly
        else {
            return nil
        }
        let cause: String
        let remedy: String
        if identity.isEmpty {
            cause = "\(fullName) has no primary key and no replica identity"
            remedy =
                "Give the table a primary key"
                + (excludesChildren ? ", or run ALTER TABLE \(fullName) REPLICA IDENTITY FULL" : "")
                + ", and then create the source"
        } else {
            cause = "the source of \(fullName) has no key"
            remedy =
                key.isEmpty
                ? "Declare the column \(TableSchema.numberColumn) uuid PRIMARY KEY, and leave the option copy on"
                : "Declare PRIMARY KEY (\(key.joined(separator: ", ")))"
        }
        return "\(cause), so updates and deletions would be missed. \(remedy). "
            + "If rows are only ever inserted, give the source the option inserts_only = true"
    }
}
