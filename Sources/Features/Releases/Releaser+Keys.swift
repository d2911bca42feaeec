internal import Actors
internal import Coordination
internal import Dataflow
internal import Log
internal import SQL
internal import Session

/// Changes of a table's primary key.
///
/// The next version reads all records again under its own key. A deletion names only the key under which it was written, and a
/// replaced row may differ from its successor in the new key. Both rows would come back. So a key may change only while every
/// record that the table has accepted is one of its rows.
extension Releaser {
    /// How long the writers of a table wait for the other nodes to learn its new key.
    private static let keyChangeLimit: Duration = .seconds(60)

    /// Refuses a change of the key that would bring rows back. No consent allows that.
    func checkKey(of change: TableChange) async throws(SessionError) {
        guard change.changesKey else { return }
        let subject: String = "the primary key of \"\(change.name)\" cannot change"
        try await services.catchUp(beforeAmending: change.servingSchema)
        let count: Int64 = try await replacedRecords(of: change)
        guard count == 0 else {
            throw SessionError.refusal(
                "\(subject), because rows that were deleted or replaced would come back: \(count) of its records "
                    + "\(count == 1 ? "is" : "are") no longer among its rows",
                hint: isPushed(change.servingSchema)
                    ? "Create a table with another name and that key, and copy the rows with INSERT … SELECT."
                    : "Give the source that key and another name or topic, so that it reads its rows anew.")
        }
        // A connector that runs on would go on placing records by the former key.
        guard isStored(change.servingSchema), !isPushed(change.servingSchema),
            await services.sourceGroup(of: change.serving.id)?.isPaused == false
        else { return }
        throw SessionError.refusal(
            "\(subject) while its source is running",
            hint: "Run ALTER SOURCE \(SQLText.typed(change.serving)) PAUSE first, and RESUME it afterwards.")
    }

    /// Counts the accepted records that are not rows of the version that serves: deletions, and the rows that they or later
    /// records have taken away.
    func replacedRecords(of change: TableChange) async throws(SessionError) -> Int64 {
        guard !change.serving.key.isEmpty else { return 0 }
        let trial: TableTrial = try await readRecords(of: change.serving, as: change.servingSchema)
        let rows: Int64 = try await countRows(of: change.serving) { offset, partition in
            trial.ranges[partition]?.contains(offset) == true
        }
        return max(trial.changes - rows, 0)
    }

    /// Makes a switch or a rollback with `exchange`, unless rows break a new constraint or a new key. The writers of a table
    /// whose key changes wait from the last check until all nodes place their records by the new key.
    func checkingKeys(
        of release: Release, _ catalog: Catalog, _ operations: [CatalogOperation], toNew: Bool,
        _ exchange: () async throws(SessionError) -> Void
    ) async throws(SessionError) {
        let changes: [TableChange] = TableChange.all(of: release, in: catalog).filter(\.changesKey)
        guard !changes.isEmpty else { return try await checkingRows(of: release, operations, catalog, exchange) }
        try await checkingRows(of: release, operations, catalog, alsoLocking: changes.map(\.serving)) {
            () async throws(SessionError) in
            try consent(to: release, isRollback: !toNew).check(try await effects(onRowsOf: release))
            try await exchange()
            _ = await services.spread(Frontier(), created: changes.map(\.next.id), until: .now + Self.keyChangeLimit)
        }
    }

    private func isPushed(_ table: TableSchema) -> Bool {
        services.connectors.descriptions.contains { $0.name == table.connector && $0.source?.isPushed == true }
    }
}
