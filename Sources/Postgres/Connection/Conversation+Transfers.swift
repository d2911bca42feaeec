internal import Dataflow
internal import NIOCore
internal import SQL
internal import Session

/// Implements cursors (`DECLARE`, `FETCH`, `MOVE`, `CLOSE`) and `COPY` for PostgreSQL's clients. These statements move
/// rows in several steps, so the SQL session cannot finish them alone. It only says which ``Transfer`` a statement asks
/// for, and the connection carries that out here. Open cursors are kept as *portals*, PostgreSQL's word for a statement
/// whose rows can be fetched in parts.
extension Conversation {
    private static let portalsMax: Int = 1000

    /// Carries out the cursor or COPY operation that an executed statement asks for, and returns the statement's
    /// answer. `isAlone` says that no other statement shares its message.
    func answer(
        to statement: String, _ result: StatementResult, _ transfer: Transfer?, isAlone: Bool
    ) async throws(SessionError) -> Answer {
        note(result)
        switch transfer {
        case nil:
            guard sendsArrow, let rows: Rows = result.rows else { return Answer(to: statement, result) }
            let answer = Answer(to: statement, result, sending: try rows.asArrow(style: style))
            answer.isBinary = true
            return answer
        case .declare(let name, let options):
            if isAlone, !options.isHeld, await !session.isInTransaction {
                throw SessionError(
                    .statement, .noActiveSQLTransaction, "DECLARE CURSOR can only be used in transaction blocks")
            }
            try await declare(name, options, try Self.rows(of: result, for: "a cursor's"))
            return Answer("DECLARE CURSOR")
        case .fetch(let name, let direction, let isMove): return try await fetch(name, direction, isMove: isMove)
        case .close(let name?):
            guard portals.removeValue(forKey: name) != nil else { throw Self.noCursor(name) }
            return Answer("CLOSE CURSOR")
        case .close(nil):
            portals = [:]
            return Answer("CLOSE CURSOR ALL")
        case .copyOut(let options): return try await copyOut(try Self.rows(of: result, for: "COPY"), options)
        case .copyIn(let table, let columns, let options): return try await copyIn(table, columns, options)
        }
    }

    private static func rows(of result: StatementResult, for user: String) throws(SessionError) -> Rows {
        if let rows: Rows = result.rows { return rows }
        throw SessionError(.statement, .featureNotSupported, "\(user) query must have a RETURNING clause")
    }

    // MARK: Cursors

    /// Keeps a portal until its transaction ends.
    func keep(_ portal: Portal, as name: String) async throws(SessionError) {
        guard portals[name] == nil else {
            throw SessionError(.statement, .duplicateCursor, "cursor \"\(name)\" already exists")
        }
        guard portals.count < Self.portalsMax else {
            throw SessionError(
                .statement, .programLimitExceeded, "the session has \(Self.portalsMax) cursors and portals already",
                hint: "CLOSE those that are no longer needed.")
        }
        if !scope.isOpen {
            // A failed transaction may still bind its ROLLBACK.
            if await session.transactionStatus == .idle { try await session.admitWork() }
            scope = (scope.number + 1, true)
            await session.atEndOfTransaction { [endScope, number = scope.number] in endScope(number, $0) }
        }
        portal.scope = scope.number
        portals[name] = portal
    }

    func close(scope number: Int, isCommitted: Bool) {
        scope.isOpen = false
        for (name, portal) in portals where portal.scope == number {
            if isCommitted, portal.isHeld { portal.scope = nil } else { portals[name] = nil }
        }
    }

    private func declare(_ name: String, _ options: CursorOptions, _ rows: Rows) async throws(SessionError) {
        if options.scrolls, rows.isEndless {
            throw SessionError(
                .statement, .invalidCursorDefinition, "a subscription cannot scroll", hint: "Leave out SCROLL.")
        }
        let portal: Portal = Portal()
        let cursor: Cursor = Cursor(rows, scrollingWithin: options.scrolls ? memory.share(.answers) : nil)
        portal.answer = Answer("SELECT", counting: cursor)
        (portal.formats, portal.isHeld) = (.all(isBinary: options.isBinary), options.isHeld)
        try await keep(portal, as: name)
    }

