internal import Dataflow
internal import Session

/// A PostgreSQL client may fetch a result a few rows at a time, or read it slowly, so the server must remember how far
/// it has come. The extension below sends the rows, no faster than the client takes them.
///
/// The part of a statement's result that has not been sent to the client yet: its rows, and then its command tag.
final class Answer {
    let tag: String
    /// Whether the number of rows that were sent follows the tag.
    let showsCount: Bool
    let cursor: Cursor?
    /// How many more rows the answer takes from the cursor. A negative count moves backwards.
    var left: Int = .max
    /// Whether the answer ends once it has sent a row, instead of waiting for further changes of a subscription.
    var isFetch: Bool = false
    /// Whether a simple query sends its rows in the binary format.
    var isBinary: Bool = false

    init(_ tag: String, counting cursor: Cursor? = nil) {
        (self.tag, showsCount, self.cursor) = (tag, cursor != nil, cursor)
    }

    /// - Parameter rows: the rows to send instead of the result's own rows.
    init(to statement: String, _ result: StatementResult, sending rows: Rows? = nil) {
        cursor = (rows ?? result.rows).map { Cursor($0) }
        showsCount = if case .rows(_, of: .select) = result.effect { true } else { false }
        tag =
            switch result.effect {
            case .rows(_, let query): query.rawValue
            case .inserted(let count): "INSERT 0 \(count)"
            case .wrote(let name, let count): "\(name) \(count)"
            case .session(let name): name
            case .created, .dropped, .skipped: Self.name(of: statement)
            }
    }

    /// The verb of a statement and the kind of its object, such as `DROP MATERIALIZED VIEW`.
    private static func name(of statement: String) -> String {
        let words: [String] = statement.prefix(200).split { !$0.isLetter }.map { $0.uppercased() }
        guard let verb: String = words.first, ["CREATE", "DROP", "ALTER"].contains(verb) else {
            return words.first ?? ""
        }
        let adjectives: Set<String> = ["OR", "REPLACE", "UNIQUE", "TEMP", "TEMPORARY", "UNLOGGED", "RECURSIVE"]
        let object: ArraySlice<String> = words.dropFirst().drop(while: adjectives.contains)
        let isLong: Bool = object.first == "MATERIALIZED" || object.first == "IDENTITY"
        return ([verb] + object.prefix(isLong ? 2 : 1)).joined(separator: " ")
    }

    /// Returns the next rows, at most `limit`, or nil at the end of the answer.
    func next(_ limit: Int) async throws(SessionError) -> Cursor.Slice? {
        guard let cursor, left != 0 else { return nil }
        guard let slice: Cursor.Slice = left > 0 ? try await cursor.forward(min(left, limit)) : cursor.backward() else {
            left = 0
            return nil
        }
        left -= left.signum() * slice.rows.count
        return slice
    }
}

extension Conversation {
    /// Sends up to `limit` rows, and returns how many were sent and whether more may follow. If the client asks for all
    /// rows of an endless result, they are not sent here: the result becomes the ``subscription``.
    func send(
        _ answer: Answer, _ layout: RowLayout, _ formats: Formats, limit: Int
    ) async throws(SessionError) -> (count: Int, isSuspended: Bool) {
        guard let cursor: Cursor = answer.cursor, cursor.isEndless, limit == .max, !answer.isFetch else {
            return try await send(answer, limit: limit) { layout.append($0, &$1, formats, to: &$2) }
        }
        subscribe(cursor) { layout.append($0, &$1, formats, to: &$2) }
        return (0, false)
    }

    /// `write` appends rows until the output is full, and takes them from the range. A client that reads slowly holds
    /// up the query, so rows never pile up here.
    func send(
        _ answer: Answer, limit: Int, _ write: (Delta, inout Range<Int>, inout Output) -> Void
    ) async throws(SessionError) -> (count: Int, isSuspended: Bool) {
        let style: TextStyle = style
        // Without locks, a client that reads slowly blocks nobody. A subscription has no time limit.
        let isLimited: Bool = answer.cursor?.isEndless != true && session.assumeIsolated { $0.stallLimit != nil }
        let deadline: ContinuousClock.Instant? = isLimited ? statementEnd : nil
        var count: Int = 0
        while count < limit {
            if answer.cursor?.wouldWait == true {
                if count > 0, answer.isFetch || limit != .max { return (count, !answer.isFetch) }
                await link.drain()
            }
            guard var slice: Cursor.Slice = try await answer.next(limit - count) else { return (count, false) }
            let becomesStale: Bool? = answer.cursor?.takeStaleChange()
            if becomesStale == true { tellSubscriber(isStale: true) }
            count += slice.rows.count
            while !slice.rows.isEmpty {
                style.apply { write(slice.batch, &slice.rows, &link.out) }
                guard link.out.isFull else { continue }
                await link.drain(until: deadline)
                let isLate: Bool = deadline.map { .now >= $0 } ?? false
                guard Task.isCancelled || isLate else { continue }
                answer.cursor?.hasFailed = true
                throw isLate ? .late : .cancelledByUser
            }
            if becomesStale == false { tellSubscriber(isStale: false) }
        }
        return (count, true)
    }
}
