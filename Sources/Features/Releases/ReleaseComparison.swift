internal import Coordination
internal import Dataflow
internal import Log
internal import SQL
internal import Session

/// Shows what a change of SQL does to the data before the change goes live. A release (a deployed change of the
/// pipeline's SQL) builds new versions of relations beside the old ones. This type compares the rows of both with
/// generated SQL queries, for `DIFF RELEASE`. It also judges the user's `GATE` rules, such as `GATE revenue UNCHANGED`,
/// which block the release if too many rows differ.
///
/// The queries run with the client's rights, and in one transaction, so that all of them see the same state of the
/// data.
struct ReleaseComparison {
    private let release: Release
    private let catalog: Catalog
    private let session: SQLSession

    /// The most parts into which a comparison is split when a relation is too large for one query.
    private static let partsMax: Int = 4_096

    init(_ release: Release, _ catalog: Catalog, _ backend: SessionBackend) {
        var settings: SessionSettings = SessionSettings()
        settings.statementLimit = .seconds(86_400)
        (self.release, self.catalog) = (release, catalog)
        session = backend.sessions.open(settings, for: backend.caller.client)
    }

    /// The two versions of a relation. One is missing if it is added or dropped.
    private struct Pair {
        let name: String
        let alias: String
        let old: Relation?
        let new: Relation?
        /// The columns that both have, with the types in which they are compared, and how they are selected.
        var columns: [(schema: ColumnSchema, text: String)] = []
        var key: [Int] = []
        var head: ReleaseDiff.Relation

        init(_ member: Release.Member, _ catalog: Catalog) {
            (name, alias) = (member.name, SQLText.typed((member.new ?? member.old)?.localName ?? ""))
            (old, new) = (member.old?.id.flatMap { catalog[$0] }, member.new?.id.flatMap { catalog[$0] })
            head = ReleaseDiff.Relation(name: name)
            for var column in (new ?? old)?.columns ?? [] {
                guard let was: ColumnSchema = (old ?? new)?.columns.first(where: { $0.name == column.name }) else {
                    head.columnsAdded.append(column.name)
                    continue
                }
                if was.typeName != column.typeName {
                    head.columnsRetyped.append("\(column.name): \(was.typeName) to \(column.typeName)")
                }
                var text: String = SQLText.identifier(column.name)
                if was.type != column.type, was.type.isNumeric, column.type.isNumeric {
                    let isExact: Bool = Set([was.type, column.type]).isDisjoint(with: [.real, .double])
                    column.type = isExact ? .numeric : .double
                    text += "::\(column.type.name)"
                } else if was.type != column.type || (column.type.element ?? column.type) == .json
                    || column.modifier?.isOwnType == true || was.modifier?.isOwnType == true
                {
                    (column.type, text) = (.text, text + "::text")
                }
                columns.append((column, text))
            }
            let names: [String] = columns.map(\.schema.name)
            head.columnsDropped = (old?.columns ?? []).map(\.name).filter { !names.contains($0) }
            let keys: [[String]] = [old, new].compactMap { $0 }.map { side in side.key.map { side.columns[$0].name } }
            if keys.count == 2, Set(keys[0]) == Set(keys[1]) { key = keys[1].compactMap(names.firstIndex) }
            (head.columns, head.key) = (names, key.map { names[$0] })
        }

        /// The rows of both versions. The column `w` is -1 for the old ones, and 1 for the new ones.
        func rows(where conditions: [String]) -> String {
            let filter: String =
                conditions.isEmpty ? "" : " WHERE " + conditions.map { "(\($0)\n)" }.joined(separator: " AND ")
            let list: String = columns.enumerated().map { "\($1.text) AS c\($0), " }.joined()
            let sides: [String] = [(old, -1), (new, 1)].compactMap { side, weight in
                side.map { "SELECT \(list)\(weight) AS w FROM \(SQLText.typed($0)) AS \(alias)\(filter)" }
            }
            return "(\(sides.joined(separator: " UNION ALL "))) AS sides"
        }

        /// Returns a condition that selects one of `count` parts of the rows. Equal rows are in the same part, and so
        /// are rows with the same key.
        func part(_ number: Int, of count: Int) -> String? {
            let own: [String] = (key.isEmpty ? Array(columns.indices) : key).map { columns[$0] }.compactMap {
                column, text in
                column.type == .numeric ? "trim_scale(\(text))" : column.type.hasSeveralEncodings ? nil : text
            }
            guard !own.isEmpty else { return nil }
            func bound(_ number: Int) -> String {
                String(0x1000 + number * 0x1000 / count, radix: 16).dropFirst().description
            }
            let hash: String = "substr(md5(concat(\(own.prefix(8).joined(separator: ", ")))), 1, 3)"
            return
                "\(hash) BETWEEN '\(bound(number))' AND '\(String(0xFFF + (number + 1) * 0x1000 / count, radix: 16).dropFirst())'"
        }
    }

