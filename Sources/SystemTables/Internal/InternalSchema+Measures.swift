internal import Actors
internal import Coordination
internal import Dataflow
internal import Quality
internal import SQL
internal import Session

/// The system tables with which users monitor a pipeline in SQL. In the schema `dataprism`, `freshness` shows how far
/// each relation is behind its input, `rates` and `history` its present and past throughput, `anomalies` unusual input,
/// `causes` the diagnosed reasons of problems, and `capacity` whether the cluster has enough nodes. docs/system.md
/// lists their columns.
///
/// Some rows are expensive to compute. So the file also detects a filter such as `WHERE name = 'orders'` in a query,
/// with which `history` and `causes` skip the other relations.
extension InternalSchema {
    static let ofMeasures: [SystemTable] = [freshness, rates, history, anomalies, causes, capacity]

    private static let freshness: SystemTable = table(
        "freshness", of: Of<(flow: Measures.Flow?, isBroken: Bool?)>.self,
        Of.names + [
            .text("kind") { storage(of: $0.relation) },
            .span("freshness") { $0.part.flow?.freshness }, .span("promise") { $0.relation.freshness },
            .flag("broken") { $0.part.isBroken }, .span("latency") { $0.part.flow?.latency },
        ]
    ) { context in
        let measures: Measures = await context.runtime.measures()
        return each(context) { $0.hasFreshness ? [(measures.flows[$0.id], measures.isBroken($0))] : [] }
    }

    /// Alerts and recorded functions count as tables here, and expectations as materialized views.
    private static func storage(of relation: Relation) -> String {
        relation.schema != nil ? "table" : relation.isQueryable ? "materialized view" : relation.kind.word
    }

    private static let rates: SystemTable = table(
        "rates", of: Of<Measures.Flow>.self,
        Of.names + [
            .text("kind") { storage(of: $0.relation) },
            .real("rows_in") { rounded($0.part.rowsIn) }, .real("rows_out") { rounded($0.part.rowsOut) },
            .real("bytes_in") { rounded($0.part.bytesIn) }, .real("refused") { rounded($0.part.refused) },
            .number("lag") { $0.part.lag }, .real("busy") { rounded($0.part.busy) },
            .count("memory") { $0.part.memory },
            .real("growth") { rounded($0.part.growth) }, .time("last_record") { $0.part.lastRecord },
        ]
    ) { context in
        let measures: Measures = await context.runtime.measures()
        return each(context) { $0.isInlined ? [] : [measures.flows[$0.id] ?? Measures.Flow()] }
    }

    private static let history: SystemTable = table(
        "history", of: Of<History.Point>.self,
        Of.names + [
            .time("time") { $0.part.time }, .real("rows_in") { rounded($0.part.rowsIn) },
            .real("rows_out") { rounded($0.part.rowsOut) }, .number("lag") { $0.part.lag },
            .span("freshness") { $0.part.freshness }, .number("memory") { $0.part.memory },
        ]
    ) { context in
        let ids: [RelationID] = context.catalog.shown.filter(context.isWanted).map(\.id)
        var histories: [RelationID: History] = [:]
        for start in stride(from: 0, to: ids.count, by: historiesInAnswerMax) {
            let wanted = Measures.Wanted(history: Array(ids[start...].prefix(historiesInAnswerMax)))
            let measures: Measures = await context.runtime.measures(wanted)
            histories.merge(measures.history) { _, new in new }
        }
        return each(context) { histories[$0.id].map { past in (0..<past.count).map { past[$0] } } ?? [] }
    }

    /// A day's history of thousands of relations would not fit into one message between nodes.
    private static let historiesInAnswerMax: Int = 500

    private static let anomalies: SystemTable = table(
        "anomalies", of: Of<Measures.Anomaly>.self,
        Of.names + [
            .text("kind") { $0.part.kind.rawValue }, .text("column_name") { $0.part.column },
            .time("since") { $0.part.since }, .real("usual") { rounded($0.part.usual) },
            .real("observed") { rounded($0.part.observed) }, .text("message") { $0.part.message },
        ]
    ) { context in
        let found: [Measures.Anomaly] = await context.runtime.measures().anomalies
        return each(context) { relation in found.filter { $0.table == relation.id } }
    }

    private static let causes: SystemTable = table(
        "causes", of: Of<(rank: Int, cause: Cause)>.self, Of.names + Cause.fields.map { $0.of(\.part) }
    ) { context in
        var diagnosis = Diagnosis(await Survey(context.runtime, context.catalog, context.rights))
        return each(context) { relation in
            guard relation.hasFreshness, context.isWanted(relation) else { return [] }
            return diagnosis.causes(of: relation).enumerated().map { ($0 + 1, $1) }
        }
    }

    private static let capacity: SystemTable = table(
        "capacity", of: Measures.self, needs: .right(.monitor),
        [
            .count("nodes") { $0.capacity == nil ? nil : $0.nodes.count },
            .count("workers") { $0.capacity == nil ? nil : $0.workers.count },
            .real("busy") { all in rounded(all.capacity.map { $0.demand / Double(all.workers.count) }) },
            .real("memory_share") { rounded($0.capacity?.memoryShare) },
            .count("nodes_needed") { $0.capacity?.nodesNeeded }, .text("reason") { $0.capacity?.reason },
        ]
    ) { [await $0.runtime.measures()] }

    /// Rounds to three digits after the point, because more digits would only be noise.
    private static func rounded(_ value: Double?) -> Double? { value.map { ($0 * 1e3).rounded() / 1e3 } }
}

extension SystemContext {
    /// False if the query's filter is sure to drop the rows about this relation.
    fileprivate func isWanted(_ relation: Relation) -> Bool { onlyName == nil || onlyName == relation.localName }
}

extension QueryPlan {
    /// Returns `'x'` if the only reader of the scan is a filter that requires the second column to equal `'x'`. In the
    /// tables of the schema `dataprism`, that column is the relation's name.
    func name(wantedOf scan: GraphNode) -> String? {
        let readers: [GraphNode] = graph.nodes.filter { $0.inputs.contains(scan.id) }
        guard readers.count == 1, scan.id != output, case .filter(let condition) = readers[0].kind else { return nil }
        var parts: [Expression] = [condition]
        if case .and(let all) = condition { parts = all }
        for case .call("=(text,text)", let operands, _) in parts where operands.count == 2 {
            if case .column(1, _) = operands[0], case .literal(.text(let name), _) = operands[1] { return name }
        }
        return nil
    }
}
