internal import Actors
internal import Coordination
internal import Dataflow
internal import Log
internal import SQL
internal import Session

// `ERASE FROM` removes records, such as a person's data, for good. But a view may have passed that data to a *recorded
// function*: a call of a model or service whose arguments and answers are stored in the log. This file extends an
// erasure to these copies. It erases the stored answers that no row uses any more, and describes for the user the
// copies that it cannot remove.

extension Catalog {
    /// The recorded functions that may have got arguments from a topic's records.
    func recordedFunctions(over topic: String) -> [Relation] {
        let tables: [Relation] = relations(with: .topic(topic))
        guard tables.allSatisfy({ $0.recorded == nil }) else { return [] }
        let behind: Set<RelationID> = state.dependents(of: Set(tables.map(\.id)))
        return relations(with: .recorded).filter { !behind.isDisjoint(with: readers(of: $0.id)) }
    }

    /// Describes the copies in recorded functions and their services that an erasure from `table` cannot remove.
    func remainingAnswers(after table: Relation) -> [String] {
        let reached: Set<RelationID> = Set(recordedFunctions(over: table.schema?.topic ?? "").map(\.id))
        return entries(with: .recorded).filter { _ in table.recorded == nil }.flatMap { own in
            let isReached: Bool = reached.contains(own.id)
            let sent: String = "what function \"\(own.name)\" has sent to its service"
            let kept: String =
                "perhaps in the answers of \"\(own.name)\"; ERASE FROM \(SQLText.typed(own)) removes them"
            return (isReached && own.recorded?.code == nil ? [sent] : [])
                + (isReached && replaysCalls(of: own) ? [] : [kept])
        }
    }
}

extension Sessions {
    /// Erases all answers that no row uses, because nothing says which record an argument came from. Call this after
    /// the rows are erased. Each function gets an erasure of its own. Returns the reasons why any of these erasures is
    /// not finished.
    func eraseAnswers(by user: String, of topic: String, texts: Set<String>, _ catalog: Catalog) async throws
        -> [String]
    {
        var (reasons, topics): ([String], Set<String>) = ([], [])
        let (began, functions): (Int64, [Relation]) = (WallClock.microseconds, catalog.recordedFunctions(over: topic))
        guard !functions.isEmpty else { return [] }
        let isQuiet: Bool = await services.watch(of: .status).wait(atMost: .seconds(15)) {
            await services.measures().calls?.contains { calls in
                calls.clearedUpTo < began && functions.contains { $0.id == calls.function }
            } != true
        }
        if !isQuiet { reasons.append("a call of a recorded function is still under way") }
        for table in functions.filter({ $0.inactive == nil }) + functions {
            guard let own: TableSchema = table.schema, topics.insert(own.topic).inserted else { continue }
            var erasing: Int? = catalog.releases.erasures.first { $0.work?.topic == own.topic }?.head.number
            if erasing != nil { reasons.append("answers of \"\(table.name)\" were being erased already") }
            if erasing == nil, case let records = try await unused(table, own, texts, catalog), !records.isEmpty {
                var work = ErasureRecord.Work(topic: own.topic, acceptsLoss: false)
                work.records = records
                erasing = try await services.begin(
                    work, of: table, by: Release.Act(user: user, time: WallClock.microseconds))
            }
            guard let erasing, let note: String = try await Erasure.wait(for: erasing, services) else { continue }
            reasons.append("answers of \"\(table.name)\": \(note)")
        }
        return reasons
    }

    /// Returns the offsets of the answers that no row uses. If a replay cannot find all uses, the result has only
    /// answers whose arguments contain one of the erased `texts`.
    private func unused(_ table: Relation, _ own: TableSchema, _ texts: Set<String>, _ catalog: Catalog) async throws
        -> OffsetSet
    {
        let end: Int64 = try await services.end(of: own).offsets.values.max() ?? 0
        try await services.catchUp(with: own)
        let used: Set<Question> = try await services.questionsInUse(of: own, catalog)
        let isSure: Bool = catalog.replaysCalls(of: table)
        var offsets: [Int64] = []
        try await services.forEachRow(of: table.id, at: OffsetSet([0: [0..<end]]).subtracting(own.erased)) {
            rows in
            for (row, place) in rows.places(at: table.columns.count).enumerated() {
                let arguments: [Datum] = table.parameters.indices.map { rows.columns[$0].datum(at: row) }
                guard !used.contains(Question(arguments, of: table.columns)) else { continue }
                let text: String = arguments.map { TextFormat.string($0).lowercased() }.joined(separator: "\n")
                if isSure || texts.contains(where: { text.contains($0) }) { offsets.append(place.offset) }
            }
        }
        return OffsetSet(offsets: [0: offsets])
    }
}
