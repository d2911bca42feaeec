internal import Actors
internal import Coordination
internal import Dataflow
internal import Log
internal import SQL
internal import Session

// Keeps a deployment from bringing back the rows of a dropped table unnoticed. Dropping a table leaves its records in
// its topic, which is the table's part of the log. A single `CREATE TABLE` of the same name gets an empty table. But a
// table that is declared in a deployed SQL file (a "release") reads all records of its topic, including the dropped
// table's. This file detects that case, and reports it as a harmful effect that the user must accept.

extension Releaser {
    /// The effects on the tables that a file adds over the records of dropped ones. `catalog` must have the new
    /// versions.
    func returningRows(of release: Release, _ catalog: Catalog) async throws(SessionError) -> [ReleaseEffect] {
        var effects: [ReleaseEffect] = []
        for member in release.members where member.change == .added && !release.isOfStatement {
            guard let table: Relation = member.new?.id.flatMap({ catalog[$0] }), case .table(let schema) = table.kind,
                // As in a statement, a table that names its topic asks for that topic's records.
                isPushed(schema), !table.namesTopic,
                catalog.relations(with: .topic(schema.topic)).allSatisfy({
                    $0.inactive != nil || release.ids.contains($0.id)
                }), try await hasRecords(in: schema.topic, before: release.staged.time),
                // The topic of another system never had a table that could be dropped.
                await services.reasonToKeep(topic: schema.topic) == nil
            else { continue }
            let text: String =
                "table \"\(member.name)\" would get the rows of a dropped table back, because topic \"\(schema.topic)\" still has its records. "
                + "To begin empty, delete them with DROP TOPIC, or give the table another topic"
            effects.append(ReleaseEffect("restore:\(member.name)", text, .blocked))
        }
        return effects
    }

    /// Whether a topic has a record that was appended before this time.
    private func hasRecords(in topic: String, before time: Int64) async throws(SessionError) -> Bool {
        struct Found: Error {}
        func look(at batch: RecordBatch, in partition: Int) throws {
            if batch.records.count > 0, batch.appendTime < time { throw Found() }
        }
        do {
            if let reader: TableSchema = await services.tables(of: topic).first {
                try await services.forEachBatch(of: reader, look)
            } else {
                try await services.forEachBatch(ofUnread: topic, look)
            }
        } catch is Found {
            return true
        } catch { throw SessionError(reading: error) }
        return false
    }
}