    func run(samples: Int, onlyRuled: Bool) async throws(SessionError) -> ReleaseDiff {
        try await atOneEpoch { () async throws(SessionError) in try await compareAll(samples, onlyRuled) }
    }

    /// How the versions of one relation differ, even if one of them lacks history. nil if they cannot be compared.
    ///
    /// - Parameter key: the columns by which to pair the rows, if the relation has no key of its own.
    func difference(of member: Release.Member, key: [String]) async throws(SessionError) -> ReleaseDiff.Relation? {
        var pair = Pair(member, catalog)
        if pair.key.isEmpty, key.allSatisfy(pair.head.columns.contains) {
            pair.key = key.compactMap(pair.head.columns.firstIndex)
            pair.head.key = key
        }
        let found: ReleaseDiff.Relation = try await atOneEpoch { () async throws(SessionError) in
            var epoch: Epoch?
            return try await compare(pair, where: "true", 0, &epoch)
        }
        return found.notCompared != nil && found.differing == 0 ? nil : found
    }

    private func atOneEpoch<Value>(_ body: () async throws(SessionError) -> Value) async throws(SessionError) -> Value {
        try await session.execute("BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY; SAVEPOINT whole")
        let result: Result<Value, SessionError>
        do { result = .success(try await body()) } catch { result = .failure(error) }
        // The rollback gets a task of its own, because the present task may have been cancelled.
        _ = await Task { [session] in try await session.execute("ROLLBACK") }.result
        return try result.get()
    }

    private func compareAll(_ samples: Int, _ onlyRuled: Bool) async throws(SessionError) -> ReleaseDiff {
        var diff: ReleaseDiff = ReleaseDiff(release: release.number)
        var findings: [[(text: String, holds: Bool)]] = release.rules.map { _ in [] }
        for (place, rule) in release.rules.enumerated() where rule.isExpectation == true {
            findings[place] = try await rule.violations(after: release, catalog, session)
        }
        for member in release.members where member.old?.id != nil && member.change != .renamed {
            let pair: Pair = Pair(member, catalog)
            guard (pair.new ?? pair.old)?.isDefinition != true else { continue }
            // A plain view has no rows of its own, and may take long.
            let isPlain: Bool = (pair.new ?? pair.old)?.isInlined == true && member.change != .changed
            let rules: [Int] = release.rules.indices.filter { place in
                guard release.rules[place].isExpectation != true else { return false }
                return release.rules[place].relation.map { $0 == member.name } ?? !isPlain
            }
            guard !rules.isEmpty || !onlyRuled && !isPlain && member.new != nil else { continue }
            let whole: ReleaseDiff.Relation = try await compare(pair, where: nil, samples, &diff.epoch)
            diff.relations.append(whole)
            for place in rules {
                let rule: Release.Rule = release.rules[place]
                let own: ReleaseDiff.Relation =
                    rule.condition == nil ? whole : try await compare(pair, where: rule.condition, 0, &diff.epoch)
                findings[place].append(Self.judge(own, by: rule))
            }
        }
        diff.rules = zip(release.rules, findings).map { rule, found in
            let broken: [String] = found.filter { !$0.holds }.map(\.text)
            let text: String = (broken.isEmpty ? found.map(\.text) : broken).joined(separator: "; ")
            return ReleaseDiff.Verdict(
                rule: rule.text, holds: broken.isEmpty, finding: text.isEmpty ? "the release does not change it" : text)
        }
        diff.isBlocked = diff.rules.contains { !$0.holds }
        return diff
    }

    private static func judge(_ found: ReleaseDiff.Relation, by rule: Release.Rule) -> (text: String, holds: Bool) {
        if let reason: String = found.notCompared { return ("\"\(found.name)\" cannot be compared: \(reason)", false) }
        let isWhole: Bool = found.columnsDropped.isEmpty
        let count: Int64 = isWhole ? found.differing : max(found.rowsOld, found.differing)
        let most: Double = rule.isPercent ? rule.limit * Double(found.rowsOld) / 100 : rule.limit
        let cause: String = isWhole ? "" : ", because it loses \(found.columnsDropped.joined(separator: ", "))"
        return (
            "\(count) \(count == 1 ? "row" : "rows") of \"\(found.name)\" \(count == 1 ? "differs" : "differ") (of \(found.rowsOld)\(rule.condition == nil ? "" : " under the condition"))\(cause)",
            Double(count) <= most
        )
    }

