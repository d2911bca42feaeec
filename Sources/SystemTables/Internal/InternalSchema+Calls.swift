internal import Coordination
internal import Dataflow
internal import SQL
internal import Session

// A view can call a model or a web service through a *recorded function*, whose answers are stored in the log so that
// computing the view again gives the same result. When such a service is slow or down, users need to see that. This
// file defines the system table `dataprism.calls`, which has a row for each recorded function with the numbers of its
// waiting, running and failed calls, and its last error.

extension InternalSchema {
    private struct Calls {
        let table: Relation
        var own: Measures.Calls
    }

    static let calls: SystemTable = table(
        "calls", of: Calls.self,
        [
            .text("schema") { $0.table.schemaName }, .text("name") { $0.table.localName },
            .count("version") { $0.table.recorded?.version },
            .count("waiting") { $0.own.waits.values.map(\.count).max() ?? 0 }, .count("under_way") { $0.own.underWay },
            .count("calls") { Int($0.own.made) }, .count("failed") { Int($0.own.failed) },
            .flag("down") { $0.own.isDown },
            .text("last_error") { $0.own.lastError },
        ]
    ) { context in
        (await context.runtime.measures().calls ?? []).compactMap { own in
            guard let table: Relation = context.catalog[own.function], context.allows(.see(table.id)) else {
                return nil
            }
            var calls: Calls = Calls(table: table, own: own)
            calls.own.lastError = Of(relation: table, part: own, context: context).error(own.lastError)
            return calls
        }
    }
}
