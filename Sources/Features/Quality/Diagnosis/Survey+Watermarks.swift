internal import Coordination
internal import Dataflow
internal import SQL
internal import Session

// The part of `EXPLAIN WHY` that reports rows which wait for a watermark. A watermark is the event time that all
// partitions of a table have reached, so one slow table or partition can hold a view back.

extension Survey {
    /// Returns a cause for each operator of `relation` whose rows wait for a watermark. The cause names the table that
    /// is furthest behind, and the file or partition that holds that table back.
    func watermarks(holdingBack relation: Relation) -> [Cause] {
        (dependencies.own[relation.id] ?? []).compactMap { id in
            guard let node = dependencies.nodes[id], case .gate(let gate) = node.kind, gate.kind != .keeps,
                let waiting = measures.operators[id]?.entries, waiting > 0,
                let table = watched(by: node).min(by: { flow($0).watermark ?? .min < flow($1).watermark ?? .min })
            else { return nil }
            if gate.closesAgain {
                return Cause(
                    kind: .source, subject: name(table),
                    finding: "\(waiting) rows wait until \(quoted(table)) is complete, because they look it up.",
                    advice:
                        "They go on when its source is live. The table dataprism.sources says what that source waits for."
                )
            }
            let inputs: Set<RelationID> = dependencies.tables[relation.id] ?? []
            let newest: Int64 = inputs.compactMap { measures.laggards?[$0]?.newest ?? flow($0).watermark }.max() ?? 0
            let gap: Double? = flow(table).watermark.map { (Double(newest) - Double($0)) / 1e6 }
            guard gap ?? .infinity > Double(relation.freshness ?? 60_000_000) / 1e6 else { return nil }
            let place: String = gap.map { "is \(Figure.time(seconds: $0)) behind the other inputs" } ?? "has not begun"
            return Cause(
                kind: .source, subject: name(table),
                finding:
                    "\(waiting) rows wait for the watermark of \(quoted(table)), which \(place).\(straggler(of: table))",
                advice: advice(onWatermarkOf: table))
        }
    }

    /// Returns a sentence, with a leading space, that names the table's slowest file or partition. The result is empty
    /// unless the client may see the table's definition, because the name is a path or a topic.
    private func straggler(of table: RelationID) -> String {
        guard let straggler = measures.laggards?[table], allows(.steer(table)) else { return "" }
        let state: String =
            straggler.time.map {
                "is \(Figure.time(seconds: (Double(straggler.newest) - Double($0)) / 1e6)) behind the newest record"
            }
            ?? "has had no record"
        return " It is held back by \(straggler.name), which \(state)."
    }

    private func advice(onWatermarkOf id: RelationID) -> String {
        guard let table = catalog[id]?.schema, table.isExternal, table.judgesRecords else {
            return
                "Only records with later event times move it. It goes on without a silent file, partition or sender once the others have brought records for the table's idle_timeout."
        }
        return
            "An external table waits for each of its files and partitions. A table without storage = 'virtual' goes on without those that are silent or have ended."
    }
}
