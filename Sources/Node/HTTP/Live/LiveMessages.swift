internal import Commands
internal import Dataflow
internal import Log
internal import NIOCore
internal import Session

// Applications subscribe to queries over the WebSocket at `/live`, and then get each change of the results. This file
// has the JSON messages of that protocol: it parses the client's commands, and encodes the node's errors and batches of
// changed rows.

/// A message that a client sends to `/live`. docs/live-protocol.md describes them all.
enum LiveCommand {
    enum Query {
        case named(String)
        case sql(String)
    }

    struct Subscribe {
        let id: Int
        let query: Query
        let arguments: ClientJSON?
        /// The token to resume after.
        let after: String?
        let waitFor: String?
    }

    /// The token is nil if the node asks for no log-in.
    case logIn(token: String?)
    case subscribe(Subscribe)
    case unsubscribe(id: Int)
    /// Without a position, the wait covers everything that the sources' databases have committed.
    case wait(id: Int, position: String?)

    private static let fields: [String: Set<String>] = [
        "login": ["token"], "subscribe": ["id", "name", "sql", "arguments", "after", "wait_for"],
        "unsubscribe": ["id"], "wait": ["id", "wait_for"],
    ]

    /// Parses a message. No error quotes a value, because the value may be a token.
    init(_ bytes: [UInt8]) throws(Failure) {
        func refusal(_ message: String) -> Failure { Failure(.badRequest("message"), message) }
        guard var members: [String: ClientJSON] = try ClientJSON(bytes, of: "the message").members,
            let type: String = members.removeValue(forKey: "type")?.string, let known: Set<String> = Self.fields[type]
        else { throw refusal("a message must be an object whose type is login, subscribe, unsubscribe or wait") }
        members = members.filter { $0.value.kind != .null }
        if let other: String = members.keys.filter({ !known.contains($0) }).min() {
            throw refusal(
                "\(type) has no field \"\(other.prefix(20))\"; it has \(known.sorted().joined(separator: ", "))")
        }
        func text(_ name: String) throws(Failure) -> String? {
            guard let value: ClientJSON = members[name] else { return nil }
            guard let text: String = value.string else { throw refusal("the \(name) of \(type) must be a string") }
            return text
        }
        guard type != "login" else {
            self = .logIn(token: try text("token"))
            return
        }
        guard let id: Int = members["id"].flatMap({ Int($0.text) }), id >= 0 else {
            throw refusal("\(type) needs an id, which is a whole number from 0")
        }
        switch type {
        case "unsubscribe": self = .unsubscribe(id: id)
        case "wait": self = .wait(id: id, position: try text("wait_for"))
        default:
            let queries: [Query] = [try text("name").map(Query.named), try text("sql").map(Query.sql)].compactMap { $0 }
            guard queries.count == 1 else { throw refusal("subscribe needs either a name or sql") }
            self = .subscribe(
                Subscribe(
                    id: id, query: queries[0], arguments: members["arguments"], after: try text("after"),
                    waitFor: try text("wait_for")))
        }
    }
}

extension Failure {
    /// The message that ends the subscription or the wait with this id. Without an id, it ends the connection.
    func message(about id: Int?) -> ByteBuffer {
        let head: JSON = id.map { ["type": "error", "id": JSON($0)] } ?? ["type": "error"]
        return ByteBuffer(string: (head + fields).text)
    }

    /// The failure's fields, with the status that it would have over HTTP. The status tells a client whether to try
    /// again.
    fileprivate var fields: JSON { ["status": JSON(status)] + json }
}

extension LiveBatch {
    /// The parts of the batch's message. All subscribers of a query share the part with that query's rows.
    var message: [ByteBuffer] {
        var text: String = "{\"type\":\"changes\",\"epoch\":\(epoch)"
        if let position { text += ",\"position\":" + JSON(position).text }
        if !failures.isEmpty {
            let errors: [JSON] = failures.map { ["id": JSON($0.id)] + Failure($0.error).fields }
            text += ",\"errors\":" + JSON.array(errors).text
        }
        text += ",\"updates\":["
        var parts: [ByteBuffer] = []
        for (index, update) in updates.enumerated() {
            text += (index == 0 ? "" : ",") + "{\"id\":\(update.id),\"token\":\(JSON(update.token).text)"
            if update.isReset { text += ",\"reset\":true" }
            if update.isStale { text += ",\"stale\":true" }
            if !update.changes.isEmpty {
                parts += [ByteBuffer(string: text), update.changes.shared { RowFields($0) }.bytes]
                text = ""
            }
            text += "}"
        }
        return parts + [ByteBuffer(string: text + "]}")]
    }
}

/// The JSON fields that hold an update's rows. The text begins with a comma.
private struct RowFields: Sendable {
    let bytes: ByteBuffer

    init(_ changes: LiveChanges) {
        func list(_ numbers: [Int]) -> String { "[" + numbers.map(String.init).joined(separator: ",") + "]" }
        let names: [String] = changes.columns.map(\.name)
        var text = [UInt8](",\"rows\":[".utf8)
        var diffs: [Int] = []
        for batch in changes.rows {
            for row in 0..<batch.count {
                if !diffs.isEmpty { text.append(UInt8(ascii: ",")) }
                JSONFormat.appendRow(names, batch.columns, row: row, to: &text)
                diffs.append(Int(batch.weight(at: row)))
            }
        }
        if let order: LiveChanges.Order = changes.order {
            text += "],\"removed\":\(list(order.removed)),\"inserted\":\(list(order.inserted))".utf8
        } else {
            text += "],\"diffs\":\(list(diffs))".utf8
        }
        bytes = ByteBuffer(bytes: text)
    }
}
