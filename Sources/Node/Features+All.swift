internal import Administration
internal import Corrections
internal import Quality
internal import RecordedCalls
internal import Releases
internal import Roles
internal import Session
internal import Subscriptions
internal import Traces

// The list of all features that are built into the `dataprism` binary. A *feature* is a module that adds its own SQL
// statements, such as `CREATE ROLE`, to the compiler and the sessions. The core modules do not import the features, so
// the node passes this list to them.

extension Features {
    /// The order matters: `CorrectionFeature` takes the forms of `ALTER TABLE` that PostgreSQL's grammar reads, so it
    /// must follow the features that have other forms.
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
