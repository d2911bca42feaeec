internal import Administration
internal import Corrections
internal import Quality
internal import RecordedCalls
internal import Releases
internal import Roles
internal import Session
internal import Subscriptions
internal import Traces

extension Features {
    /// Corrections has the forms of `ALTER TABLE` that PostgreSQL's grammar reads, so it follows those with others.
    static let all = Features([
        ReleaseFeature(),
        QualityFeature(),
        TraceFeature(),
        SubscriptionFeature(),
        CallFeature(),
        RoleFeature(),
        AdministrationFeature(),
        CorrectionFeature(),
    ])
}
