internal import Coordination
internal import Dataflow
internal import SQL

/// Amendments and whole replays beside a release that is staged, or that can be rolled back.
extension Action.Context {
    /// Those that switch by themselves are soon over.
    func waitForAutomaticReleases() async throws(SessionError) {
        while await coordinator.catalog().0.releases.open?.isAutomatic == true {
            do { try await Task.sleep(for: .milliseconds(50)) } catch { throw .cancelled }
        }
    }

    /// Runs `body`, which releases new versions. The versions of other releases that do not serve are built again
    /// afterwards. Adds what has become of them to the text that `body` returns.
    func besideReleases(_ source: String, _ body: () async throws(SessionError) -> String) async throws(SessionError)
        -> String
    {
        try await waitForAutomaticReleases()
        let (catalog, node): (Catalog, Releaser) = (await coordinator.catalog().0, Releaser(sessions, for: .node))
        let others: [OtherVersion] = catalog.releases.all.filter {
            $0.isKept && ($0.keep > 0 || $0.isOpen && !$0.isAutomatic)
        }
        .map { OtherVersion(of: $0, catalog, loses: catalog.readsDeletedRecords) }
        for other in others where other.release.isOpen {
            var obstacle: String? = other.obstacle
            // Whoever has staged it may be waiting, unless an earlier amendment has had it built again.
            if catalog.releases.all.last?.number == other.release.number,
                try await node.progress(of: other.release) != nil
            {
                obstacle = "it is being built"
            }
            var rest: Catalog = catalog
            for operation in catalog.ending(other.release) { rest.apply(operation) }
            if obstacle == nil, case .failure(let error) = await Self.restoring(other, rest, node) {
                obstacle = error.message
            }
            if let obstacle {
                var error: SessionError = Releaser.busy(with: other.release)
                error.message += ", and cannot follow: \(obstacle)"
                throw error
            }
            try await node.end(other.release.number, ifOpen: true, note: "\(source) has set it aside; stage it again")
        }
        let outcome: Result<String, SessionError>
        do { outcome = .success(try await body()) } catch { outcome = .failure(error) }
        // A task of its own, because this one may have been cancelled.
        let told: String = await Task {
            var told: String = ""
            for other in others { told += await restore(other, after: source, node) }
            return told
        }.value
        return try outcome.get() + told
    }

    private static func restoring(_ other: OtherVersion, _ catalog: Catalog, _ node: Releaser) async -> Result<
        [CatalogOperation], SessionError
    > {
        do throws(SessionError) {
            if let obstacle: String = other.obstacle { throw Releaser.refusal(obstacle) }
            let plan: ReleasePlan = try await node.compile(other.draft(catalog), catalog)
            guard let operations: [CatalogOperation] = other.restoring(plan, catalog) else {
                throw Releaser.refusal("its relations have changed since")
            }
            return .success(operations)
        } catch { return .failure(error) }
    }

    /// Returns what to tell the client.
    private func restore(_ other: OtherVersion, after source: String, _ node: Releaser) async -> String {
        let number: Int = other.release.number
        var failure: SessionError = Releaser.refusal("a later release has switched")
        for _ in 0..<SQLSession.conflictsMax {
            do throws(SessionError) {
                try await waitForAutomaticReleases()
                for own in await coordinator.catalog().0.releases.all where own.isKept && own.keep == 0 && !own.isOpen {
                    try await node.end(own.number)
                }
                let (catalog, version): (Catalog, Int64) = await coordinator.catalog()
                guard catalog.releases[number]?.isKept == false else { return "" }
                if catalog.releases.all.contains(where: { $0.number > number && $0.keep > 0 && $0.switched != nil }) {
                    break
                }
                let operations: [CatalogOperation] = try await Self.restoring(other, catalog, node).get()
                do throws(CoordinationError) {
                    try await coordinator.change(operations, after: version)
                    try await coordinator.readControlLog()
                } catch { throw SessionError(error) }
                return " The other version of release \(number) is being built again."
            } catch {
                failure = error
                guard error.origin == .node(.conflict) else { break }
            }
        }
        let note: String = "\(source) has dropped its other version: \(failure.message)"
        if var record: Release = await coordinator.catalog().0.releases[number], !record.isKept {
            record.note = note
            // The client is told anyway.
            _ = await Task { [record] in try await coordinator.store { _ in record } }.result
        }
        let loss: String = other.release.state == .switched ? "can no longer be rolled back" : "must be staged again"
        return " Release \(number) \(loss): \(failure.message)."
    }
}
