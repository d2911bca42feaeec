internal import Dataflow

// A table with an *event time* column refuses records that arrive more than its *lateness* out of order. When a user
// changes that column or the lateness, a new version of the table reads the same stored records again. It must accept
// and refuse them as the previous version did, or past rows would appear or vanish. So `TableBinder` calls this file to
// copy the previous version's rules (`TimeRule`) into the new version, adjusted to its columns.

extension TableSchema {
    /// Makes this new version judge existing records by the rules of `former`. The rule that it states itself applies
    /// only once it becomes the active version. Its ``lineage`` must already be set.
    mutating func takeTimeRules(from former: TableSchema) {
        guard let lineage, judgesRecords else { return }
        let keepsColumn: Bool = lineage.timeName != nil
        func moved(_ column: TimeRule.Column) -> TimeRule.Column {
            if keepsColumn, column == former.timeColumn, let own: TimeRule.Column = timeColumn { return own }
            guard let old: Int = column.place, let place: Int = lineage.origins.firstIndex(of: old),
                !lineage.converted.contains(place)
            else { return former.detached(column) }
            return TimeRule.Column(name: column.name, place: place)
        }
        let rules: [TimeRule] = former.allTimeRules.map { old in
            var rule: TimeRule = old
            rule.column = old.column.map(moved)
            rule.closedColumn = old.closedColumn.map(moved)
            return rule
        }
        // With the same lateness in their plans, the operators of both versions are the same.
        if keepsColumn, former.plannedTime?.lateness != eventTime?.lateness {
            formerLateness = former.plannedTime?.lateness
        }
        let isAsStated: Bool = rules.count == 1 && rules[0].judges(like: statedTimeRule) && formerLateness == nil
        timeRules = isAsStated ? nil : rules
    }

    /// Whether it keeps records that were accepted while another column, or none, was its event time.
    var hasRecordsOfOtherTimes: Bool {
        guard let own: TimeRule.Column = timeColumn else { return false }
        return timeRules?.contains { !$0.keepsWindowsClosed(over: own) } == true
    }
}
