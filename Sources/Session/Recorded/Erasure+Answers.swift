internal import Actors
internal import Coordination
internal import Dataflow
internal import Log
internal import SQL

extension Catalog {
    /// The recorded functions that may have got arguments from a topic's records.
    func recordedFunctions(over topic: String) -> [Relation] {
        let tables: [Relation] = relations(with: .topic(topic))
        guard tables.allSatisfy({ $0.recorded == nil }) else { return [] }
        let behind: Set<RelationID> = dependents(of: Set(tables.map(\.id)))
        return relations(with: .recorded).filter { !behind.isDisjoint(with: readers(of: $0.id)) }
    }
}

extension Sessions {
    /// Nothing says which record an argument came of. So once an erasure has removed its rows, all answers go that no row
    /// uses. Each function gets an erasure of its own. Returns why these are not finished.
    func eraseAnswers(after release: Release, of topic: String, _ catalog: Catalog) async throws -> [String] {
        var reasons: [String] = []
        for table in catalog.recordedFunctions(over: topic) where table.standby?.serving == nil {
            guard let own: Recording = Recording(table, catalog, coordinator) else { continue }
            var erasing: Release? = catalog.releases.all.first { $0.erasure?.topic == own.schema.topic }
            if erasing != nil { reasons.append("answers of \"\(table.name)\" were being erased already") }
            if erasing == nil, case let records = try await unused(own, catalog), !records.isEmpty {
                erasing = try await coordinator.store { releases in
                    var new: Release = Release(number: releases.nextNumber, source: "ERASE \(table.name)", staged: release.staged)
                    new.staged.time = WallClock.microseconds
                    (new.state, new.isKept) = (.erasing, false)
                    new.erasure = Release.Erasure(topic: own.schema.topic, acceptsLoss: false)
                    new.erasure?.records = records
                    return new
                }
            }
            guard let erasing, let note: String = try await Erasure.wait(for: erasing.number, coordinator).note else { continue }
            reasons.append("answers of \"\(table.name)\": \(note)")
        }
        return reasons
    }

    private func unused(_ own: Recording, _ catalog: Catalog) async throws -> OffsetSet {
        let end: Int64 = try await coordinator.end(of: own.schema).offsets.values.max() ?? 0
        try await coordinator.catchUp(with: own.schema)
        let used: Set<Question> = try await own.questionsInUse(catalog)
        var offsets: [Int64] = []
        try await coordinator.forEachRow(of: own.table.id, at: OffsetSet([0: [0..<end]]).subtracting(own.schema.erased)) { rows in
            for (row, place) in rows.places(at: own.table.columns.count).enumerated()
            where !used.contains(Question(own.table.parameters.indices.map { rows.columns[$0].datum(at: row) })) {
                offsets.append(place.offset)
            }
        }
        return OffsetSet(offsets: [0: offsets])
    }
}
