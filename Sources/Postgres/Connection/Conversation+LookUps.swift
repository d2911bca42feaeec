internal import Dataflow
internal import NIOCore
internal import SQL
internal import Session

/// A small prepared query is answered while its bytes are read. A task, a portal and a cursor would cost more than its rows.
extension Conversation {
    private static let lookUpBytesMax: Int = 8 << 10

    /// Answers if all that has come is Bind, perhaps Describe, Execute and Sync of a query whose rows are at hand.
    /// Otherwise it takes no message and returns false. Call it only while no message is being handled.
    func lookUpAtOnce() -> Bool {
        guard !isSkipping, link.decoder.heldBytes <= Self.lookUpBytesMax, link.decoder.nextType == UInt8(ascii: "B"),
            link.channel.isWritable
        else { return false }
        var ahead: MessageDecoder = link.decoder
        do throws(SessionError) {
            guard case .bind(let bind)? = try ahead.next(), bind.portal.isEmpty,
                let known: Described = lookUp(named: bind.statement),
                let layout: RowLayout = known.layout, bind.values.count == known.parameters.count,
                bind.formats.count ?? bind.values.count == bind.values.count,
                bind.resultFormats.count ?? layout.fields.count == layout.fields.count
            else { return false }
            var (next, describes): (FrontendMessage?, Bool) = (try ahead.next(), false)
            if case .describe("", isPortal: true)? = next { (next, describes) = (try ahead.next(), true) }
            guard case .execute("", let limit)? = next, case .sync? = try ahead.next(), ahead.heldBytes == 0
            else { return false }
            try checkLogIn()
            let (statement, values): (PreparedStatement, [Datum]) = (
                known.statement, try arguments(bind, known.parameters)
            )
            guard let found: [Delta] = session.assumeIsolated({ $0.rowsAtOnce(statement, values, below: limit) }) else {
                return false
            }
            (link.decoder, unnamedPortal) = (ahead, nil)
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
        } catch {
            // The usual way meets the same error, and reports it.
            return false
        }
        ready()
        link.rest()
        return true
    }

    private func lookUp(named name: String) -> Described? {
        guard !name.isEmpty else { return unnamedStatement }
        return session.assumeIsolated { $0.program(named: name) }.map(description(of:))
    }
}
