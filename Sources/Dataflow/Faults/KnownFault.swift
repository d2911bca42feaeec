/// A bug in earlier versions of Dataprism that has left wrong plans or wrong rows in stored views, tables or sinks.
/// Fixing the code does not fix what is stored, so this list lets an upgraded node repair the damage. In this file, a
/// *release* is a version of the software.
///
/// A release that corrects such a bug adds a case here, with the next revision, and raises ``FaultReview/passed``. The
/// node then finds the affected relations by signs in their plans, marks their answers as stale, and computes them
/// again. The signs may match too many relations: a relation is left alone if this release would give it the same plan.
package enum KnownFault: CaseIterable, Sendable {
    case rangeFrameInUTC
    case joinWithoutOldPairs
    case patternWithoutFailedRows
    case vectorWithBraces
    case groupWithoutAnswers
    case joinWithoutWrittenCondition
    case clockBesideNaN
    case castWithMonthFirst
    case lookupByPartOfKey
    case lookupAfterRestart
    case rowsOrAddressesAsTexts
    case failedRowAsAbsent
    case unescapedKeys
    case undecodedDebezium
    case returnedRows

    /// The number of the release that corrected the fault, counting only releases that corrected any. Release 0.7.0 has
    /// number 1, which also covers the corrections of 0.6.0.
    var revision: Int { 1 }

    /// What is wrong with the rows, as a clause for messages.
    package var effect: String {
        switch self {
        case .rangeFrameInUTC: "its RANGE frame counts days and months in UTC instead of its own time zone"
        case .joinWithoutOldPairs: "its join may lack pairs of the rows that were there when it was created"
        case .patternWithoutFailedRows: "its MATCH_RECOGNIZE leaves out the rows for which a measure fails"
        case .vectorWithBraces: "it writes a vector as text with braces instead of brackets"
        case .groupWithoutAnswers: "it shows groups or ranks that an awaited answer of a recorded function could change"
        case .joinWithoutWrittenCondition: "its join has wrong pairs for rows with NULL, NaN or infinite values"
        case .clockBesideNaN: "its comparison with the clock is wrong for rows with NaN or infinite numbers"
        case .castWithMonthFirst: "it casts texts to dates with the month first, although its DateStyle is DMY"
        case .lookupByPartOfKey: "its FOR SYSTEM_TIME AS OF takes the versions of several keys for those of one"
        case .lookupAfterRestart: "its FOR SYSTEM_TIME AS OF may have found outdated rows while a node was starting"
        case .rowsOrAddressesAsTexts: "it tests rows, or searches arrays of rows or addresses, by their texts"
        case .failedRowAsAbsent: "it takes the rows that have failed for absent"
        case .unescapedKeys: "its target may have keys that several rows have shared"
        case .undecodedDebezium: "its old records were read without decoding Debezium's dates, times and decimals"
        case .returnedRows:
            "a change of its primary key may have brought back rows that were deleted or replaced before"
        }
    }

    /// Whether the plan is right, and only the state that was built with it is wrong. Such state must not be used
    /// again.
    package var isInState: Bool { self == .joinWithoutOldPairs || self == .lookupAfterRestart }

    /// Whether the rows are right for as long as no row has failed.
    package var needsFailedRow: Bool { self == .patternWithoutFailedRows || self == .failedRowAsAbsent }

    /// Whether the sink's rows are right, but must be written to its target again.
    package var isInTarget: Bool { self == .unescapedKeys }

    func shows(in plan: StoredOperators) -> Bool {
        switch self {
        case .rangeFrameInUTC: plan.hasFrameOfDaysInUTC && plan.definitions.contains { $0.zone != nil }
        case .joinWithoutOldPairs: plan.joinsViewWithinSpan
        case .patternWithoutFailedRows: plan.hasPatternOverComputedValues
        case .vectorWithBraces: plan.writesRealsAsText
        case .groupWithoutAnswers: plan.groupsAnswers
        case .joinWithoutWrittenCondition: plan.joinsBySolvedCondition
        case .clockBesideNaN: plan.comparesClockWithFractions
        case .castWithMonthFirst: plan.castsTextToDate && plan.definitions.contains { $0.readsDayFirst == true }
        case .lookupByPartOfKey: plan.looksUpByCast
        case .lookupAfterRestart: plan.looksUpBesideSinkOfEvents
        case .rowsOrAddressesAsTexts: plan.hasRowValues || plan.searchesArraysOfAddresses
        case .failedRowAsAbsent:
            plan.relation.isMaintained
                && (!plan.catalog.failureSources(of: plan.relation).isEmpty
                    || plan.catalog.mayPassOverFailures(plan.relation))
        case .unescapedKeys: plan.mayHaveMergedKeys
        case .undecodedDebezium: plan.relation.hasMisreadDebezium
        case .returnedRows: plan.relation.schema?.lineage != nil && !plan.relation.hasMisreadDebezium
        }
    }
}

