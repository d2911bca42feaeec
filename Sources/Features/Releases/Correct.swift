internal import Coordination
internal import Dataflow
internal import Log
internal import SQL
internal import Session

/// The statement `CORRECT`. When a new version of Dataprism fixes a bug that gave wrong results, ``UpgradeCorrections``
/// computes the affected views and sinks again after the upgrade. It cannot always do so by itself, for example if old
/// records have been deleted and rows would be lost. The relation's owner then decides with this statement: `KEEP ROWS`
/// leaves the present rows as they are, and `ACCEPT LOSS` computes them again despite the loss.
struct Correct: CustomStatement {
    static let form: String = "CORRECT name [ACCEPT LOSS | KEEP ROWS]"

    private let name: NameSyntax
    private let acceptsLoss: Bool
    private let keepsRows: Bool

    init(_ parser: inout StatementParser) throws(Failure) {
        name = try parser.name()
        acceptsLoss = parser.take("ACCEPT LOSS")
        keepsRows = !acceptsLoss && parser.take("KEEP ROWS")
    }

    func bind(_ binder: StatementBinder) throws(Failure) -> BoundStatement {
        let relation: Relation = try binder.relation(name, "materialized view or sink") {
            $0.isReviewable && $0.inactive == nil
        }
        let outdated: OutdatedRelation? = binder.catalog.state.outdated.first { $0.relation.id == relation.id }
        return .action(
            Action(name: "CORRECT", needs: [.own(relation.id)], isReadOnly: false) { context in
                guard let outdated else {
                    return StatementResult(
                        .session("CORRECT"),
                        notice: "no corrected fault affects \"\(relation.name)\", so nothing changes")
                }
                if keepsRows {
                    try await context.releaser.store(.kept(at: WallClock.microseconds), of: relation.id)
                } else {
                    try await context.releaser.correct(outdated, acceptsLoss: acceptsLoss)
                }
                return StatementResult(.session("CORRECT"))
            })
    }
}
