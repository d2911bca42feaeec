package import Coordination
internal import Dataflow
package import SQL
package import Session

/// Registers the statements and jobs of recorded functions. The answers of such a function are stored as records of the
/// log, so computing a view again gives the same rows without new calls.
package struct CallFeature: Feature {
    package let statements: [any CustomStatement.Type] = [WaitForAnswers.self]

    package init() {}

    package func jobs(in catalog: Catalog, _ sessions: Sessions) -> [JobOrder] {
        catalog.relations(with: .recorded).map { table in
            JobOrder(
                "calls", of: table.firstName, key: table.questionPrefix,
                StatelessJob { await sessions.ask(table.questionPrefix) })
        }
    }
}

typealias CallServices = any AccessService & AppendService & CatalogService & ReplayService & RowService & StatusService

extension Sessions {
    var services: CallServices { allServices }
}
