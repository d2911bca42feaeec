// The part of a table's decoder that reports the *watermark*: the event time that a partition has reached, by which
// views close their windows.
//
// It also handles tables whose rule for event times was changed by a user: the time column, how late a record may be,
// or how far ahead of the clock. Each record is accepted or refused by the rule that applied at its offset, even if
// that rule used another column. See `TableSchema.timeRules`.

extension SourceDecoder {
    /// The table has got another rule for event times, which starts behind the records so far.
    package func follow(timeRules: [TimeRule]) {
        schema.timeRules = timeRules
        history = RuleHistory(of: schema, partition: partition)
        // The rule may need another column.
        let wanted: [Need]? = needs
        needs = nil
        needs = wanted
    }

    /// The partition's watermark for the table's operators, in microseconds since 1970, after the records below
    /// `position`. Operators drop state behind it, so it waits for the records that amendments admit, and for those of
    /// other columns' rules.
    package func watermark(at position: Int64) -> Int64? {
        guard !isLoading(at: position) else { return nil }
        let time: Int64? =
            if let history { history.rules.watermark(of: origins, at: position) } else { origins.watermark }
        guard origins.heldWatermark != .min else { return nil }
        return time.map { min($0, amendments?.watermarkMax(at: position) ?? .max, origins.heldWatermark ?? .max) }
    }

    /// The origins after the records below `position`. nil if ``watermark(at:)`` says all that they do.
    package func origins(at position: Int64) -> Origins? {
        guard let history else {
            let saysMore: Bool =
                origins.hasMarks || origins.hasEnded || origins.heldWatermark != nil || schema.waitsForLoad
            return saysMore || amendments?.watermarkMax(at: position) != nil ? origins : nil
        }
        var advanced: Origins = origins
        history.rules.advance(&advanced, to: position)
        return advanced
    }

    /// The values of a rule's column in the parsed rows.
    func values(of column: TimeRule.Column, _ columns: [Column], _ records: RawRecords) -> Column {
        if let place: Int = column.place { return columns[place] }
        guard let (reader, place) = history?.reader(of: column, beside: self) else {
            preconditionFailure("the column \(column.name) of a rule of \(schema.name) has no reader")
        }
        let parsed: Parsed = reader.parse(records)
        let read: Column = parsed.columns[place]
        // A record that the other version could not read gets the NULL behind its values.
        var rows: [Int32] = Array(repeating: Int32(parsed.numbers.count), count: records.count)
        for (row, number) in parsed.numbers.enumerated() { rows[Int(number)] = Int32(row) }
        return numbers.map { rows[Int($0)] }.withUnsafeBufferPointer {
            Column.concatenating([read, Column(nulls: 1, of: read.type)]).gather($0)
        }
    }

    /// For a batch whose rule has another column than the table: keeps closed windows closed, and follows the table's
    /// own times.
    func judgeBesideOtherColumn(
        _ history: RuleHistory, _ columns: [Column], _ records: RawRecords, _ dead: DeadLetters,
        _ refused: inout Set<Int32>
    ) {
        guard var progress: RuleProgress = origins.progress?.first else { return }
        func counts(_ row: Int, in times: Column) -> Bool {
            !tombstones[row] && !times.isNull(row) && !refused.contains(Int32(row))
        }
        if let column: TimeRule.Column = history.rule.closedColumn, schema.primaryKey.isEmpty, judgesLateness {
            let times: Column = values(of: column, columns, records)
            passed = (0, 0)
            times.withValues(as: Int64.self) { values in
                for row in numbers.indices
                where counts(row, in: times) && values[row] < progress.closed && (admitted.isEmpty || !admitted[row]) {
                    refuse(row, .late, "the windows of the former event time were closed", records, dead)
                    refused.insert(Int32(row))
                }
            }
        }
        guard let own: TimeRule.Column = history.rules.own, let place: Int = own.place else { return }
        let judging: Origins = exchange(
            &origins, with: (progress.ownName == own.name ? progress.ownTimes : nil) ?? Origins())
        let scope = MarkerScope(seenMax: schema.highestTimeMax(at: records.appendTime))
        let column: Column = columns[place]
        times = (.max, .min)
        column.withValues(as: Int64.self) { values in
            forEachRun(of: records, scope) { rows in
                for row in rows where counts(row, in: column) {
                    times = (min(times.least, values[row]), max(times.most, values[row]))
                    let seen: Int64 = min(values[row], scope.seenMax)
                    origins.accept(highest: max(origins.highest, seen), least: seen, appendTime: records.appendTime)
                }
            }
        }
        progress.ownTimes = exchange(&origins, with: judging)
        progress.ownName = own.name
        origins.progress = [progress]
    }

    /// Operators subtract the planned lateness from a row's watermark. They take that of a deletion as it is.
    func planWatermarks(_ history: RuleHistory) {
        guard let progress: RuleProgress = origins.progress?.first else { return }
        let isOwn: Bool = history.rule.column == history.rules.own
        func planned(_ highest: Int64, isDeletion: Bool) -> Int64 {
            isOwn && isDeletion ? max(highest, progress.earliest) : history.rules.planned(after: highest, progress)
        }
        watermarks.rows = zip(watermarks.rows, tombstones).map { planned($0, isDeletion: $1) }
        watermarks.marks = watermarks.marks.mapValues { planned($0, isDeletion: true) }
    }
}
