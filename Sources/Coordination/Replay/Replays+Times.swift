internal import Actors
internal import Dataflow
internal import Log

// A record is refused as late if its event time is too far behind the times of earlier records. When a table's
// retention deletes those earlier records, a later recomputation must still refuse the same records. So before it
// deletes, ``Retention`` calls this file, which reads the old records once more and returns the event times that they
// have reached, for the retention to save.

extension Replays {
    /// Replays the records below these offsets in the tables that can have late records, and returns the reports with
    /// their event times.
    func reports(below end: Frontier) async throws(CoordinationError) -> [SourceReport] {
        let sources: [DataflowSetup.Source] = state.orderedTopics.compactMap { topic in
            let tables: [ControlState.Topic.Table] = topic.tables.filter(\.schema.mayHaveLateRecords)
            guard !tables.isEmpty, end.has(topic: topic.frontierName) else { return nil }
            return DataflowSetup.Source(topic, tables: tables, keeping: [])
        }
        guard !sources.isEmpty else { return [] }
        // No hold is needed, because the caller is the retention that would delete the records.
        let use = Use(reader: "a retention", subject: "the times of old records", isQuery: false, isHeld: true)
        return try await run(Replay(DataflowSetup(nodes: [], sources: sources), in: newDataflow()), for: use) {
            workers async throws(CoordinationError) in try await workers.run(until: end, clock: nil)
        }.reports
    }
}
