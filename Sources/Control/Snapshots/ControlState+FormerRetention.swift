internal import Dataflow

// Finds the retention that is in force for a topic. A shortened retention must not delete records while its release can
// still be rolled back.

extension ControlState {
    /// Returns how long a topic's records are kept now, in microseconds, or nil if they are kept for ever.
    ///
    /// While a release that has shortened the retention can be rolled back, the former one holds, unless a later
    /// change has shortened it further.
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
