internal import Actors
internal import Coordination
internal import Dataflow
internal import Log
internal import SQL
internal import Session

// `ERASE FROM` removes records, such as a person's data, for good. But Dataprism also keeps a history of the SQL
// definitions of tables and views, and a former definition may quote that data, as in
// `WHERE email <> 'ann@example.com'` or in a seed (a project's file of reference data). This file finds each quoted
// text that occurs only in the erased rows, removes it from the history, and reports the copies that remain.

extension Erasure {
    /// What an erasure has found in definitions.
    struct Quotes {
        /// The texts that are to go from the history, in lower case.
        var texts: Set<String> = []
        /// The relations whose present definitions have such a text. That text then stays in the history too.
        var relations: [String] = []
    }

    func findQuotes(_ found: RecordSearch.Found, _ rows: [Delta]) async throws -> Quotes {
        let services: CorrectionServices = context.services
        var quoted: Set<String> = []
        try await services.editHistory { record in
            for change in record.definitions {
                for state in [change.before, change.after] { quoted.formUnion(QuotingText(state?.sql ?? "").quoted) }
            }
        }
        guard !quoted.isEmpty else { return Quotes() }
        quoted.formIntersection(try await search.texts(of: found, live: rows, services).union(search.namedTexts))
        let texts: Set<String> = try await search.exclusive(quoted, to: found, services, below: nil)
        guard !texts.isEmpty else { return Quotes() }
        let catalog: Catalog = await services.catalog().0
        return try await SQLCompiler.binding {
            var quotes = Quotes(texts: texts)
            for relation in catalog.entries {
                let statements: [String] =
                    [SQLText.definition(of: relation, in: catalog)] + (relation.starts ?? []).map(\.former.statement)
                let kept: Set<String> = texts.intersection(statements.flatMap { QuotingText($0).quoted })
                quotes.texts.subtract(kept)
                if !kept.isEmpty { quotes.relations.append(relation.name) }
            }
            return quotes
        }
    }

    func eraseFromHistory(_ texts: Set<String>) async throws {
        guard !texts.isEmpty else { return }
        func erase(_ state: inout DefinitionChange.State?) {
            if let sql: String = state?.sql { state?.sql = QuotingText(sql).erasing(texts) }
        }
        try await context.services.editHistory { record in
            for index in record.definitions.indices {
                erase(&record.definitions[index].before)
                erase(&record.definitions[index].after)
            }
            if let message: String = record.origin?.message?.lowercased(),
                texts.contains(where: { RecordSearch.has(word: $0, message) })
            {
                record.origin?.message = DefinitionChange.erasedText
            }
        }
        try await context.services.scrubLog()
    }

    /// The rows of the answer that say what becomes of the quoted texts.
    func lines(_ verb: String, of quotes: Quotes) async -> [[Datum]] {
        var copies: [String] = quotes.relations.map {
            "the definition of \"\($0)\", which quotes a text of these rows; change it, and erase again by that text"
        }
        var lines: [[Datum]] = []
        if !quotes.texts.isEmpty, await context.services.canOverwrite {
            lines = [[.text("\(verb) texts"), .bigint(Int64(quotes.texts.count)), .text("the history of changes")]]
            copies.append("former definitions in the control log, until it is shortened; no query shows them")
        } else if !quotes.texts.isEmpty {
            copies.append("former definitions in the history of changes, because the log is in Kafka")
        }
        return lines + copies.map { [.text("copies remain"), .null, .text($0)] }
    }
}

/// SQL, cut at its single quotes. The parts between two quoted texts count as quoted too, so that an apostrophe in a
/// comment hides nothing.
private struct QuotingText {
    /// Stands for a quote that is written twice. No definition has this character.
    private static let innerQuote: String = "\0"

    private let parts: [Substring]

    init(_ sql: String) {
        parts = sql.replacing("''", with: Self.innerQuote).split(separator: "'", omittingEmptySubsequences: false)
    }

    var quoted: [String] { parts.dropFirst().dropLast().map(Self.value) }

    /// Returns the SQL with a marker in the place of each literal that is one of `texts`.
    func erasing(_ texts: Set<String>) -> String {
        parts.map { texts.contains(Self.value($0)) ? DefinitionChange.erasedText : String($0) }.joined(separator: "'")
            .replacing(Self.innerQuote, with: "''")
    }

    /// Returns a literal's text in lower case, and without the wildcards at the ends of a pattern.
    private static func value(_ part: Substring) -> String {
        var text: Substring = part.drop { $0 == "%" }
        while text.last == "%" { text.removeLast() }
        return String(text).replacing(innerQuote, with: "'").lowercased()
    }
}
