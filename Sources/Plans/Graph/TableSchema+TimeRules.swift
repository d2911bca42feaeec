// A table refuses a record whose event time is too far behind earlier records (the *lateness*) or too far ahead of the
// clock (the *skew*). Users can change these limits, and even the time column. But a record that was accepted must stay
// accepted whenever the log is read again. So the table keeps a list of `TimeRule`s, and a new rule judges only later
// records.
//
// This file answers questions about that list, such as which rule the definition states and where a rule ends. It also
// says whether a table's records are kept outside the log. See `docs/decisions/0124-changes-in-place.md`.

extension TableSchema {
    /// Whether the table's records stay in another system, or are computed, instead of being stored in the log.
    package var isExternal: Bool { options["storage"] == "virtual" }

    /// False for a table whose rows a generator computes. Nobody judges those.
    package var judgesRecords: Bool { connector != "generator" || !isExternal }

    /// The column of its event time. nil if it has none.
    package var timeColumn: TimeRule.Column? {
        eventTime.map { TimeRule.Column(name: lineage?.timeName ?? columns[$0.column].name, place: $0.column) }
    }

    /// The rule that its definition states. A version that is inactive follows the rules of the one that serves
    /// instead.
    package var statedTimeRule: TimeRule {
        var rule = TimeRule()
        rule.column = timeColumn
        rule.lateness = eventTime?.lateness ?? 0
        rule.skew = eventTime?.skew
        return rule
    }

    /// The rules that judge its records, the oldest first. There is at least one.
    package var allTimeRules: [TimeRule] { timeRules ?? [statedTimeRule] }

    /// Whether the records that are appended now are judged as its definition says.
    package var followsStatedTimeRule: Bool { timeRules?.last?.judges(like: statedTimeRule) ?? true }

    /// The event time with the lateness that the operators were planned with, which never changes. If the user changes
    /// the lateness, the table shifts the watermark that it reports by the difference instead.
    package var plannedTime: EventTime? {
        eventTime.map { EventTime(column: $0.column, lateness: formerLateness ?? $0.lateness, skew: $0.skew) }
    }

    /// Whether the verdict on a record may depend on the times of the records before it.
    package var mayHaveLateRecords: Bool { primaryKey.isEmpty && (eventTime != nil || timeRules != nil) }

    /// Returns an event time from which on a record that is appended at `appendTime` cannot be late, whichever records
    /// came before it.
    package func timeThatIsNeverLate(at appendTime: Int64) -> Int64 {
        guard let eventTime else { return .min }
        var highest: Int64 = highestTimeMax(at: appendTime)
        var lateness: Int64 = eventTime.lateness
        for rule in timeRules ?? [] where rule.column == timeColumn {
            if rule.skew == nil { highest = .max }
            lateness = min(lateness, rule.lateness)
        }
        return EventTime(column: eventTime.column, lateness: lateness, skew: nil).earliest(after: highest)
    }

    /// Changes the lateness or the skew in the table's definition. Records are judged as before until a matching rule
    /// is added to ``timeRules``.
    package mutating func restate(eventTime new: EventTime) {
        timeRules = allTimeRules
        formerLateness = plannedTime?.lateness
        eventTime = new
    }

    /// Whether these are its columns, apart from the NOT NULL that comes and goes with an event time.
    ///
    /// - Parameter time: the place of the event time among the other columns.
    package func hasColumns(_ others: [ColumnSchema], withEventTime time: Int?) -> Bool {
        var others: [ColumnSchema] = others
        guard others.count == columns.count else { return false }
        for case let place? in [time, eventTime?.column] { others[place].isNullable = columns[place].isNullable }
        return others == columns
    }

    /// Whether its next version only has other rules for event times, so that both can share the reader of an external
    /// topic.
    package func readsTopic(likeNext next: TableSchema) -> Bool {
        next.timeRules != nil && options == next.options && primaryKey == next.primaryKey
            && hasColumns(next.columns, withEventTime: next.eventTime?.column)
    }

    /// The first offset behind this one at which another rule begins, or at which a former column is read in another
    /// way.
    func endOfTimeRule(at offset: Int64, in partition: Int) -> Int64 {
        var end: Int64 = .max
        for rule in timeRules ?? [] {
            if let start: Int64 = rule.starts[partition], start > offset { end = min(end, start) }
            for reader in (rule.column?.reader ?? []) + (rule.closedColumn?.reader ?? []) {
                end = min(end, reader.endOfSchemaVersion(at: offset, in: partition))
            }
        }
        return end
    }

    /// Returns the column with this table attached as its reader, for a version that lacks the column or has other
    /// values in it.
    package func detached(_ column: TimeRule.Column) -> TimeRule.Column {
        guard let place: Int = column.place else { return column }
        var reader: TableSchema = self
        reader.eventTime = EventTime(column: place, lateness: 0, skew: nil)
        reader.timeRules = nil
        reader.amendments = nil
        var detached: TimeRule.Column = column
        detached.place = nil
        detached.reader = [reader]
        return detached
    }
}

extension TimeRule {
    package func judges(like other: TimeRule) -> Bool {
        column == other.column && lateness == other.lateness && skew == other.skew
    }

    /// Whether no record that the rule accepts can change a window over this column that is closed.
    package func keepsWindowsClosed(over own: Column) -> Bool { column == own || closedColumn == own }
}
