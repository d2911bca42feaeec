package import Coordination
package import Dataflow
internal import Log
internal import SQL

// Applies the settings that `ALTER ROLE … SET` has stored for a user, when a session begins or a request needs them. It
// also decides which settings can be stored in this way.

extension SessionSettings {
    /// The settings that no role can store, each with what to do instead.
    private static let onlyForSessions: [String: String] = [
        "accept": "Consent holds for one change. SET it in the session that makes the change.",
        "accept_loss": "Consent holds for one change. SET it in the session that makes the change.",
        "as_of": "SET it in the session that reads the past.",
        "session_authorization": "Set the parameter role instead.",
        "transaction_isolation": "Set default_transaction_isolation instead.",
        "transaction_read_only": "Set default_transaction_read_only instead.",
        "wait_for": "A position stands for one write. Set wait_for_sources instead.",
    ]

    /// The name under which a role stores a setting.
    ///
    /// - Parameter value: nil if only the name must be valid.
    /// - Throws: if no role can store this.
    package static func storedName(of name: String, for value: String?) throws(SessionError) -> String {
        if let hint: String = onlyForSessions[name.lowercased()] {
            throw SessionError(
                .statement, .cantChangeRuntimeParam, "parameter \"\(name.lowercased())\" cannot be set for a role",
                hint: hint)
        }
        let standard = SessionSettings()
        _ = try standard.setting(name, to: value ?? standard.text(of: name) ?? "")
        return Setting.named(name)?.name ?? name.lowercased()
    }

    /// Applies stored values. As in PostgreSQL, a value that is no longer valid, such as an unknown zone, is left out.
    package mutating func take(_ stored: [StoredSetting]) {
        for own in stored {
            do throws(SessionError) { self = try setting(own.name, to: own.value) } catch { continue }
        }
    }

    /// Whether names mean the same and values print the same as without any setting. Only then can a query be answered
    /// without a session.
    package func readsAsStandard(_ catalog: CatalogState?) -> Bool {
        style == .standard && texts["search_path"] == nil && catalog?.namespaces[user] == nil
    }

    /// Makes these the settings of a client's new session, by setting the user and applying that user's stored
    /// settings.
    ///
    /// - Parameter rights: nil if no rule holds for the client.
    package mutating func begin(for client: Client, _ rights: Rights?, _ policy: Policy?) {
        if let rights {
            user = rights.login.user
            isSuperuser = rights.mayDoAll
        }
        take(policy?.storedSettings(for: client, now: WallClock.microseconds) ?? [])
    }
}

extension Client {
    /// Returns the client with the `role` and the application's settings that are stored for it, or nil if neither is
    /// stored. These decide which rights and rows a client has, so they also apply to requests that open no session.
    package func withStoredFacts(_ rights: Rights?, _ policy: Policy) -> Client? {
        guard policy.access.defaults?.settings.isEmpty == false else { return nil }
        var settings = SessionSettings()
        settings.facts = session
        settings.begin(for: self, rights, policy)
        guard settings.facts != session else { return nil }
        var client: Client = self
        client.session = settings.facts
        return client
    }
}

extension Action.Context {
    /// The context of the user itself, if the session has its role only because that is stored for the user. Otherwise
    /// such a user could not get the token with which `dataprism login` and the console log in.
    package var withoutStoredRole: Action.Context {
        var client: Client = caller.client
        let now: Int64 = WallClock.microseconds
        guard let role: String = client.session.role.take(), let policy: Policy = rights?.policy,
            policy.storedSettings(for: client, now: now).last(where: { $0.name == "role" })?.value == role,
            let own: Rights = policy.rights(ofClient: client, now: now)
        else { return self }
        return Action.Context(
            sessions: sessions, caller: Caller(client, runtime), rights: own, version: version,
            connection: connection)
    }
}

extension SessionBackend {
    /// How the client's role reads names and times. nil if no setting is stored for it.
    package func readingOfRole() async throws(SessionError) -> (schemas: [String], style: TextStyle)? {
        guard lastPolicy?.storedSettings(for: caller.client, now: WallClock.microseconds).isEmpty == false else {
            return nil
        }
        var settings = SessionSettings()
        settings.begin(for: caller.client, try await caller.rights(), lastPolicy)
        return (settings.texts["search_path"] == nil ? [] : settings.schemas, settings.style.forPlans)
    }
}
