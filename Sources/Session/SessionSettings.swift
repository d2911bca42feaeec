package import Coordination
package import Dataflow
package import Log
internal import SQL

/// The settings of one SQL session, which apply to its next statements: time limits, the search path, the time zone,
/// and which writes its queries must see. A client changes most of them with SET, for which ``Setting`` maps names to
/// these fields. Other code fills them in directly when it opens a session.
package struct SessionSettings: Sendable {
    /// Answers must include the log up to these offsets, besides what the session itself has written and seen.
    package var after = Frontier()
    /// The positions and tokens of the setting `wait_for`. nil if there are none.
    package var waitFor: AwaitedWrites?
    /// Whether each query first waits for all that the external systems of its sources have committed.
    package var waitsForSources: Bool = false
    /// How long a query waits for an epoch that contains the writes it must see.
    package var waitLimit = Duration.seconds(30)
    /// How long a statement may run.
    package var statementLimit = Duration.seconds(60)
    /// When all statements must end, whatever time each of them may take.
    package var deadline: ContinuousClock.Instant?
    /// How long a statement waits for its lock on a table, or ``noLimit``.
    package var lockLimit: Duration = SessionSettings.noLimit
    /// How long the client may be silent in a transaction, and outside of one, or ``noLimit``.
    package var idleInTransactionLimit: Duration = SessionSettings.noLimit
    package var idleLimit: Duration = SessionSettings.noLimit
    /// How long the client may be silent while another transaction waits for its lock of a table, or ``noLimit``.
    package var stalledClientLimit: Duration = .seconds(20)
    /// The earlier point at which queries read. nil for the newest epoch.
    package var asOf: AsOf?
    /// Whether PostgreSQL's port sends results in Arrow's format.
    package var sendsArrow: Bool = false
    /// The name that the client gives itself.
    package var applicationName = ""
    /// How values are read and printed.
    package var style: TextStyle = TextStyle.standard
    /// The schemas in which names are looked up, in order. `$user` stands for the user's name.
    package var searchPath: [String] = ["$user", "public"]
    /// Whether an amendment may rebuild views although they would lose results that came from deleted records.
    package var acceptsLoss: Bool = false
    /// The modes with which transactions begin.
    var transactionModes: TransactionModes = TransactionModes()
    /// The modes of the running transaction. Only ``SQLSession/shownSettings`` sets them.
    var runningModes: TransactionModes?
    /// The temporary relations that a statement saw, kept because COMMIT may bind the statement again.
    var temporary: TemporaryRelations?
    var user: String = "dataprism"
    var isSuperuser: Bool = true
    var facts = SessionFacts()
    /// The values that are kept as text, by the setting's name in lower case.
    var texts: [String: String] = [:]

    /// The duration that stands for a setting of 0, which means no limit.
    package static let noLimit: Duration = .seconds(100 * 365 * 86_400)
    package static let release: String = "0.7.0"

    package init() {}

    /// Whether `client_min_messages` lets notices through, and warnings.
    package var showsNotices: Bool { !["warning", "error"].contains(texts["client_min_messages"]) }
    package var showsWarnings: Bool { texts["client_min_messages"] != "error" }

    /// The schemas of the search path.
    var schemas: [String] { searchPath.map { $0 == "$user" ? user : $0 } }

    /// The catalog as the session's statements see it.
    func applied(to given: Catalog) -> Catalog {
        var catalog: Catalog = given
        catalog.searchPath = given.withTemporarySchema(schemas)
        catalog.emptiesNewTables = true
        catalog.readsPast = asOf != nil
        return catalog
    }

    /// The value as SHOW gives it. nil if there is no such setting.
    package func text(of name: String) -> String? {
        Setting.named(name)?.text(self) ?? texts[name.lowercased()] ?? facts.settings[name.lowercased()]
    }
}

extension TextStyle {
    /// The part of the style that can change a statement's meaning: the time zone and the order of day and month.
    var forPlans: TextStyle {
        zone == nil && !readsDayFirst ? .standard : TextStyle(zone: zone, readsDayFirst: readsDayFirst)
    }

    package func with(
        zone: TimeZone?? = nil, extraFloatDigits: Int? = nil, escapesBytes: Bool? = nil, hasISOIntervals: Bool? = nil,
        readsDayFirst: Bool? = nil
    ) -> TextStyle {
        let style: TextStyle = TextStyle(
            zone: zone ?? self.zone, extraFloatDigits: min(extraFloatDigits ?? self.extraFloatDigits, 1),
            escapesBytes: escapesBytes ?? self.escapesBytes, hasISOIntervals: hasISOIntervals ?? self.hasISOIntervals,
            readsDayFirst: readsDayFirst ?? self.readsDayFirst)
        return style == .standard ? .standard : style
    }
}

extension SessionSettings {
    /// Settings without time limits, for internal queries whose duration grows with the size of a table.
    package static var withoutTimeouts: SessionSettings {
        var settings: SessionSettings = SessionSettings()
        settings.statementLimit = noLimit
        return settings
    }
}
