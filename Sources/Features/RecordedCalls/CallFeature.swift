package import Coordination
internal import Dataflow
package import SQL
package import Session

/// Plugs recorded functions into the SQL sessions. A recorded function lets a view call a model or a service. Its
/// answers are stored in the log, so computing the view again gives the same rows without new calls. This type
/// registers the statement `WAIT FOR ANSWERS`, and for each such function a background job that makes the missing
/// calls.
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
