package import SQL

extension SQLSession {
    /// The statements that Dataprism has besides PostgreSQL's.
    package static let ownStatements: [any OwnStatement.Type] =
        SQLCompiler.definitions + [
            PlanRelease.self, StageRelease.self, ApplyRelease.self, DiffRelease.self, SwitchRelease.self,
            RollbackRelease.self, DiscardRelease.self, FinishRelease.self, ShowReleases.self,
            Replan.self, ShowStatistics.self, Replay.self, Backfill.self, RetryLetters.self, CorrectLetters.self,
            DismissLetters.self, UndoAmendment.self,
            SetRowSecurity.self, ResumeView.self, Rename.self, ColumnAlteration.self, SetDeadLetters.self,
            OrderSink.self, Subscribe.self,
            ExplainWhy.self, ExplainStop.self, Verify.self, Erase.self, Trace.self,
            Vacuum.self, Analyze.self, Analyse.self, Checkpoint.self, RefreshView.self, LockTables.self,
            CreateRole.self, AlterRole.self, DropRole.self, AlterOwner.self, ReassignOwned.self, GrantStatement.self,
            RevokeStatement.self, CreateToken.self, DropToken.self, CreateIdentityProvider.self,
            DropIdentityProvider.self, ShowAccess.self, SetSchema.self, ShowCreate.self, SetConstraints.self,
            OrderSource.self, SetSourceOptions.self, ShowOffsets.self,
            CheckConnector.self, ShowConnections.self, DropTopic.self, AdoptTopic.self,
            WaitForAnswers.self, CreateExtension.self,
            DropUnreadTopics.self,
            CreateSources.self, CreateSinks.self,
            CreatePolicy.self, AlterPolicy.self, DropPolicy.self,
            Listen.self, CreateSequence.self, AlterSequence.self, DropSequence.self,
            AlterTable.self,
        ]
}
