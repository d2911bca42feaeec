internal import Actors
internal import Dataflow
internal import Log
internal import Synchronization

/// Reads a database table again in full (a *copy*) while queries already use the rows of an earlier copy, as is needed
/// after changes were missed. The new rows, and the changes that come meanwhile, wait in a temporary file.
///
/// When the last chunk of rows is there, another thread compares them with the table's records. The rows that differ
/// then go into the log in one append, so readers get either all former rows or all new rows. A source that restarts
/// also starts the copy anew. See docs/decisions/0133-second-copies.md.
final class SecondCopy {
    /// The literals of the last key that was read. nil before the first chunk.
    var lastKey: [String]?
    private let spool = RecordSpool()
    /// The records in the file, and the newer ones that are too few for it. Once the comparison has begun, these are
    /// only the changes that have come since.
    private var chunks: [PackedRecords] = []
    private var rest = RecordSet()
    private var comparison: (task: Task<Void, Never>, outcome: Outcome)?

    private final class Outcome: Sendable {
        let result: Mutex<Result<CopyDifference, ConnectorError>?> = Mutex(nil)
    }

    deinit { comparison?.task.cancel() }

    var hasAllChunks: Bool { comparison != nil }

    /// Takes records in the order in which the table would get them.
    func add(_ records: RecordSet, _ spooled: [PackedRecords] = []) throws(ConnectorError) {
        rest.append(contentsOf: records.with(places: []))
        guard !spooled.isEmpty || rest.bytes.count >= RecordSpool.chunkBytes else { return }
        chunks = try takeChunks() + spooled
    }

    private func takeChunks() throws(ConnectorError) -> [PackedRecords] {
        let last: [PackedRecords] = try spool.keep(exchange(&rest, with: RecordSet()))
        return exchange(&chunks, with: []) + last
    }

    /// Begins the comparison. The log must have all records that were submitted for the table.
    ///
    /// - Parameter removes: whether the rows that the copy lacks are deleted.
    func compare(with table: FedTable, removes: Bool, _ task: SourceTask) throws(ConnectorError) {
        let copy: [PackedRecords] = try takeChunks()
        let outcome = Outcome()
        let running: Task<Void, Never> = Task {
            do throws(ConnectorError) {
                let difference: CopyDifference = try await DedicatedThread().run { () async throws(ConnectorError) in
                    try await CopyDifference(of: copy, from: table, removes: removes, task)
                }
                outcome.result.withLock { $0 = .success(difference) }
            } catch {
                outcome.result.withLock { $0 = .failure(error) }
            }
        }
        comparison = (running, outcome)
    }

    /// Computes the records to append on the caller's thread, for a source that gets no changes meanwhile.
    func difference(from table: FedTable, removes: Bool, _ task: SourceTask) async throws(ConnectorError)
        -> CopyDifference
    {
        try await CopyDifference(of: try takeChunks(), from: table, removes: removes, task)
    }

    /// Returns the records to append, including the changes that came during the comparison, or nil while that still
    /// runs.
    func takeDifference() throws(ConnectorError) -> CopyDifference? {
        guard var difference: CopyDifference = try comparison?.outcome.result.withLock({ $0 })?.get() else {
            return nil
        }
        difference.records += try takeChunks()
        return difference
    }
}
