// A view closes a time window once the table's *watermark* shows that all further records for the window would be
// refused as late. A user may then allow more lateness, or choose another time column, which starts a new *rule* at
// some offset of the log. Windows that were closed must stay closed all the same.
//
// So the decoder of each partition remembers which times the earlier rules have made late (`RuleProgress`).
// `PartitionTimeRules` carries that state from one rule to the next, and computes the watermark that operators see.

/// How far a partition has come through the ``TableSchema/timeRules`` of its table, and what the former rules have
/// left. `Int64.min` stands for no time.
struct RuleProgress: Hashable, Sendable, Codable {
    /// The place of the rule that the partition has reached.
    var rule: Int = 0
    /// The lateness by which the last record was judged. A new one counts only from the first record that it judges.
    var lateness: Int64
    /// Earlier times stay late, because a shorter lateness has let their windows close.
    var earliest: Int64 = .min
    /// Like `earliest`, but for the rule's ``TimeRule/closedColumn``.
    var closed: Int64 = .min
    /// While the rule uses another column than the table's definition: the times that the accepted records have in the
    /// table's own column, and that column's name. No verdict depends on them. They tell the node that adds the next
    /// rule where that rule's watermark can begin.
    var ownTimes: Origins?
    var ownName: String?
}

/// The ``TableSchema/timeRules`` of a table, for one partition. It moves ``Origins`` from one rule to the next.
struct PartitionTimeRules {
    private let rules: [TimeRule]
    private let partition: Int
    /// The column of the table's own event time, and the lateness that its operators were planned with.
    let own: TimeRule.Column?
    private let plannedLateness: Int64

    /// nil if the table has only had one rule.
    init?(of table: TableSchema, partition: Int) {
        guard let rules: [TimeRule] = table.timeRules else { return nil }
        self.rules = rules
        self.partition = partition
        own = table.timeColumn
        plannedLateness = table.plannedTime?.lateness ?? 0
    }

    /// The rule of the record at this offset.
    func rule(at offset: Int64) -> TimeRule { rules[place(at: offset)] }

    private func place(at offset: Int64) -> Int { rules.lastIndex { $0.starts[partition] ?? 0 <= offset } ?? 0 }

    /// Makes the origins those that a reader has when it has come to this offset, and has not judged the record there.
    func advance(_ origins: inout Origins, to offset: Int64) {
        var progress: RuleProgress = origins.progress?.first ?? RuleProgress(lateness: rules[0].lateness)
        let last: Int = place(at: offset)
        while progress.rule < last {
            let former: TimeRule = rules[progress.rule]
            progress.rule += 1
            let next: TimeRule = rules[progress.rule]
            guard next.column != former.column else { continue }
            let reached: Int64 = progress.earliestTime(after: origins.watermark)
            progress.earliest = next.column != nil && next.column == former.closedColumn ? progress.closed : .min
            if next.closedColumn == nil {
                progress.closed = .min
            } else if next.closedColumn == former.column {
                progress.closed = reached
            }
            progress.lateness = next.lateness
            origins.progress = nil
            if former.column == own || next.column == own {
                progress.ownTimes = next.column == own || own == nil ? nil : origins
                progress.ownName = progress.ownTimes == nil ? nil : own?.name
            }
            // Without an event time, nobody follows the marks of origins.
            if next.column == nil { origins = Origins() } else { origins.restart(at: next.watermarks?[partition]) }
        }
        origins.progress = [progress]
    }

    /// Advances the rules for a reader that is about to judge the record at this offset.
    func begin(_ origins: inout Origins, at offset: Int64) {
        advance(&origins, to: offset)
        origins.adopt(lateness: rule(at: offset).lateness)
    }

    /// The watermark for the table's operators, after the records below `position`. nil while any time may still come.
    func watermark(of given: Origins, at position: Int64) -> Int64? {
        var origins: Origins = given
        advance(&origins, to: position)
        guard let own, let progress: RuleProgress = origins.progress?.first,
            rules.dropFirst(progress.rule).allSatisfy({ $0.keepsWindowsClosed(over: own) })
        else { return nil }
        let watermark: Int64 = planned(after: origins.watermark, progress)
        return watermark == .min ? nil : watermark
    }

    /// The time that lies the planned lateness ahead of the earliest time that is not late.
    func planned(after highest: Int64?, _ progress: RuleProgress) -> Int64 {
        let rule: TimeRule = rules[min(progress.rule, rules.count - 1)]
        let earliest: Int64 =
            rule.column == own
            ? progress.earliestTime(after: highest) : rule.closedColumn == own ? progress.closed : .min
        let (sum, overflow) = earliest.addingReportingOverflow(plannedLateness)
        return earliest == .min ? .min : overflow ? .max : sum
    }
}

extension RuleProgress {
    /// Earlier times are late, once `highest` was seen.
    fileprivate func earliestTime(after highest: Int64?) -> Int64 {
        let time = TableSchema.EventTime(column: 0, lateness: lateness, skew: nil)
        return max(earliest, highest.map(time.earliest(after:)) ?? .min)
    }
}

extension Origins {
    /// Earlier times are late whatever the lateness is now.
    package var earliest: Int64 { progress?.first?.earliest ?? .min }

    /// The watermark of the table's own column, while the rule of another column judges its records.
    package func watermark(ofOwnColumn name: String) -> Int64? {
        progress?.first.flatMap { $0.ownName == name ? $0.ownTimes?.watermark : nil }
    }

    /// Whether their times are those of the table's own event time.
    package func areOfEventTime(of table: TableSchema) -> Bool {
        guard let rules: [TimeRule] = table.timeRules else { return true }
        return rules.dropFirst(progress?.first?.rule ?? 0).allSatisfy { $0.column == table.timeColumn }
    }

    /// The origins by which the table would judge a record that is appended now, by the rule that it states.
    package func forNextRecord(of table: TableSchema, in partition: Int) -> Origins {
        guard let rules = PartitionTimeRules(of: table, partition: partition) else { return self }
        guard rules.rule(at: .max).column == table.timeColumn else { return Origins() }
        var origins: Origins = self
        rules.advance(&origins, to: .max)
        origins.adopt(lateness: table.eventTime?.lateness ?? 0)
        return origins
    }

    /// The next records are judged by this lateness. What is late now stays late.
    fileprivate mutating func adopt(lateness: Int64) {
        guard var own: RuleProgress = progress?.first, own.lateness != lateness else { return }
        own.earliest = own.earliestTime(after: watermark)
        own.lateness = lateness
        progress = [own]
    }
}
