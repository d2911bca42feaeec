package import Dataflow

// A *recorded* function calls something slow or unrepeatable, such as a web service, so Dataprism asks once for each
// list of arguments and stores the answer in a table. A view's row whose answer is missing fails with a special error,
// whose message contains the arguments, and so waits for the answer.
//
// This file has `Question`, the list of arguments, and reads one back from such a message. It also has small helpers
// for the code that asks: the batch size, whether a replay of the log finds all questions again, and SQL that names or
// counts a relation's waiting and failed rows.

/// The arguments of one call of a recorded function. Two questions are equal if their arguments are equal in SQL, even
/// if they are written differently, as 1.0 and 1.00 are.
package struct Question: Hashable, Sendable {
    package let arguments: [Datum]
    /// The hashes of the arguments, which are the same for all ways to write a value.
    private let key: [UInt64]
    /// The encoded arguments, one after the other. They tell questions apart whose hashes collide.
    private let bytes: [UInt8]

    package init(_ arguments: [Datum], of parameters: [ColumnSchema]) {
        self.arguments = arguments
        var hashes: [UInt64] = []
        var encoded: [UInt8] = []
        for (value, own) in zip(arguments, parameters) {
            let encoder = KeyEncoder(types: [own.type], equality: .sql)
            let keys: EncodedKeys = encoder.encode([.repeating(value, type: own.type, count: 1)], count: 1)
            hashes.append(keys.hash(at: 0))
            withExtendedLifetime(keys) {
                let length: Int = encoder.stride ?? keys.offsets[1]
                encoded.append(contentsOf: UnsafeBufferPointer<UInt8>(start: keys.bytes, count: length))
            }
        }
        key = hashes
        bytes = encoded
    }

    /// Maps the question to a number below `count`. The number is the same on all nodes.
    package func slot(among count: Int) -> Int { Int(key.reduce(0) { $0 &* 31 &+ $1 } % UInt64(count)) }

    package static func == (first: Question, second: Question) -> Bool { first.bytes == second.bytes }

    package func hash(into hasher: inout Hasher) { hasher.combine(key) }
}

extension RecordedFunction {
    /// The most arguments in one call.
    package var batch: Int { options["batch"].flatMap { Int($0) } ?? 1 }
}

extension Catalog {
    /// Whether a replay finds all arguments of a recorded function. It misses the rows of records that were deleted.
    package func replaysCalls(of function: Relation) -> Bool {
        nodes(upTo: Set(callers(of: function.id).compactMap(\.node))).allSatisfy { self[$0.owner]?.lostRows == nil }
    }
}

extension Relation {
    /// Returns the question in the error message of a row that waits for this function. nil if the row waits for
    /// another function.
    package func question(in message: String) -> Question? {
        let prefix: String = questionPrefix
        guard message.utf8.starts(with: prefix.utf8) else { return nil }
        do throws(RowError) {
            let list: String = String(decoding: message.utf8.dropFirst(prefix.utf8.count), as: UTF8.self)
            guard case .array(let texts, _, _) = try TextFormat.parse(list, as: .array(of: .text)),
                texts.count == parameters.count
            else { return nil }
            return Question(
                try zip(texts, columns).map { text, column throws(RowError) in
                    try TextFormat.parse(TextFormat.string(text), as: column.type)
                }, of: columns)
        } catch {
            return nil
        }
    }

    /// The SQL name under which the relation's dead letters, its refused or failed rows, can be queried.
    package var deadRows: String {
        "\(SQLText.typed(schemaName)).\(SQLText.identifier(localName + RelationID.deadSuffix))"
    }

    /// For an expectation, the query that counts its violations. A row for which its check has failed is not known to be good,
    /// so it counts too.
    package var countOfViolations: String {
        "SELECT (SELECT count(*) FROM \(SQLText.typed(self))) + (SELECT count(*) FROM \(deadRows))"
    }

    /// The name in SQL of its rows that wait for answers.
    package var waitingRows: String {
        "\(SQLText.identifier(schemaName)).\(SQLText.identifier(localName + ".waiting"))"
    }
}
