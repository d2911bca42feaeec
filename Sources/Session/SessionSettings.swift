package import Log
internal import SQL

/// Settings that apply to the session's next statements.
package struct SessionSettings: Sendable {
    /// Answers must cover this frontier, besides what the session itself has written and seen.
    package var after = Frontier()
    /// How long a query waits for an epoch that covers it.
    package var waitLimit = Duration.seconds(30)
    /// How long a statement may run.
    package var statementLimit = Duration.seconds(60)
    /// When all statements must end, whatever time each of them may take.
    package var deadline: ContinuousClock.Instant?
    /// The name that the client gives itself.
    package var applicationName = ""
    /// The modes with which transactions begin.
    var transactionModes: TransactionModes = TransactionModes()

    package init() {}
}

/// The settings that SET, RESET and SHOW know. Each is a line of ``all``.
struct Setting: Sendable {
    let name: String
    let text: @Sendable (SessionSettings) -> String
    /// Sets the value. nil stands for the default. Returns false if the value is invalid.
    let change: @Sendable (inout SessionSettings, String?) -> Bool

    static let all = [
        Setting(name: "statement_timeout") {
            milliseconds($0.statementLimit)
        } change: { settings, text in
            guard let text else {
                settings.statementLimit = SessionSettings().statementLimit
                return true
            }
            guard let limit = duration(text), limit > .zero else { return false }
            settings.statementLimit = limit
            return true
        },
        Setting(name: "application_name") {
            $0.applicationName
        } change: { settings, text in
            settings.applicationName = text ?? ""
            return true
        },
        fixed("client_encoding", "UTF8", also: ["utf-8", "unicode"]),
        fixed("timezone", "UTC", also: ["gmt", "etc/utc"]),
        fixed("datestyle", "ISO, MDY", also: ["iso", "iso, mdy"]),
        fixed("intervalstyle", "postgres"),
        fixed("standard_conforming_strings", "on", also: ["true", "1"]),
        fixed("transaction_isolation", "read committed"),
    ]

    static func named(_ name: String) -> Setting? { all.first { $0.name == name.lowercased() } }

    /// A setting that clients like to set, although it has only one possible value.
    private static func fixed(_ name: String, _ value: String, also others: [String] = []) -> Setting {
        Setting(name: name) { _ in
            value
        } change: { _, text in
            text.map { $0.lowercased() == value.lowercased() || others.contains($0.lowercased()) } ?? true
        }
    }

    private static func milliseconds(_ duration: Duration) -> String { "\(Int64(duration / .milliseconds(1)))ms" }

    /// `5000` (milliseconds), `5s`, `2min`, as PostgreSQL reads them.
    private static func duration(_ text: String) -> Duration? {
        let digits = text.prefix { $0.isNumber }
        guard let number = Int64(digits), number <= 86_400_000 else { return nil }
        switch text.dropFirst(digits.count).drop(while: { $0 == " " }) {
        case "", "ms": return .milliseconds(number)
        case "s": return .seconds(number)
        case "min": return .seconds(number * 60)
        case "h": return .seconds(number * 3600)
        default: return nil
        }
    }
}
