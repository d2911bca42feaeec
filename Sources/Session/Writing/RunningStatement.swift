internal import Coordination
internal import Dataflow
internal import SQL

/// The state of one INSERT, UPDATE, DELETE or MERGE while it runs. A single statement may write in several steps, as a
/// MERGE does that both updates and inserts. All steps must see the tables as they were when the statement began, and
/// unique and foreign keys are checked once, at the statement's end. So the steps share this object, which holds that
/// starting state and collects the checks.
package final class RunningStatement {
    typealias Removal = (key: ForeignKey, action: String?, values: [Delta])

    let open: Transaction
    /// The statement's position among the writing statements of the transaction, counted from 1.
    let number: Int32
    /// The transaction's uncommitted rows when the statement began. It is set only for a statement of several steps.
    var before: [RelationID: UncommittedRows]?
    /// The fixed state of the committed data (an epoch) that all steps read. It is set if several steps read one
    /// relation.
    var pin: PinnedEpoch?
    /// The rows that each finished step has returned, for later steps to read. An added last column numbers the rows.
    var given: [RelationID: [Delta]] = [:]
    /// Whether the statement is a MERGE, for which it is an error to meet a row that it has already changed.
    var isMerge: Bool = false
    /// The offsets of the rows that it has changed in tables without a key, by partition.
    var amended: [RelationID: [Int: Set<Int64>]] = [:]
    /// The key values that the statement has deleted or changed and that a foreign key may refer to, each with that
    /// foreign key's action, such as CASCADE.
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
