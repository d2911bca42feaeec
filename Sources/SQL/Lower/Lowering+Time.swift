internal import Dataflow

/// A part of lowering, the compiler stage that turns a query plan into dataflow operators. It builds the steps that
/// depend on time:
/// - ASOF joins and `FOR SYSTEM_TIME AS OF` look-ups, which join an event with the version of a row that was valid at
///   the event's time, such as an order with the exchange rate of that moment;
/// - *gates*, which hold rows back until the watermark has passed their time (as for `EMIT ON WINDOW CLOSE`), or remove
///   rows once they are too old.
///
/// The watermark is the event time that a table's input has reached. A *proof* (``EventTimeColumn``) says at which
/// watermark the rows with a given time are final, that is, no longer change.
extension Lowering {
    func asOf(_ first: Lowered, _ second: Lowered, _ written: OperatorKind.AsOf) throws(Failure) -> Lowered {
        var join: OperatorKind.AsOf = written
        var (left, right) = colocated(first, second, join.leftKeys, join.rightKeys)
        if join.isLookup == true { return lookup(left, right, join) }
        let isMaintained: Bool = mode == .maintained
        let final: EventTimeColumn? =
            isMaintained && join.comparison.looksBack ? right.eventTime(join.rightTime) : nil
        // A query has one epoch. At its end, all partners are final.
        join.waits = join.waits || !isMaintained
        if join.waits, isMaintained {
            guard let final else {
                throw .unsupported(
                    "FOR SYSTEM_TIME AS OF over a relation whose old rows may change", at: nil, hint: "Use ASOF JOIN.")
            }
            left = waiting(left, join.leftTime, for: final, keepsNulls: join.isOuter)
        }
        var times: [EventTimeColumn] = []
        if let final {
            join.leftExpiry = Expiry(column: join.leftTime, offset: final.offset, sources: final.sources)
            if let own: EventTimeColumn = left.eventTime(join.leftTime) {
                join.rightExpiry = Expiry(column: join.rightTime, offset: own.offset, sources: own.sources)
                times = [own.joined(with: final)]
            }
        }
        let types: [DataType] = left.types + right.types
        return Lowered(
            id: node(.asOf(join), [left.id, right.id], types, title(join, left.names, right.names)), types: types,
            names: left.names + right.names, isNullable: left.isNullable + right.isNullable.map { $0 || join.isOuter },
            placement: left.placement, isAppendOnly: left.isAppendOnly && join.waits, eventTimes: times,
            windowBounds: left.windowBounds.intersection(times.map(\.column)), keys: left.keys)
    }

    /// Lowers a join that looks up each event's partner once. The partner is final when the event comes, once the table
    /// is loaded. So all that is known of the left rows stays true.
    private func lookup(_ events: Lowered, _ right: Lowered, _ written: OperatorKind.AsOf) -> Lowered {
        var join: OperatorKind.AsOf = written
        var awaited: Set<RelationID> = [.appendTimes]
        if let distance: Int64 = distance(ofArrival: join.leftTime, in: events.id, awaited: &awaited) {
            join.leftExpiry = Expiry(column: join.leftTime, offset: distance + 1, sources: awaited.sorted())
            join.rightExpiry = Expiry(column: join.rightTime, offset: distance + 1, sources: awaited.sorted())
        }
        var left: Lowered = events
        if let table: RelationID = versionedTable(behind: right.id), catalog[table]?.schema?.waitsForLoad == true {
            let offset: Int64 = join.followsCommits == true ? LoadWatermark.holdOffset : 0
            let loaded = EventTimeColumn(column: join.leftTime, offset: offset, sources: [table])
            left.id = waiting(events, join.leftTime, for: loaded, keepsNulls: true).id
            // The events' own watermark may pass them while they wait, so nothing behind them is final before the load is.
            for index in left.eventTimes.indices {
                left.eventTimes[index].sources = Set(left.eventTimes[index].sources + [table]).sorted()
            }
        }
        var result: Lowered = left
        result.types += right.types
        result.names += right.names
        result.isNullable += right.isNullable.map { $0 || join.isOuter }
        result.sessions = nil
        let on: [String] = zip(join.leftKeys, join.rightKeys).map { "\(left.names[$0]) = \(right.names[$1])" }
        let versions: String =
            join.rightExpiry == nil ? "state kept" : "versions kept for 15 minutes, then the newest of a key"
        result.id = node(
            .asOf(join), [left.id, right.id], result.types,
            "Lookup \(join.isOuter ? "left " : "")join on \(on.joined(separator: " AND ")); left not kept, right \(versions)"
        )
        return result
    }

