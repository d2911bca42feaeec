internal import Dataflow
internal import SQL

/// Describes one setting that SET, RESET and SHOW know. ``all`` lists the settings.
package struct Setting: Sendable {
    /// The values of the column `vartype` in `pg_settings`.
    package enum Kind: String { case bool, integer, string, `enum` }

    /// The name as PostgreSQL spells it. Look-ups ignore its case.
    package let name: String
    package let summary: String
    package var kind: Kind = .string
    /// The valid values, if there are only a few.
    package var choices: [String] = []
    package let text: @Sendable (SessionSettings) -> String
    /// Sets the value, and returns false if it is invalid. nil if the setting cannot be changed.
    package let change: (@Sendable (inout SessionSettings, String) -> Bool)?

    private static let byName: [String: Setting] = Dictionary(
        uniqueKeysWithValues: all.map { ($0.name.lowercased(), $0) })

    static func named(_ name: String) -> Setting? { byName[name.lowercased()] }

    // MARK: Kinds

    static func constant(_ name: String, _ value: String, _ summary: String) -> Setting {
        let kind: Kind = Int(value) != nil ? .integer : value == "on" || value == "off" ? .bool : .string
        return Setting(name: name, summary: summary, kind: kind, text: { _ in value }, change: nil)
    }

    /// Makes a setting whose value is one of a few words. The first word is the default. `effect` gets the chosen word.
    static func choice(
        _ name: String, _ words: [String], _ summary: String, also others: [String: String] = [:],
        effect: @escaping @Sendable (inout SessionSettings, String) -> Void = { _, _ in }
    ) -> Setting {
        let (key, isFlag): (String, Bool) = (name.lowercased(), Set(words).isSubset(of: ["on", "off"]))
        return Setting(name: name, summary: summary, kind: isFlag ? .bool : .enum, choices: words) {
            $0.texts[key] ?? words[0]
        } change: { settings, text in
            let found: String? = words.first { $0.lowercased() == text.lowercased() } ?? others[text.lowercased()]
            guard let word: String = found ?? truth(text).map({ $0 ? "on" : "off" }), words.contains(word) else {
                return false
            }
            settings.texts[key] = word
            effect(&settings, word)
            return true
        }
    }

    package static func flag(
        _ name: String, _ summary: String, _ get: @escaping @Sendable (SessionSettings) -> Bool,
        set: @escaping @Sendable (inout SessionSettings, Bool) -> Void
    ) -> Setting {
        Setting(name: name, summary: summary, kind: .bool, choices: ["on", "off"]) {
            get($0) ? "on" : "off"
        } change: { settings, text in
            truth(text).map { set(&settings, $0) } != nil
        }
    }

    /// A setting of PostgreSQL that clients send, and that has no effect here. It takes any value.
    static func inert(_ name: String, _ value: String) -> Setting {
        Setting(name: name, summary: "Has no effect.") {
            $0.texts[name] ?? value
        } change: { settings, text in
            settings.texts[name] = text
            return true
        }
    }

    /// Makes a setting whose value is a time limit. The value 0 means no limit.
    static func limit(
        _ name: String, _ path: any WritableKeyPath<SessionSettings, Duration> & Sendable, _ summary: String
    ) -> Setting {
        Setting(name: name, summary: summary, kind: .integer) { settings in
            guard settings[keyPath: path] < SessionSettings.noLimit else { return "0" }
            let count: Int64 = Int64(settings[keyPath: path] / .milliseconds(1))
            let unit: (name: String, size: Int64) = units.last { count % $0.size == 0 } ?? units[0]
            return "\(count / unit.size)\(unit.name)"
        } change: { settings, text in
            guard let count: Int64 = milliseconds(text) else { return false }
            settings[keyPath: path] = count == 0 ? SessionSettings.noLimit : .milliseconds(count)
            return true
        }
    }

    // MARK: Values

    private static let units: [(name: String, size: Int64)] = [
        ("ms", 1), ("s", 1000), ("min", 60_000), ("h", 3_600_000), ("d", 86_400_000),
    ]

    /// Parses a length of time such as `5000`, `1.5s` or `2 min`, as PostgreSQL does.
    static func milliseconds(_ text: String) -> Int64? {
        let rest: Substring = text.drop { $0 == " " }
        let digits: Substring = rest.prefix { $0.isNumber || $0 == "." }
        let word: String = rest.dropFirst(digits.count).filter { $0 != " " }
        guard let number: Double = Double(digits),
            let size: Int64 = word.isEmpty ? 1 : units.first(where: { $0.name == word })?.size,
            number * Double(size) < Double(SessionSettings.noLimit.components.seconds) * 1000
        else { return nil }
        return Int64((number * Double(size)).rounded())
    }

    static func truth(_ text: String) -> Bool? {
        do throws(RowError) { return try TextFormat.parse(text, as: .boolean) == .boolean(true) } catch { return nil }
    }
}
