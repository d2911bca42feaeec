internal import Coordination
internal import Dataflow
internal import SQL
internal import Session

// The statements that manage the log's topics: `DROP TOPIC`, `DROP UNREAD TOPICS` and `ADOPT TOPIC`. A topic holds a
// table's records and can outlive the table, so it needs statements of its own.

/// Deletes topics that no table reads.
struct DropTopic: CustomStatement {
    static let form: String = "DROP TOPIC [IF EXISTS] name [, ...]"
    private let ifExists: Bool
    private var names: [String] = []

    init(_ parser: inout StatementParser) throws(Failure) {
        ifExists = parser.take("IF EXISTS")
        repeat {
            var parts: [String] = [try parser.identifier()]
            while parser.take(".") { parts.append(try parser.identifier(allowsKeywords: true)) }
            names.append(parts.joined(separator: "."))
        } while parser.take(",")
    }

    func bind(_ binder: StatementBinder) -> BoundStatement {
        .action("DROP TOPIC " + names.joined(separator: ", ")) { [names, ifExists] context in
            try await context.drop(topics: names, ifExists: ifExists)
        }
    }
}

/// The statement `ADOPT TOPIC`, which lets Dataprism trim and delete a topic in Kafka that Dataprism has not created.
struct AdoptTopic: CustomStatement {
    static let form: String = "ADOPT TOPIC name"

    private let name: String

    init(_ parser: inout StatementParser) throws(Failure) { name = try parser.identifier() }

    func bind(_ binder: StatementBinder) -> BoundStatement {
        .action("ADOPT TOPIC \(name)") { context in
            try await context.services.adopt(topic: name)
            return StatementResult(.session("ADOPT TOPIC"))
        }
    }
}

/// The statement `DROP UNREAD TOPICS`, which deletes the topics that no table reads, without naming them.
struct DropUnreadTopics: CustomStatement {
    static let form: String = "DROP UNREAD TOPICS"

    init(_ parser: inout StatementParser) {}

    func bind(_ binder: StatementBinder) -> BoundStatement {
        .action(Self.form) { context in try await context.drop(topics: nil, ifExists: true) }
    }
}

extension Action.Context {
    fileprivate func drop(topics: [String]?, ifExists: Bool) async throws(SessionError) -> StatementResult {
        do throws(CoordinationError) {
            let notices: [String] = try await services.dropTopics(topics, ifExists: ifExists)
            return StatementResult(
                .session("DROP TOPIC"), notice: notices.isEmpty ? nil : notices.joined(separator: " "))
        } catch {
            guard error.code == .topicUnknown else { throw SessionError(error) }
            throw SessionError(
                .statement, .undefinedObject, error.message, hint: "SELECT * FROM dataprism.unread_topics lists them.")
        }
    }
}