    /// The table whose versions an operator passes on.
    private func versionedTable(behind id: OperatorID) -> RelationID? {
        guard let node: GraphNode = self[id] else { return nil }
        if case .records(let table) = node.kind { return table }
        return node.inputs.lazy.compactMap(versionedTable).first
    }

    /// The tables for whose first loads a gate waits. nil for a gate that waits for event times.
    private func loadsAwaited(by gate: GraphNode) -> [RelationID]? {
        guard let marks: OperatorID = self[gate.inputs[1]]?.inputs.first,
            case .watermark(let tables)? = self[marks]?.kind,
            tables.allSatisfy({ catalog[$0]?.schema?.eventTime == nil })
        else { return nil }
        return tables
    }

    /// How far a column lies before the append time of its row. nil unless each row passes just once: when it is read, or when
    /// the tables of earlier lookups are loaded. It adds these tables to `awaited`.
    private func distance(ofArrival column: Int, in id: OperatorID, awaited: inout Set<RelationID>) -> Int64? {
        guard let node: GraphNode = self[id] else { return nil }
        switch node.kind {
        case .source(let table): return catalog[table]?.schema?.options["storage"] == "virtual" ? nil : 0
        case .project(let values):
            var value: Expression = values[column]
            var before: Int64 = 0
            while case .call(_, let operands, _) = value, let length: Int64 = operands.last.flatMap(TimeRange.span) {
                value = operands[0]
                before += length
            }
            return value.columnIndex.flatMap { distance(ofArrival: $0, in: node.inputs[0], awaited: &awaited) }
                .map { $0 + before }
        case .gate:
            guard let tables: [RelationID] = loadsAwaited(by: node) else { return nil }
            awaited.formUnion(tables)
            return distance(ofArrival: column, in: node.inputs[0], awaited: &awaited)
        case .asOf where !node.kind.isLookup: return nil
        case .filter, .exchange, .expand, .asOf:
            return distance(ofArrival: column, in: node.inputs[0], awaited: &awaited)
        default: return nil
        }
    }

    /// The operators of other views that the rows of new look-ups pass. Their state would reach a look-up before the
    /// table's versions do.
    var sharedBeforeLookups: Set<OperatorID> {
        var open: [OperatorID] = nodes.filter(\.kind.isLookup).map { $0.inputs[0] }
        var seen: Set<OperatorID> = []
        while let id: OperatorID = open.popLast() {
            guard let node: GraphNode = self[id], catalog[node.owner]?.node != id, seen.insert(id).inserted else {
                continue
            }
            open += node.inputs
        }
        return seen.filter { !isNew($0) && self[$0].flatMap { catalog[$0.owner]?.schema } == nil }
    }

    private func title(_ join: OperatorKind.AsOf, _ left: [String], _ right: [String]) -> String {
        let on: [String] =
            zip(join.leftKeys, join.rightKeys).map { "\(left[$0]) = \(right[$1])" }
            + ["\(left[join.leftTime]) \(join.comparison.rawValue) \(right[join.rightTime])"]
        let kept: String = join.waits ? "not kept" : expiryText(join.leftExpiry, left)
        let versions: String =
            join.rightExpiry == nil ? "state kept" : "\(expiryText(join.rightExpiry, right)), then the newest of a key"
        return
            "Asof \(join.isOuter ? "left " : "")join on \(on.joined(separator: " AND ")); left \(kept), right \(versions)"
    }

    func versions(_ leaf: Plan.Leaf, _ spec: OperatorKind.Versions, source: OperatorID) -> Lowered {
        var rows: Lowered = Lowered(
            id: source, types: leaf.types.dropLast(2) + [.bigint], names: leaf.names, isNullable: leaf.isNullable,
            isAppendOnly: true, eventTimes: leaf.eventTimes, keys: [])
        rows.id = node(.records(table: leaf.id), [source], rows.types, "Records with their watermarks")
        rows = exchange(rows, spec.key)
        let key: String = spec.key.map { leaf.names[$0] }.joined(separator: ", ")
        rows.id = node(.versions(spec), [rows.id], leaf.types, "Versions of (\(key)); the last of a key kept")
        rows.types = leaf.types
        return rows
    }