extension StoredOperators {
    fileprivate var hasFrameOfDaysInUTC: Bool {
        func countsDays(_ bound: WindowFrame.Bound) -> Bool {
            switch bound {
            case .preceding(.interval(let length)), .following(.interval(let length)):
                length.days != 0 || length.months != 0
            default: false
            }
        }
        return nodes.contains { node in
            guard case .over(let over) = node.kind, let key: SortKey = over.orderBy.first,
                node.types[key.column] == .timestamptz
            else { return false }
            return over.calls.map(\.frame).contains { $0.zone == nil && (countsDays($0.start) || countsDays($0.end)) }
        }
    }

    fileprivate var joinsViewWithinSpan: Bool {
        nodes.contains { node in
            guard case .join(let join) = node.kind, join.leftExpiry != nil || join.rightExpiry != nil else {
                return false
            }
            return origins(of: node).contains { catalog[$0.owner]?.isQueryable == true }
        }
    }

    /// Whether some sink reads a table of this plan, but not all tables in which the plan looks up rows by append time.
    /// In affected releases, a starting node then read the events up to that sink's last batch before it read the rows
    /// that these events look up.
    fileprivate var looksUpBesideSinkOfEvents: Bool {
        let lookedUp: Set<RelationID> = nodes.lookedUpTables
        guard !lookedUp.isEmpty else { return false }
        let tables: [RelationID] = catalog.nodes(upTo: Set(nodes.map(\.id))).map(\.owner).filter {
            catalog[$0]?.schema != nil
        }
        let readers: Set<RelationID> = catalog.dependents(of: Set(tables))
        let readersOfLookedUp: [Set<RelationID>] = lookedUp.map { catalog.dependents(of: [$0]) }
        return catalog.relations(with: .sink).contains { sink in
            readers.contains(sink.id) && !readersOfLookedUp.allSatisfy { $0.contains(sink.id) }
        }
    }

    fileprivate var hasPatternOverComputedValues: Bool {
        nodes.contains { node in
            guard case .process(let process) = node.kind, process.pattern != nil else { return false }
            return catalog.operators(upTo: Set(node.inputs)).contains {
                !$0.kind.expressions.allSatisfy(\.onlyCompares)
            }
        }
    }

    fileprivate var writesRealsAsText: Bool {
        hasExpression { expression in
            guard case .call(_, let operands, let type) = expression else { return false }
            return type == .text && operands.contains { $0.type.element == .real }
        }
    }

    /// Whether the relation is a sink that keeps a value for each key, and whose key template has inserted column
    /// values without escaping them.
    fileprivate var mayHaveMergedKeys: Bool {
        guard case .sink(let sink)? = catalog.node(relation.node)?.kind, sink.options["escaped"] == nil else {
            return false
        }
        // The texts between and around the columns of a template.
        func literals(of option: String) -> [Substring] {
            (sink.options[option] ?? "").split(separator: /\{[^{}]*\}/, omittingEmptySubsequences: false)
        }
        switch sink.connector {
        case "redis": return literals(of: "key").dropFirst().dropLast().contains { $0 != ":" }
        case "mqtt":
            let parts: [Substring] = literals(of: "topic")
            return sink.options["retain"] == "true" && parts.count > 1 && parts != ["", ""]
        default: return false
        }
    }

    fileprivate var groupsAnswers: Bool {
        nodes.contains { node in
            switch node.kind {
            case .aggregate, .topN, .over: origins(of: node).contains { catalog[$0.owner]?.recorded != nil }
            default: false
            }
        }
    }
}
