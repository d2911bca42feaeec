internal import Dataflow
internal import NIOCore
internal import SQL
internal import Session

/// Applications often run a small prepared query, such as a look-up by key, thousands of times a second over
/// PostgreSQL's protocol. The normal path starts a task and creates a portal and a cursor, which costs more than
/// finding the rows.
///
/// So ``Connection`` first tries this fast path, which answers such a query on the event loop as soon as its bytes are
/// read. It also answers the BEGIN and COMMIT that connection pools send around the query.
extension Conversation {
    private static let lookUpBytesMax: Int = 8 << 10

    /// Answers at once if the received bytes are exactly one such statement, and the answer needs no waiting. Otherwise
    /// takes no message and returns false. Call this only while no message is being handled.
    func lookUpAtOnce() -> Bool {
        guard !isSkipping, subscription == nil, pipeline == nil, link.decoder.heldBytes <= Self.lookUpBytesMax,
            link.channel.isWritable,
            link.decoder.nextType == UInt8(ascii: "B")
                || link.decoder.nextType == UInt8(ascii: "Q") && link.decoder.heldBytes <= 64
        else { return false }
        var ahead: MessageDecoder = link.decoder
        do throws(SessionError) {
            switch try ahead.next() {
            case .bind(let bind)?: guard try executeAtOnce(bind, &ahead) else { return false }
            case .query(let text)?: guard ahead.heldBytes == 0, try queryAtOnce(text) else { return false }
            default: return false
            }
        } catch {
            // The normal path, `serve()`, meets the same error and reports it.
            return false
        }
        link.decoder = ahead
        unnamedPortal = nil
        ready()
        sendNotifications()
        link.rest()
        return true
    }

    private func queryAtOnce(_ text: String) throws(SessionError) -> Bool {
        try checkLogIn()
        guard portals.isEmpty, let tag: String = session.assumeIsolated({ $0.controlAtOnce(text: text) }) else {
            return false
        }
        unnamedStatement = nil
        open.begin(text)
        link.out.complete(tag)
        return true
    }

    /// The Bind must be followed by perhaps Describe, then Execute and Sync, and nothing else.
    private func executeAtOnce(_ bind: FrontendMessage.Bind, _ ahead: inout MessageDecoder) throws(SessionError) -> Bool
    {
        guard bind.portal.isEmpty, let known: Described = lookUp(named: bind.statement),
            bind.values.count == known.parameters.count, bind.formats.count ?? bind.values.count == bind.values.count
        else { return false }
        var (next, describes): (FrontendMessage?, Bool) = (try ahead.next(), false)
        if case .describe("", isPortal: true)? = next { (next, describes) = (try ahead.next(), true) }
        guard case .execute("", let limit)? = next, case .sync? = try ahead.next(), ahead.heldBytes == 0 else {
            return false
        }
        try checkLogIn()
        let statement: PreparedStatement = known.statement
        let values: [Datum] = try arguments(bind, known.parameters)
        guard let layout: RowLayout = known.layout else {
            guard portals.isEmpty, let tag: String = session.assumeIsolated({ $0.controlAtOnce(statement.command) })
            else { return false }
            open.begin(statement.text)
            link.out.signal(.bindComplete)
            if describes { link.out.signal(.noData) }
            link.out.complete(tag)
            return true
        }
        guard !sendsArrow, bind.resultFormats.count ?? layout.fields.count == layout.fields.count,
            let found: [Delta] = session.assumeIsolated({ $0.rowsAtOnce(statement, values, below: limit) })
        else { return false }
        open.begin(statement.text)
        link.out.signal(.bindComplete)
        if describes { link.out.rowDescription(layout, bind.resultFormats) }
        for rows in found {
            var rest: Range<Int> = 0..<rows.count
            while !rest.isEmpty {
                if link.out.isFull { link.flush() }
                style.apply { layout.append(rows, &rest, bind.resultFormats, to: &link.out) }
            }
        }
        link.out.complete("SELECT", rows: found.reduce(0) { $0 + $1.count })
        return true
    }

    private func lookUp(named name: String) -> Described? {
        guard !name.isEmpty else { return unnamedStatement }
        return session.assumeIsolated { $0.quickStatement(named: name) }.map(description(of:))
    }
}
