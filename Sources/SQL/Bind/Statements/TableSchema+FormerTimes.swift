internal import Dataflow

// Carries the rules for event times over to a new version of a table, when that version is bound. The new version must
// accept and refuse old records as the previous one did, even if it states another time column or lateness.

extension TableSchema {
    /// Lets this new version judge records as the version before it does. Its own rule begins when it serves.
    /// It must have its ``lineage``.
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
