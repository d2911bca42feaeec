internal import Coordination
internal import Dataflow
internal import Log
internal import SQL

// Runs SET, RESET and SHOW for a session. As in PostgreSQL, settings follow transactions: a rollback undoes a SET, and
// SET LOCAL ends with its transaction.

/// The earlier values and the bookkeeping that a session needs to restore its settings, and to report their changes.
struct SettingsHistory {
    /// The settings that RESET goes back to.
    var initial: SessionSettings
    /// The settings that will hold after COMMIT, if SET LOCAL has changed something.
    var lasting: SessionSettings?
    /// The index, among the transaction's endings, of the newest callback that restores the settings.
    var ending: Int?
    /// The values that were last reported to the client, and whether a setting was changed since.
    var reported: [String: String] = [:]
    var isChanged: Bool = true
    /// Whether the open transaction has changed a setting that is not the application's own.
    var hasChangedBuiltIn: Bool = false
}

extension SQLSession {
    /// The most bytes of all values, and the most settings that are kept as text.
    private static let settingBytesMax: Int = 1 << 20
    private static let settingsMax: Int = 1000

    /// Applies the settings of the client's role, and then those that it sends when it connects. RESET goes back to
    /// them.
    package func start(with parameters: [(name: String, value: String)]) async throws(SessionError) {
        let rights: Rights? = try await backend.caller.rights()
        settings.begin(for: backend.caller.client, rights, backend.lastPolicy)
        for (name, value) in parameters { try set(name, to: value, isLocal: false) }
        history.initial = settings
    }

    /// The settings for ParameterStatus that have changed since the last call. At first, these are all of them.
    package func reportedSettings() -> [(name: String, value: String)] {
        guard history.isChanged else { return [] }
        history.isChanged = false
        return Setting.reported.compactMap { setting in
            let value: String = setting.text(settings)
            return history.reported.updateValue(value, forKey: setting.name) == value ? nil : (setting.name, value)
        }
    }

    /// The settings with the modes of the running transaction.
    var shownSettings: SessionSettings {
        var shown: SessionSettings = settings
        shown.runningModes = transaction?.modes
        return shown
    }

    /// Changes a setting. A `value` of nil restores the value from the session's start. With `isLocal`, the change
    /// lasts only until the transaction ends.
    func set(_ name: String, to value: String?, isLocal: Bool) throws(SessionError) {
        let text: String = value ?? history.initial.text(of: name) ?? ""
        var changed: SessionSettings = try settings.setting(name, to: text)
        if let modes: TransactionModes = changed.runningModes {
            if let transaction { try Self.set(modes, of: transaction) }
            return
        }
        if let role: String = changed.facts.role, role != settings.facts.role { try check(role: role) }
        let bytes: Int = changed.texts.reduce(0) { $0 + $1.key.utf8.count + $1.value.utf8.count }
        guard bytes <= Self.settingBytesMax, changed.texts.count <= Self.settingsMax else {
            throw SessionError(
                .statement, .programLimitExceeded,
                "the session's settings would be \(changed.texts.count), with \(bytes) bytes",
                hint: "DISCARD ALL removes them.")
        }
        guard !isLocal || transaction != nil else { return }
        willChangeSettings(isBuiltIn: Setting.named(name) != nil)
        swap(&settings, &changed)
        history.lasting = isLocal ? history.lasting ?? changed : try history.lasting?.setting(name, to: text)
    }

    private func check(role: String) throws(SessionError) {
        var client: Client = backend.caller.client
        client.session.role = role
        guard let policy: Policy = backend.runtime.lastPolicy, policy.access[role: role] != nil else {
            throw SessionError(.statement, .invalidParameterValue, "role \"\(role.prefix(200))\" does not exist")
        }
        guard policy.rights(ofClient: client, now: WallClock.microseconds) == nil else { return }
        throw SessionError(
            .statement, .insufficientPrivilege, "permission denied to set role \"\(role)\"",
            hint: "An administrator can GRANT it to you.")
    }

    func resetSettings() {
        willChangeSettings()
        restore(history.initial)
        history.lasting = nil
    }