    private func compare(
        _ pair: Pair, where condition: String?, _ samples: Int, _ epoch: inout Epoch?
    ) async throws(SessionError) -> ReleaseDiff.Relation {
        var head: ReleaseDiff.Relation = pair.head
        if pair.old == nil
            || pair.new == nil && release.members.contains(where: { $0.name == pair.name && $0.new != nil })
        {
            head.notCompared = "one of its versions was dropped"
            return head
        }
        let since: Int64? = [pair.old?.since, pair.new?.since].compactMap { $0 }.max()
        if let since, pair.new != nil, pair.old?.since != pair.new?.since {
            head.notCompared =
                "history is missing: the \(pair.new?.since == since ? "new" : "old") version lacks the records up to \(TextFormat.string(.timestamptz(since))), which were deleted"
            // A condition may well choose rows that both have in full.
            if condition == nil { return head }
        }
        var parts: Int = 1
        while true {
            do throws(SessionError) {
                var found: ReleaseDiff.Relation = try await compare(
                    pair, where: condition.map { [$0] } ?? [], in: parts, samples, &epoch)
                if found.differing > 0 { found.notCompared = head.notCompared }
                return found
            } catch {
                guard error.isFinal else { throw error }
                try await session.execute("ROLLBACK TO whole")
                let isLarge: Bool = [.outOfMemory, .programLimitExceeded].contains(error.code)
                guard isLarge, parts < Self.partsMax, pair.part(0, of: 1) != nil else {
                    head.notCompared = error.message
                    return head
                }
                parts *= 4
            }
        }
    }

    private func compare(
        _ pair: Pair, where conditions: [String], in parts: Int, _ samples: Int, _ epoch: inout Epoch?
    ) async throws(SessionError) -> ReleaseDiff.Relation {
        let names: [String] = pair.columns.indices.map { "c\($0)" }
        var tally: DifferenceTally = DifferenceTally(
            pair.head, pair.columns.map(\.schema), key: pair.key, samples: samples)
        let order: [String] = pair.key.map { names[$0] } + (pair.key.isEmpty ? names : []) + ["n"]
        for part in 0..<parts {
            let own: [String] = parts == 1 ? [] : [pair.part(part, of: parts) ?? "true"]
            let query: String =
                "SELECT \((names + ["sum(w)::bigint AS n"]).joined(separator: ", ")) FROM \(pair.rows(where: conditions + own)) "
                + (names.isEmpty ? "" : "GROUP BY \(names.joined(separator: ", ")) ")
                + "HAVING sum(w) <> 0 ORDER BY \(order.joined(separator: ", "))"
            try await read(query, &epoch) { tally.add($0.dropLast(), weight: Self.number($0.last)) }
            tally.finish()
        }
        var found: ReleaseDiff.Relation = tally.found
        let places: [String: String] = Dictionary(zip(pair.head.columns, names)) { $1 }
        let (shown, asked) = (
            tally.candidates(name: SQLText.typed, literal: SQLText.literal),
            tally.candidates(name: { places[$0] ?? $0 }, literal: SQLText.literal)
        )
        let counts: [String] = (["w < 0", "w > 0"] + asked.prefix(200).map(\.condition)).map {
            "count(*) FILTER (WHERE \($0))"
        }
        try await read("SELECT \(counts.joined(separator: ", ")) FROM \(pair.rows(where: conditions))", &epoch) { row in
            (found.rowsOld, found.rowsNew) = (Self.number(row[0]), Self.number(row[1]))
            let all: Double = Double(max(found.rowsOld + found.rowsNew, 1))
            found.slices = zip(shown, row.dropFirst(2)).map {
                ReleaseDiff.Slice(
                    condition: $0.condition, shareOfDifferences: $0.share, shareOfRows: Double(Self.number($1)) / all)
            }
        }
        // The best slice has all differences and no other row. Among equal slices, the shorter condition wins.
        func rank(_ slice: ReleaseDiff.Slice) -> (Double, Int) {
            (slice.shareOfRows - slice.shareOfDifferences, slice.condition.count)
        }
        found.slices = Array(
            found.slices.filter { $0.shareOfRows <= $0.shareOfDifferences * 0.6 }.sorted { rank($0) < rank($1) }.prefix(
                3))
        return found
    }

    private static func number(_ value: Datum?) -> Int64 { if case .bigint(let number)? = value { number } else { 0 } }

    private func read(_ query: String, _ epoch: inout Epoch?, _ take: ([Datum]) -> Void) async throws(SessionError) {
        let result: StatementResult? = try await session.execute(query).first
        epoch = result?.epoch ?? epoch
        while let batch: Delta = try await result?.rows?.pull() {
            guard !Task.isCancelled else { throw .cancelled }
            for row in 0..<batch.count { take(batch.columns.map { $0.datum(at: row) }) }
        }
    }
}
