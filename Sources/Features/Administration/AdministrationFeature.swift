internal import Coordination
internal import Dataflow
package import SQL
internal import Session

/// Registers the statements that administer relations, connectors and topics, such as `ALTER SINK … PAUSE` and
/// `VERIFY`.
package struct AdministrationFeature: Feature {
    package let statements: [any CustomStatement.Type] = [
        ShowStatistics.self, ResumeView.self, Rename.self, ColumnAlteration.self, SetDeadLetters.self, OrderSink.self,
        Verify.self, Vacuum.self, Analyze.self, Analyse.self, Checkpoint.self, RefreshView.self, SetSchema.self,
        ShowCreate.self, SetConstraints.self, OrderSource.self, SetSourceOptions.self, ShowOffsets.self,
        CheckConnector.self, ShowConnections.self, DropTopic.self, AdoptTopic.self, CreateExtension.self,
        DropUnreadTopics.self, CreateSequence.self, AlterSequence.self,
        DropSequence.self,
    ]

    package init() {}
}

typealias AdministrationServices = any BuildService & CatalogService & RowService & SourceService & StatusService
    & UpkeepService

extension Sessions {
    var services: AdministrationServices { allServices }
}

extension Action.Context {
    var services: AdministrationServices { sessions.services }
}
