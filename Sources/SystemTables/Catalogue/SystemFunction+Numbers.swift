internal import Coordination
internal import Dataflow
internal import SQL
internal import Session

/// The SQL functions of sequences: `nextval`, `setval`, `currval` and `lastval`. They check the client's rights, and
/// leave the work to the session.
extension SystemFunction {
    static let ofNumbers: [SystemFunction] = [
        numbering("nextval(any) int8", needs: .insert) { (session, table, column, _) async throws(SessionError) in
            try await session.nextNumber(of: column, in: table)
        },
        numbering("setval(any, int8, bool?) int8", needs: .update) {
            (session, table, column, given) async throws(SessionError) in
            let value: Int64 = Int64(given[1].whole)
            try await session.setNumber(of: column, in: table, to: value, isUsed: given.count < 3 || given[2].isTrue)
            return value
        },
        numbering("currval(any) int8", needs: nil) { (session, table, column, _) async throws(SessionError) in
            try await session.currentNumber(of: column, in: table)
        },
        SystemFunction(signature: signature("lastval() int8"), isVolatile: true) {
            (context: SystemContext) async throws(SessionError) -> Body in
            { (_: [Datum]) throws(RowFailure) -> any Cell in
                try waiting { () async throws(SessionError) in try await context.session.lastNumber() }
            }
        },
    ]

    /// The function that a SELECT from a sequence calls. It reads the next number without using it up.
    static let peeking: SystemFunction = numbering("\(SystemSignature.nextNumber)(any) int8", needs: nil) {
        (session, table, column, _) async throws(SessionError) in
        try await session.peekNumber(of: column, in: table)
    }

    /// Makes a function whose first argument names a sequence.
    private static func numbering(
        _ form: String, needs right: Right?,
        _ body: @escaping @Sendable (SQLSession, Relation, Int, [Datum]) async throws(SessionError) -> Int64
    ) -> SystemFunction {
        SystemFunction(signature: signature(form), isVolatile: true) {
            (context: SystemContext) async throws(SessionError) -> Body in
            let seen: Catalogue = try await context.catalogue(withSizes: false)
            return { (given: [Datum]) throws(RowFailure) -> any Cell in
                let found: CatalogueObjects.Class? = try seen.relation(given[0])
                guard let found, found.kind == .sequence, let table: Relation = found.relation else {
                    throw RowFailure(.wrongObjectType, "\"\(found?.name ?? given[0].string)\" is not a sequence")
                }
                if let right, !context.allows(.change(table.id, right)) {
                    throw RowFailure(.insufficientPrivilege, "permission denied for sequence \(found.name)")
                }
                return try waiting { () async throws(SessionError) in
                    try await body(context.session, table, found.column, given)
                }
            }
        }
    }

    /// Blocks the query's thread while the session, which is only waiting for the query, does the work.
    private static func waiting(
        for work: @escaping @Sendable () async throws(SessionError) -> Int64
    ) throws(RowFailure) -> Int {
        try LongWork.check()
        let slot: ResultSlot<Result<Int64, SessionError>> = ResultSlot()
        // The loop below waits for this task even after a cancel, because the session must not change once its
        // statement has ended.
        Task {
            do throws(SessionError) { slot.put(.success(try await work())) } catch { slot.put(.failure(error)) }
        }
        while true {
            switch slot.wait() {
            case .success(let number)?: return Int(number)
            case .failure(let error)?: throw RowFailure(error.code, error.message)
            case nil: continue
            }
        }
    }
}