    /// Holds each row back until the other side is final at the row's time.
    private func waiting(_ input: Lowered, _ time: Int, for final: EventTimeColumn, keepsNulls: Bool) -> Lowered {
        let columns: [Expression] = input.types.enumerated().map { .column($0, type: $1) }
        var (rows, moment): (Lowered, EventTimeColumn) = (input, final)
        moment.column = time
        if keepsNulls, input.isNullable[time] {
            let type: DataType = input.types[time]
            let first: Datum =
                type == .timestamp ? .timestamp(Timestamp.negativeInfinity) : .timestamptz(Timestamp.negativeInfinity)
            rows = project(input, columns + [.coalesce([columns[time], .literal(first, type: type)], type: type)])
            moment.column = columns.count
        }
        rows = gate(.waits, rows, [moment])
        rows.eventTimes = input.eventTime(time).map { [$0.joined(with: final)] } ?? []
        rows.windowBounds = input.windowBounds.intersection(rows.eventTimes.map(\.column))
        return rows.types.count == columns.count ? rows : project(rows, columns)
    }

    /// The proofs that say when a row's window is closed. Without a window, those of the event time, or else of its date.
    func closings(of input: Lowered, for clause: String, at location: Int) throws(Failure) -> [EventTimeColumn] {
        let times: [EventTimeColumn] = input.eventTimes.filter { input.types[$0.column] != .date }
        let bounds: [EventTimeColumn] = times.filter { input.windowBounds.contains($0.column) }
        guard !input.eventTimes.isEmpty else {
            throw Failure(
                .invalidTableDefinition, "\(clause) needs a column that tells when a row's window is closed",
                at: location,
                hint:
                    "The table needs an event_time and no primary key. Select window_end of a tumble, hop or session over that column, its date_bin, its date_trunc or its date. No step before it may change old rows, as lead, a plain join or GROUP BY without a window do."
            )
        }
        return [bounds, times].first { !$0.isEmpty } ?? input.eventTimes
    }

    /// The node that tells each worker how far all workers have read these tables.
    func watermark(of tables: [RelationID]) -> OperatorID {
        let (names, types): ([String], [DataType]) = (catalog.names(of: tables), tables.map { _ in .bigint })
        let marks: OperatorID = node(
            .watermark(tables: tables), [], types, "Watermark of \(names.joined(separator: ", "))")
        return node(.broadcast, [marks], types, "Broadcast to all workers")
    }

    /// Adds a gate that filters rows by the earliest of some moments. These moments are then all that is known of the
    /// rows' times.
    func gate(_ kind: OperatorKind.Gate.Kind, _ input: Lowered, _ moments: [EventTimeColumn]) -> Lowered {
        let tables: [RelationID] = Set(moments.flatMap(\.sources)).sorted()
        let all: OperatorID = watermark(of: tables)
        let gate: OperatorKind.Gate = OperatorKind.Gate(
            kind: kind,
            moments: moments.map {
                OperatorKind.Gate.ShiftedTime(
                    column: $0.column, offset: $0.offset, isDate: input.types[$0.column] == .date)
            })
        let until: String = expiryText(
            Expiry(column: moments[0].column, offset: moments[0].offset, sources: tables), input.names)
        let what: String = kind == .keeps ? "Keep the newest rows" : kind == .closes ? "Emit on window close" : "Wait"
        let awaitsLoad: Bool = tables.allSatisfy { catalog[$0]?.schema?.eventTime == nil }
        let title: String =
            awaitsLoad
            ? "Wait until \(catalog.names(of: tables).joined(separator: ", ")) is loaded" : "\(what); \(until)"
        var result: Lowered = input
        result.id = node(.gate(gate), [input.id, all], input.types, title)
        result.isAppendOnly = kind == .closes || kind == .waits && input.isAppendOnly
        result.eventTimes = moments.map { EventTimeColumn(column: $0.column, offset: $0.offset, sources: tables) }
        result.windowBounds.formIntersection(moments.map(\.column))
        result.sessions = nil
        return result
    }
}

extension EventTimeColumn {
    /// Combines two proofs into one for this column: rows with a given time are final only once both proofs say so.
    func joined(with other: EventTimeColumn) -> EventTimeColumn {
        EventTimeColumn(
            column: column, offset: max(offset, other.offset), sources: Set(sources + other.sources).sorted())
    }
}