    private func fetch(_ name: String, _ direction: FetchDirection, isMove: Bool) async throws(SessionError) -> Answer {
        guard let portal: Portal = portals[name] else { throw Self.noCursor(name) }
        if portal.source?.statement.layout != nil { try await run(portal) }
        guard let cursor: Cursor = portal.answer?.cursor, !cursor.hasFailed else {
            throw SessionError(.statement, .objectNotInPrerequisiteState, "portal \"\(name)\" cannot be run")
        }
        let answer: Answer = Answer("FETCH", counting: cursor)
        (answer.left, answer.isFetch) = (try await cursor.begin(direction), true)
        answer.isBinary = portal.formats.isBinary(0)
        guard isMove else { return answer }
        return Answer("MOVE \(try await send(answer, limit: .max) { _, rows, _ in rows = 0..<0 }.count)")
    }

    private static func noCursor(_ name: String) -> SessionError {
        SessionError(.statement, .invalidCursorName, "cursor \"\(name)\" does not exist")
    }

    // MARK: COPY

    private func copyOut(_ rows: Rows, _ options: CopyOptions) async throws(SessionError) -> Answer {
        var writer: CopyWriter = try CopyWriter(rows.columns, options)
        writer.begin(&link.out)
        if rows.isEndless {
            subscribe(Cursor(rows)) { writer.append($0, &$1, to: &$2) }
            return Answer("COPY")
        }
        let count: Int = try await send(Answer("", counting: Cursor(rows)), limit: .max) {
            writer.append($0, &$1, to: &$2)
        }.count
        writer.end(&link.out)
        return Answer("COPY \(count)")
    }

    private func copyIn(_ table: NameSyntax, _ columns: [String], _ options: CopyOptions) async throws(SessionError)
        -> Answer
    {
        let target: CopyTarget = try await session.beginCopy(into: table, columns: columns)
        let reader: CopyReader = try CopyReader(table: table.name, target.columns, options)
        let (style, unfinished): (TextStyle, MemoryBudget.Share) = (style, memory.share(.buffers))
        link.out.copyResponse(isIn: true, isBinary: options.format == .binary, columns: target.columns.count)
        link.flush()
        let deadline: ContinuousClock.Instant? = statementEnd
        while true {
            switch try await link.next(until: deadline) {
            case .copyData(let chunk):
                let read: Result<[Delta], SessionError> = chunk.withUnsafeReadableBytes { bytes in
                    style.apply { Result { () throws(SessionError) in try reader.read(ValueBytes.text(bytes)) } }
                }
                for batch in try read.get() { try await session.copy(batch, into: target) }
                if reader.heldBytes > Output.fullBytes, !unfinished.set(reader.heldBytes) {
                    throw SessionError(.overload, .outOfMemory, unfinished.refusal("a row of COPY"))
                }
            case .copyDone:
                let last: [Delta] = try style.apply { () throws(SessionError) in try reader.finish() }
                for batch in last { try await session.copy(batch, into: target) }
                let result: StatementResult = try await session.endCopy(target)
                note(result)
                return Answer(to: "COPY", result)
            case .copyFail(let reason):
                throw reader.failure("COPY from stdin failed: \(reason)", code: .queryCanceled)
            // A driver may have sent these before it knew that its statement is a COPY.
            case .flush, .sync: break
            case .refused(let error, isSimple: false): throw error
            case .terminate:
                link.end(.gone)
                throw .gone
            default:
                let error: SessionError = .violation("unexpected message during COPY from stdin")
                link.end(error)
                throw error
            }
        }
    }
}
