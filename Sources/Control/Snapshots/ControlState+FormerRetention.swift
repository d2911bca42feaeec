internal import Dataflow

// A user may deploy a change of the pipeline's SQL (a release) that shortens a table's retention, and roll it back
// later. A rollback cannot bring deleted records back, so the longer retention stays in force while the rollback is
// possible. This file finds the retention that applies to a topic now.

extension ControlState {
    /// Returns how long a topic's records are kept now, in microseconds, or nil if they are kept for ever.
    ///
    /// A release that is switched to and still kept can be rolled back. The retention from before such a release
    /// applies, unless a later change has set a retention below the release's own.
    package func retention(of topic: Topic) -> Int64? {
        guard var longest: Int64 = topic.retention else { return nil }
        for release in catalog.releases.kept.reversed() where release.state == .switched {
            for member in release.members {
                guard let changes: [OptionChange] = member.options,
                    var former: TableSchema = topic.tables.first(where: { $0.schema.id == member.new?.id })?.schema
                else { continue }
                var released: TableSchema = former
                for change in changes {
                    (former.options[change.name], released.options[change.name]) = (change.old, change.new)
                }
                guard longest >= released.retention ?? .max else { continue }
                guard let retention: Int64 = former.retention else { return nil }
                longest = max(longest, retention)
            }
        }
        return longest
    }
}
