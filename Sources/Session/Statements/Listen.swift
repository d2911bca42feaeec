internal import Coordination
internal import Dataflow
internal import SQL

/// The statement `LISTEN name`, with which a PostgreSQL client asks to be notified whenever a materialized view or a
/// table with a key has changed, so that the client need not poll.
///
/// The session subscribes to the relation's changes. For each update it sends a notification without the rows, whose
/// payload is the update's token (its position in the stream of changes). This file also ends such subscriptions for
/// `UNLISTEN`. A rollback undoes both statements.
struct Listen: CustomStatement {
    static let form: String = "LISTEN name"

    private let name: NameSyntax

    init(_ parser: inout StatementParser) throws(Failure) { name = try parser.name() }

    func bind(_ binder: StatementBinder) throws(Failure) -> BoundStatement {
        let view: Relation = try binder.relation(name, "materialized view or table with a key") {
            $0.hasShards && !$0.isTemporary
        }
        var action: Action = Action(
            name: "LISTEN", needs: [.readSome(view.id, column: nil)], isReadOnly: true,
            body: { _ in StatementResult(.session("LISTEN")) })
        action.onSession = { (session) async throws(SessionError) in try await session.listen(to: view, as: name.text) }
        return .action(action)
    }
}

/// The subscription behind one `LISTEN`. It ends when the last reference to this object is released.
final class Listening: Sendable {
    fileprivate static let countMax: Int = 100

    private let task: Task<Void, Never>

    fileprivate init(_ subscription: Subscription, _ channel: String, _ connection: OpenSession) {
        task = Task {
            do throws(SessionError) {
                while true {
                    let update: LiveUpdate = try await subscription.next().update
                    if !update.changes.isEmpty {
                        connection.ask(.notification(channel: channel, payload: update.token))
                    }
                }
            } catch {
                guard !Task.isCancelled else { return }
                connection.ask(.notice("LISTEN \(channel) has ended: \(error.message)"))
                connection.ask(.notification(channel: channel, payload: ""))
            }
        }
    }

    deinit { task.cancel() }
}

extension SQLSession {
    fileprivate func listen(to view: Relation, as channel: String) async throws(SessionError) {
        guard let connection else {
            throw SessionError(
                .statement, .featureNotSupported, "LISTEN is not supported here",
                hint: "It needs PostgreSQL's protocol. Over HTTP, subscribe to the view.")
        }
        guard channels[channel] != nil || channels.count < Listening.countMax else {
            throw SessionError(
                .statement, .programLimitExceeded, "the session listens to \(Listening.countMax) views already",
                hint: "UNLISTEN some.")
        }
        var request = LiveRequest(.relation(view, rows: nil), settingsForSubscription)
        request.start = .nothing
        let subscription = try await Subscription(request, for: backend.caller.client, backend.sessions)
        if channels.updateValue(Listening(subscription, channel, connection), forKey: channel) == nil {
            transaction?.endings.append { session, isCommitted in if !isCommitted { session.channels[channel] = nil } }
        }
    }

    /// Stops listening to a channel, or to all channels if `channel` is nil.
    func unlisten(_ channel: String?) {
        let ended: [String: Listening] = channels.filter { channel == nil || $0.key == channel }
        for name in ended.keys { channels[name] = nil }
        transaction?.endings.append { session, isCommitted in if !isCommitted { session.channels.merge(ended) { $1 } } }
    }
}
