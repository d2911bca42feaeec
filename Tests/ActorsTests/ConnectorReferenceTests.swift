// The list of connectors in docs/connectors.md comes from the registry: WRITE_REFERENCE=1 writes it, and this test fails when it differs.
// Catches: a connector or an option that the documentation does not have.
import Actors
import Connectors
import Dataflow
import Foundation
import Reading
import Testing

@Suite struct ConnectorReferenceTests {
    private static let begin = "<!-- connectors: written by ConnectorReferenceTests from the registry -->"
    private static let end = "<!-- end of connectors -->"
    private static let path =
        String(#filePath.dropLast("Tests/ActorsTests/ConnectorReferenceTests.swift".count)) + "docs/connectors.md"

    @Test func theReferenceIsTheRegistrys() throws {
        let document = try String(contentsOfFile: Self.path, encoding: .utf8)
        let parts = document.components(separatedBy: Self.begin)
        try #require(parts.count == 2)
        let rest = parts[1].components(separatedBy: Self.end)
        try #require(rest.count == 2)
        let expected = parts[0] + Self.begin + "\n" + Self.reference() + Self.end + rest[1]
        if ProcessInfo.processInfo.environment["WRITE_REFERENCE"] != nil {
            try expected.write(toFile: Self.path, atomically: true, encoding: .utf8)
        }
        #expect(
            try String(contentsOfFile: Self.path, encoding: .utf8) == expected,
            "write it with WRITE_REFERENCE=1 (see docs/connectors.md)")
    }

    static func reference() -> String {
        let descriptions = ConnectorRegistry.shared.descriptions
        var text = "### Connectors of tables\n\nEvery table can set these:\n\n" + table(ConnectorOption.common)
        let formats = ConnectorRegistry.shared.formats.all.map(\.description)
        text += "\nTables with a format can also set these:\n\n"
        text += table([.format(among: formats.filter { $0.output?.connector == nil })] + ConnectorOption.reading)
        for connector in descriptions {
            guard let source = connector.source else { continue }
            text += "\n" + wrapped("**`\(connector.name)`**: \(source.help) \(storage(source))") + "\n"
            if !source.options.isEmpty { text += "\n" + table(source.options) }
        }
        text += "\n### Connectors of sinks\n"
        for connector in descriptions {
            guard let sink = connector.sink else { continue }
            text += "\n" + wrapped("**`\(connector.name)`**: \(sink.help)") + "\n"
            if !sink.options.isEmpty { text += "\n" + table(sink.options) }
        }
        text += "\n### Formats\n"
        for format in formats {
            var line = "**`\(format.name)`**: \(format.help)" + (format.output == nil ? " Only for tables." : "")
            if !format.endings.isEmpty {
                line +=
                    " It is the default for files named " + format.endings.map { "`*\($0)`" }.joined(separator: " or ")
                    + "."
            }
            text += "\n" + wrapped(line) + "\n"
            if !format.options.isEmpty { text += "\n" + table(format.options) }
        }
        return text
    }

    /// Lines of prose have at most 120 columns.
    private static func wrapped(_ text: String) -> String {
        var (lines, line) = ([String](), "")
        for word in text.split(separator: " ") {
            if line.isEmpty {
                line = String(word)
            } else if line.count + 1 + word.count <= 120 {
                line += " " + word
            } else {
                lines.append(line)
                line = String(word)
            }
        }
        return (lines + [line]).joined(separator: "\n")
    }

    private static func storage(_ source: ConnectorDescription.Source) -> String {
        let kinds = source.storages.map(\.rawValue)
        let text = source.hasFormat ? " Any format." : ""
        return kinds.count == 1 ? "Always `\(kinds[0])`.\(text)" : "`\(kinds[0])` by default, or `\(kinds[1])`.\(text)"
    }

    private static func table(_ options: [ConnectorOption]) -> String {
        var text = "| option | default | means |\n| --- | --- | --- |\n"
        for option in options {
            let standard = option.example != nil ? "required" : option.standard.map { "`\($0)`" } ?? ""
            let choices = option.type.choices
            let values = choices.isEmpty ? "" : " One of " + choices.map { "`\($0)`" }.joined(separator: ", ") + "."
            text +=
                "| `\(option.name)` | \(standard) | \(option.help)\(values)\(option.touchesRows ? "" : " Changes in place.") |\n"
        }
        return text
    }
}
