package import Coordination
internal import Dataflow
package import SQL
package import Session

/// Calls the functions whose answers are records of the log.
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
