internal import Coordination
internal import Dataflow
internal import SQL

/// The state that all writes of one statement share. A statement such as MERGE has several steps that write. They must
/// all see the tables as they were when the statement began, and their keys are checked together at its end.
package final class RunningStatement {
    typealias Removal = (key: ForeignKey, action: String?, values: [Delta])

    let open: Transaction
    /// The statement's position among the writing statements of the transaction, counted from 1.
    let number: Int32
    /// The transaction's uncommitted rows when the statement began. It is set only for a statement of several steps.
    var before: [RelationID: UncommittedRows]?
    /// The epoch that its steps read, if several read one relation.
    var pin: PinnedEpoch?
    /// The rows that its steps have returned, with their places.
    var given: [RelationID: [Delta]] = [:]
    /// Whether the statement is a MERGE, for which it is an error to meet a row that it has already changed.
    var isMerge: Bool = false
    /// The offsets of the rows that it has changed in tables without a key, by partition.
    var amended: [RelationID: [Int: Set<Int64>]] = [:]
    /// The values that have left tables which foreign keys refer to.
    var removals: [Removal] = []
    var checks: [KeyCheck] = []

    init(in open: Transaction) {
        open.writeCount = open.writeCount % (TransactionTable.KeyStatus.written - 1) + 1
        (self.open, number) = (open, open.writeCount)
    }

    var givenBytes: Int { given.values.joined().reduce(0) { $0 + $1.byteCount } }

    /// Throws if a MERGE meets a row a second time. `kept` are the `found` rows that the statement has not changed yet.
    func checkRepeats(_ found: Delta, _ kept: Delta) throws(SessionError) {
        guard isMerge, kept.count < found.count else { return }
        throw SessionError(
            .statement, .cardinalityViolation, "MERGE command cannot affect row a second time",
            hint: "Ensure that not more than one source row matches any one target row.")
    }
}