    /// Call this before a setting changes. It arranges for the end of the transaction, or ROLLBACK TO, to restore the
    /// settings.
    func willChangeSettings(isBuiltIn: Bool = true) {
        history.isChanged = history.isChanged || isBuiltIn
        guard let transaction else { return }
        history.hasChangedBuiltIn = isBuiltIn || history.hasChangedBuiltIn && history.ending != nil
        if let place: Int = history.ending, place >= transaction.savepoints.last?.endingCount ?? 0 { return }
        let before: (SessionSettings, SessionSettings?, Int?) = (settings, history.lasting, history.ending)
        history.ending = transaction.endings.count
        transaction.endings.append { session, isCommitted in
            if let kept: SessionSettings = isCommitted ? session.history.lasting : before.0 { session.restore(kept) }
            (session.history.lasting, session.history.ending) = (isCommitted ? nil : before.1, before.2)
        }
    }

    private func restore(_ kept: SessionSettings) {
        var restored: SessionSettings = kept
        (restored.after, restored.deadline) = (settings.after, settings.deadline)
        settings = restored
        history.isChanged = history.isChanged || history.hasChangedBuiltIn
    }

    /// The answer to SHOW. nil if no setting has this name. A relation with the name comes first, except for the
    /// clients of PostgreSQL.
    func show(setting name: String) async -> StatementResult? {
        let shown: SessionSettings = shownSettings
        let (columns, rows): ([String], [[String]])
        if name == "all" {
            (columns, rows) = (
                ["name", "setting", "description"], Setting.all.map { [$0.name, $0.text(shown), $0.summary] }
            )
        } else {
            guard var value: String = shown.text(of: name) else { return nil }
            // Over HTTP, this setting is shown in milliseconds, as clients expect.
            if !beginsImplicitly, name == "statement_timeout", let count: Int64 = Setting.milliseconds(value), count > 0
            {
                value = "\(count)ms"
            }
            (columns, rows) = ([beginsImplicitly ? Setting.named(name)?.name ?? name : name.lowercased()], [[value]])
        }
        if !beginsImplicitly, await backend.catalog().0[named: name] != nil { return nil }
        return StatementResult(
            .rows(Rows(columns.map { ColumnSchema(name: $0, type: .text) }, rows.map { $0.map(Datum.text) }), of: .show)
        )
    }
}

extension SessionSettings {
    /// Returns the settings with this change. A name with a dot in it is the application's own, and takes any value.
    func setting(_ name: String, to text: String) throws(SessionError) -> SessionSettings {
        var changed: SessionSettings = self
        guard let setting: Setting = Setting.named(name) else {
            guard name.dropFirst().dropLast().contains(".") else {
                throw SessionError(
                    .statement, .undefinedObject, "unrecognized configuration parameter \"\(name.prefix(200))\"",
                    hint:
                        "SHOW ALL lists the parameters. The name of a custom parameter must contain a dot, as in app.tenant."
                )
            }
            // Policies that were written for PostgREST also trust the settings `request.jwt.claim.…`.
            let key: String = name.lowercased()
            guard !key.hasPrefix("request.jwt.") else {
                throw SessionError(
                    .statement, .cantChangeRuntimeParam, "parameter \"\(name.prefix(200))\" cannot be changed",
                    hint: "The node takes the claims from the token of the log-in. Use a setting such as app.tenant.")
            }
            changed.texts[key] = text
            changed.facts.settings[key] = text
            return changed
        }
        guard let change = setting.change else {
            throw SessionError(.statement, .cantChangeRuntimeParam, "parameter \"\(setting.name)\" cannot be changed")
        }
        guard change(&changed, text) else {
            throw SessionError(
                .statement, .invalidParameterValue,
                "invalid value for parameter \"\(setting.name)\": \"\(text.prefix(200))\"",
                hint: setting.choices.isEmpty
                    ? "\(setting.summary) The current value is \(setting.text(self))."
                    : "Available values: \(setting.choices.joined(separator: "; ")).")
        }
        return changed
    }
}
