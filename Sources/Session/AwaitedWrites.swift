internal import Actors
internal import Coordination
package import Dataflow
package import Log
internal import SQL
internal import Synchronization

// Lets a client read its own writes. Views are updated asynchronously, so a client that has just sent records over
// HTTP, or has committed in a database that a source copies, might not see the effect in its next query.
//
// With the setting `wait_for`, the client names the writes, by the token that the HTTP push has returned or by a
// position such as a PostgreSQL LSN. With `wait_for_sources`, it asks for everything that the sources' systems have at
// that moment. This file defines these settings, makes a query wait for an epoch (one numbered step of the pipeline)
// that contains the writes, and explains why a wait has failed.

/// The value of the setting `wait_for`: the writes that a session's queries must see.
package final class AwaitedWrites: Sendable {
    /// The setting's value as the client has written it.
    package let text: String
    fileprivate let writes: WantedWrites
    /// The epochs that are known to have the writes, by the relations that were read. Later queries need not ask again.
    fileprivate let epochs = Mutex<[[RelationID]: Epoch]>([:])
    /// The first epoch that is known to have the writes in all relations.
    fileprivate let wholeEpoch = Mutex<Epoch?>(nil)

    static let forms: String =
        "Give the token of a push, an LSN such as 0/16B3748, a set of GTIDs, or a record of Kafka such as orders-2@1041. "
        + "Put semicolons between several."
    private static let textBytesMax: Int = 64 << 10
    fileprivate static let epochsMax: Int = 100

    /// Fails if the text is not a list of tokens and positions.
    init?(_ text: String) {
        guard text.utf8.count <= Self.textBytesMax else { return nil }
        var writes = WantedWrites()
        for item in text.split(separator: ";") where !item.allSatisfy(\.isWhitespace) {
            guard writes.add(item) else { return nil }
        }
        self.text = text
        self.writes = writes
    }
}

extension SessionSettings {
    /// Whether a read must call ``SessionBackend/awaitWrites(under:_:before:)`` first.
    package var awaitsWrites: Bool { waitsForSources || waitFor != nil }

    /// Adds positions or tokens to those of `wait_for`, for protocols that have no `SET`.
    package mutating func wait(for text: String) throws(SessionError) {
        guard !text.isEmpty else { return }
        guard let all = AwaitedWrites(waitFor.map { "\($0.text); \(text)" } ?? text) else {
            throw SessionError(
                .statement, .invalidParameterValue, "\"\(text.prefix(200))\" is neither a token nor a position",
                hint: AwaitedWrites.forms)
        }
        waitFor = all
    }
}

extension Setting {
    static let waits: [Setting] = [
        Setting(name: "wait_for", summary: "The writes that queries must see. " + AwaitedWrites.forms) {
            $0.waitFor?.text ?? ""
        } change: { settings, text in
            settings.waitFor = text.isEmpty ? nil : AwaitedWrites(text)
            return text.isEmpty || settings.waitFor != nil
        },
        flag(
            "wait_for_sources", "Whether each query waits for all that its sources' databases and topics have by then."
        ) {
            $0.waitsForSources
        } set: {
            $0.waitsForSources = $1
        },
        limit("wait_timeout", \.waitLimit, "How long a query waits for the writes that it must see."),
    ]
}

extension SessionBackend {
    /// Waits until this node's newest epoch has the writes that `settings` ask for, as far as they concern `relations`.
    /// It takes at most ``SessionSettings/waitLimit``.
    ///
    /// - Parameter relations: all that the statement reads, including the relations of its policies.
    /// - Returns: the frontier that the read must cover. It includes ``SessionSettings/after``.
    package func awaitWrites(
        under relations: [RelationID], _ settings: SessionSettings, before deadline: ContinuousClock.Instant? = nil
    ) async throws(SessionError) -> Frontier {
        let epoch = try await epoch(withWritesTo: relations, settings, before: deadline)
        return epoch.map { settings.after.merging(Frontier(epoch: $0)) } ?? settings.after
    }

    /// Waits for an epoch that has the awaited writes, and returns it. Returns nil if there is nothing to wait for.
    fileprivate func epoch(
        withWritesTo relations: [RelationID], _ settings: SessionSettings, before deadline: ContinuousClock.Instant?
    ) async throws(SessionError) -> Epoch? {
        guard settings.awaitsWrites, settings.asOf == nil else { return nil }
        let known = settings.waitFor?.epochs.withLock { $0[relations] }
        if let known, !settings.waitsForSources { return known }
        var wanted = (known == nil ? settings.waitFor?.writes : nil) ?? WantedWrites()
        wanted.includesEnds = settings.waitsForSources
        wanted.frontier = wanted.frontier.merging(settings.after)
        let limit = min(settings.waitLimit, settings.statementLimit, deadline.map { $0 - .now } ?? settings.waitLimit)
        do throws(WaitFailure) {
            let epoch = try await runtime.epoch(covering: wanted, under: relations, until: .now + limit)
            settings.waitFor?.epochs.withLock { if $0.count < AwaitedWrites.epochsMax { $0[relations] = epoch } }
            return epoch
        } catch {
            throw Task.isCancelled ? .cancelled : try await explain(error, after: limit)
        }
    }

