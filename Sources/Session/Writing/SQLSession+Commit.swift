internal import Actors
internal import Coordination
internal import Dataflow
internal import Log
internal import SQL

/// COMMIT: first the change of the catalog, and then one append of all rows.
extension SQLSession {
    func commit(_ ended: Transaction) async throws(SessionError) -> StatementResult {
        var result: StatementResult = StatementResult(.session("COMMIT"))
        guard !ended.work.isEmpty else { return result }
        let rights: Rights? = try await platform.caller.rights()
        for (demands, catalog) in ended.needed {
            try await platform.caller.require(demands, rights, in: catalog, for: "commit")
        }
        for name in Array(advisoryLocks.keys) { try await confirmLock(name) }
        ended.ownTables = [:]
        try await takeLastTurns(of: ended)
        let newest: Catalog = await platform.catalog().0
        for id in ended.work.topics.values.flatMap(\.tables) where newest[id] == nil && ended.work.created[id] == nil {
            throw Self.concurrent("\"\(id.label)\" was dropped")
        }
        let work: TransactionWork = try await changeCatalog(ended.work)
        var notices: [String?] = try await commitAmendments(of: ended)
        if !work.topics.isEmpty {
            let (frontier, late): (Frontier, Verdict.Lateness)
            do throws(SessionError) {
                (frontier, late) = try await append(work, in: ended.turn)
            } catch { throw await undoCatalog(work, after: error) }
            (result.frontier, ended.lateCount) = (frontier, late.count)
            notices.append(late.warning)
        }
        await ended.turn?.release()
        notices.append(await handOverNumbers(of: work))
        if work.awaitsReaders || !settings.replacesRows,
            await !platform.coordinator.spread(
                result.frontier ?? Frontier(), created: Array(work.created.keys), until: deadline)
        {
            notices.append("The transaction is committed, but other sessions may not see it yet.")
        }
        if let written: Frontier = result.frontier, !written.isEmpty {
            let point: Frontier = await platform.coordinator.lasting(written, isOneAppend: true)
            seen = seen.merging(point)
            result.point = point
        }
        let told: [String] = notices.compactMap { $0 }
        result.notice = told.isEmpty ? nil : told.joined(separator: " ")
        return result
    }

    private static func concurrent(_ reason: String) -> SessionError {
        SessionError(
            .node(.conflict), .serializationFailure, "could not serialize access: \(reason) meanwhile",
            hint: "Run the transaction again.")
    }

    /// Rows that were written without reading any need their turn only now. So do tables that SERIALIZABLE has read.
    private func takeLastTurns(of ended: Transaction) async throws(SessionError) {
        for (topic, rows) in ended.work.topics.sorted(by: { $0.key < $1.key }) where rows.needsTurn {
            do throws(SessionError) {
                _ = try await takeTurn(ofTopic: topic, named: topic, in: ended)
            } catch {
                // With a driver of an older build, no statement reads rows to change them.
                guard error.origin == .node(.refused), !ended.work.awaitsReaders else { throw error }
            }
        }
        guard !ended.work.topics.isEmpty else { return }
        let catalog: Catalog = await platform.catalog().0
        var (open, known): ([RelationID], Set<RelationID>) = (ended.read.sorted(), [])
        while let id: RelationID = open.popLast() {
            guard known.insert(id).inserted, let relation: Relation = catalog[id] else { continue }
            open += relation.dependencies
            if let table: TableSchema = relation.schema { try await takeTurn(on: table, in: ended) }
        }
    }

    /// Returns the work as it was done.
    private func changeCatalog(_ given: TransactionWork) async throws(SessionError) -> TransactionWork {
        var work: TransactionWork = given
        var attempt: Int = 0
        while !work.operations.isEmpty {
            attempt += 1
            do throws(SessionError) {
                try await platform.change(work.operations.awaiting(given.refreshed), after: work.version)
                return work
            } catch {
                guard error.origin == .node(.conflict), attempt < Self.conflictsMax else { throw error }
            }
            work = try await boundAgain(work)
        }
        return work
    }

