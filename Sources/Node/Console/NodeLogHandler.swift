internal import Commands
internal import Foundation
internal import Logging

/// The node's logger. It writes log lines to standard error, either as JSON objects or as text with the message first
/// and the metadata after it. Passwords in URLs are hidden.
struct NodeLogHandler: LogHandler {
    let json: Bool
    var logLevel = Logger.Level.warning
    var metadata: Logger.Metadata = [:]
    var metadataProvider: Logger.MetadataProvider?
    /// Writes one line, which includes its line end.
    var write: @Sendable (String) -> Void = { writeError(TableText.shown($0)) }

    subscript(metadataKey key: String) -> Logger.Metadata.Value? {
        get { metadata[key] }
        set { metadata[key] = newValue }
    }

    func log(event: LogEvent) {
        var all = metadataProvider?.get() ?? [:]
        all.merge(metadata) { $1 }
        all.merge(event.metadata ?? [:]) { $1 }
        var own = Dictionary(uniqueKeysWithValues: all.map { ($0.key, URLPassword.hidden("\($0.value)")) })
        // The fields that every line of a node has come first, in this order.
        let first = Self.common.compactMap { key in own.removeValue(forKey: key).map { (key, $0) } }
        let fields = first + own.sorted { $0.key < $1.key }
        let time = Date().formatted(Date.ISO8601FormatStyle(includingFractionalSeconds: true))
        let message = URLPassword.hidden("\(event.message)")
        write(
            (json ? Self.json(time, event.level, message, fields) : Self.text(time, event.level, message, fields))
                + "\n")
    }

    private static let common = ["node", "generation", "epoch"]

    private static func json(
        _ time: String, _ level: Logger.Level, _ message: String, _ fields: [(String, String)]
    ) -> String {
        var parts: [(name: String, value: JSON)] = [
            ("time", JSON(time)), ("level", JSON(level.rawValue)), ("message", JSON(message)),
        ]
        let taken = Set(parts.map(\.name))
        for (key, value) in fields {
            // Dataprism's own numbers are written as numbers. Everything else is text, whatever it looks like.
            let number = key != "node" && common.contains(key) ? Int64(value) : nil
            parts.append((taken.contains(key) ? "_" + key : key, number.map { JSON($0) } ?? JSON(value)))
        }
        return JSON.object(parts).text
    }

    private static func text(
        _ time: String, _ level: Logger.Level, _ message: String, _ fields: [(String, String)]
    ) -> String {
        let values = fields.map { "\(TableText.printable($0))=\(quoted($1))" }
        return ([time, level.rawValue, TableText.printable(message)] + values).joined(separator: " ")
    }

    /// The value in a form that a reader can tell from the text around it.
    private static func quoted(_ value: String) -> String {
        let isPlain =
            !value.isEmpty && value.unicodeScalars.allSatisfy { $0 != " " && $0 != "\"" && $0 != "=" && $0 != "\\" }
        let shown = TableText.printable(value)
        if isPlain, shown == value { return value }
        return "\"" + shown.replacingScalars { $0 == "\\" || $0 == "\"" ? "\\\($0)" : nil } + "\""
    }
}

extension Logger {
    /// The node's log. It goes to standard error, so that standard output holds only the command's answer.
    /// `DATAPRISM_LOG_LEVEL` overrides the level.
    static func node(json: Bool, level: Logger.Level = .warning) -> Logger {
        var logger = Logger(label: "dataprism") { _ in NodeLogHandler(json: json) }
        logger.logLevel =
            ProcessInfo.processInfo.environment["DATAPRISM_LOG_LEVEL"].flatMap { Logger.Level(rawValue: $0) }
            ?? level
        return logger
    }
}