    private func explain(_ failure: WaitFailure, after limit: Duration) async throws(SessionError) -> SessionError {
        let rights = try await caller.rights()
        let catalog = await catalog().0
        // Only a client that may read all rows of a source learns its name, or its errors, which may quote rows.
        func mayKnow(_ table: RelationID) -> Bool { rights?.allows(.read(table)) != false }
        let time = "\(Int64((limit / .milliseconds(1)).rounded(.up))) ms"
        switch failure {
        case .noSource(let form, let name):
            let system =
                switch form {
                case .lsn: "PostgreSQL"
                case .gtids: "MySQL or MariaDB"
                case .records(let topic): "the topic \"\(topic.prefix(200))\" of Kafka"
                }
            let subject = name.map { "no connection or source with the name \"\($0.prefix(200))\"" } ?? "no source"
            return SessionError(
                .statement, .invalidParameterValue, "cannot wait for the position: \(subject) reads \(system)",
                hint: "Give a position of a server that a source reads, or use wait_for_sources.")
        case .ambiguous(let sources):
            let names = sources.allSatisfy { mayKnow($0.table) } ? sources.map(\.name) : []
            return SessionError(
                .statement, .invalidParameterValue,
                "cannot wait for the position: the query reads from several servers that it could belong to"
                    + (names.isEmpty ? "" : " (\(names.joined(separator: ", ")))"),
                hint: "Put the name of its connection before it, as in \(names.first ?? "shop")=POSITION.")
        case .noEpoch:
            return SessionError(
                .node(.timeout), .queryCanceled, "the views have not caught up with the awaited writes within \(time)",
                hint: "The views are behind, or a token comes from another cluster. Try again, or raise wait_timeout.")
        case .source(let table, let obstacle):
            let source = mayKnow(table) ? "the source \"\(catalog.name(of: table))\"" : "a source of the query"
            let (state, hint) = Self.words(for: obstacle.kind)
            let reason = "\(source) \(state)" + (obstacle.detail.flatMap { mayKnow(table) ? ": \($0)" : nil } ?? "")
            guard obstacle.isFinal else {
                return SessionError(
                    .node(.timeout), .queryCanceled, "the awaited writes have not arrived within \(time): \(reason)",
                    hint: hint)
            }
            let isClientsFault = obstacle.kind == .unknownPosition
            return SessionError(
                isClientsFault ? .statement : .execution,
                isClientsFault ? .invalidParameterValue : .objectNotInPrerequisiteState,
                "cannot wait for the writes: \(reason)", hint: hint)
        }
    }

    /// Returns the words of an error about a source that holds up a wait: the source's state, and what the user can do.
    private static func words(for kind: SourceObstacle.Kind) -> (state: String, hint: String) {
        let status = "dataprism status says more."
        return switch kind {
        case .starting: ("has not begun to read", "Try again soon. " + status)
        case .copying: ("is still copying its table", "Try again when the copy has ended. " + status)
        case .failing: ("does not get its changes", status)
        case .stopped: ("has stopped", status)
        case .paused: ("is paused", "Resume all sources of its connection, or read without waiting.")
        case .behind: ("has not read that far", "Try again, or raise wait_timeout. " + status)
        case .unanswered: ("gets no answer", "Check its server and its node. " + status)
        case .unknownPosition:
            (
                "reads from a server that does not have this position",
                "Take the position from the server that the source reads, after the commit. Or use wait_for_sources."
            )
        case .replicaBehind:
            (
                "reads from a replica that does not have this position",
                "Check that the position is of the replica's primary, and that the replica keeps up."
            )
        }
    }
}

extension SQLSession {
    /// Waits for the writes that the settings ask for. Later reads of the session then cover them.
    package func awaitWrites(under relations: [RelationID]) async throws(SessionError) {
        guard settings.awaitsWrites, settings.asOf == nil else { return }
        let awaited = settings.waitFor
        if let pin = transaction?.pin {
            let lacksSources: Bool = settings.waitsForSources && transaction?.hasAwaitedSources != true
            guard lacksSources || awaited.map({ $0.wholeEpoch.withLock { $0 } ?? .max > pin.logPosition.epoch }) == true
            else { return }
            let name: String = lacksSources ? "wait_for_sources" : "wait_for"
            throw SessionError(
                .statement, .activeSQLTransaction, "\(name) was set after the transaction's first query",
                hint: "All queries of this transaction read one epoch. Set \(name) before the first of them.")
        }
        // The first query fixes the epoch for all later ones, which may read any relation.
        let pinsEpoch = !readsNewest
        let read = pinsEpoch ? await backend.catalog().0.limited(to: rights).shown.map(\.id) : relations
        let found: Epoch? = try await backend.epoch(withWritesTo: read, settings, before: deadline)
        transaction?.hasAwaitedSources = pinsEpoch && settings.waitsForSources
        guard let epoch: Epoch = found else { return }
        if pinsEpoch { awaited?.wholeEpoch.withLock { $0 = $0 ?? epoch } }
        seen = seen.merging(Frontier(epoch: epoch))
    }
}