    /// The same work for the newest catalog. Its rows are kept if their tables come out the same.
    private func boundAgain(_ former: TransactionWork) async throws(SessionError) -> TransactionWork {
        let own: SessionSettings = settings
        defer { settings = own }
        let (newest, version): (Catalog, Int64) = await platform.catalog()
        var work: TransactionWork = TransactionWork()
        for (statement, then) in former.definitions {
            settings = then
            let catalog: Catalog = work.catalog ?? newest
            let bound: BoundStatement = try await bind(
                statement, statement.isWrite ? work.catalogForRows ?? newest : catalog)
            if let operations: [CatalogOperation] = bound.operations {
                work.add(operations, of: statement, then, catalog, version)
            }
        }
        (work.topics, work.awaitsReaders) = (former.topics, former.awaitsReaders)
        for (id, numbers) in former.numbers where former.created[id] == nil { work.numbers[id] = numbers }
        for (id, deployment) in former.created {
            guard let table: TableSchema = deployment.relation.schema,
                former.topics[table.topic] != nil || former.numbers[id]?.isEmpty == false
            else {
                continue
            }
            guard let name: String = former.catalog?[id]?.name, let new: Relation = work.catalog?[named: name],
                work.created[new.id] != nil, new.schema?.topic == table.topic, new.columns == table.columns
            else { throw Self.concurrent("the catalog has changed") }
            work.numbers[new.id] = former.numbers[id]
        }
        return work
    }

    /// A cancel does not end the append, because nobody would know its outcome then.
    private func append(_ work: TransactionWork, in turn: TableTurn?) async throws(SessionError) -> (
        Frontier, Verdict.Lateness
    ) {
        let (coordinator, writes): (Coordinator, [String: TopicRecords]) = (
            platform.coordinator, work.topics.mapValues(\.records)
        )
        let appending: Task<Result<(Frontier, Verdict.Lateness), CoordinationError>, Never> = Task { @concurrent in
            var late: Verdict.Lateness = Verdict.Lateness()
            do throws(CoordinationError) {
                let frontier: Frontier = try await coordinator.append(writes, in: turn) { tables, records, receipt in
                    // Each statement has told what else is wrong with its rows.
                    var verdict: Verdict = Verdict(records, tables: tables, appendTime: receipt.appendTime ?? 0)
                    verdict.add(
                        verdict.outlook(coordinator.lateForecast, receipt, [AppendRequest(count: records.count)]))
                    late.add(verdict)
                }
                return .success((frontier, late))
            } catch { return .failure(error) }
        }
        do throws(CoordinationError) { return try await appending.value.get() } catch { throw SessionError(error) }
    }

    /// The catalog has changed, but the rows were not appended. What was only created is dropped again.
    private func undoCatalog(_ work: TransactionWork, after failure: SessionError) async -> SessionError {
        guard !work.operations.isEmpty, failure.code != .transactionResolutionUnknown else { return failure }
        var error: SessionError = failure
        error.code = .transactionResolutionUnknown
        error.detail = "The transaction's changes of the catalog have taken effect, but its rows were not written."
        let created: [RelationID] = work.operations.deployments.map(\.relation.id)
        guard created.count == work.operations.count else { return error }
        do throws(SessionError) {
            try await platform.change([.drop(created.reversed())], after: await platform.catalog().version)
            return failure
        } catch let other {
            error.hint = "Drop what it has created: \(other.message)."
            return error
        }
    }

    /// From now on, the cluster numbers the rows of the tables that were created or restarted. Returns a warning.
    private func handOverNumbers(of work: TransactionWork) async -> String? {
        guard !work.numbers.isEmpty else { return nil }
        let catalog: Catalog = await platform.catalog().0
        for (id, numbers) in work.numbers {
            for column in catalog[id]?.columns ?? [] where numbers[column.name] != nil || work.created[id] == nil {
                guard let identity: ColumnSchema.Identity = column.identity else { continue }
                var draw: NumberDraw = NumberDraw(table: id, column: column.name, span: 0)
                (draw.start, draw.restarts) = (numbers[column.name] ?? identity.start, true)
                do throws(SessionError) {
                    _ = try await self.draw(draw)
                } catch {
                    return "The next number of \"\(catalog.name(of: id))\" could not be stored: \(error.message)."
                }
            }
        }
        return nil
    }
}
