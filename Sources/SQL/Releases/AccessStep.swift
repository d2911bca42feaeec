internal import Dataflow

/// A project's statement about rights. They run in this order, so that no grant comes before the policy that limits it.
package enum AccessStep: Sendable, Comparable {
    case role
    case dropPolicy
    /// If the policy exists, `change` alters it, provided that the query `fits` finds it.
    case policy(fits: String, change: String)
    case rowSecurity
    case grant

    /// nil for other statements.
    package init?(_ statement: ParsedStatement) throws(SQLError) {
        let words: [String] = statement.words(32)
        switch (words.first, words.dropFirst().first) {
        case ("grant", _), ("revoke", _): self = .grant
        case ("create", "role") where !words.contains("password") && !words.contains("login"): self = .role
        case ("create", "role"), ("create", "user"):
            throw SQLError(
                code: .featureNotSupported, message: "users and passwords do not belong in a project",
                position: statement.position, hint: "Grant to a role here, and create its users with: dataprism sql")
        case ("drop", "policy"): self = .dropPolicy
        case ("create", "policy"):
            do { self = try Self.policy(Array(statement.text.utf8)) } catch { throw statement.map.error(error) }
        case ("alter", _) where words.suffix(3) == ["row", "level", "security"]: self = .rowSecurity
        default: return nil
        }
    }

    private static func policy(_ text: [UInt8]) throws(Failure) -> AccessStep {
        var parser: StatementParser = try StatementParser(text, Lexer.tokens(text))
        try parser.expect("CREATE POLICY")
        let name: String = try parser.identifier()
        try parser.expect("ON")
        let relation: NameSyntax = try parser.name()
        let schema: String = relation.qualifier ?? Namespace.standard
        let kind: String = ["PERMISSIVE", "RESTRICTIVE"].first { parser.take("AS \($0)") } ?? "PERMISSIVE"
        let command: String =
            ["ALL", "SELECT", "INSERT", "UPDATE", "DELETE"].first { parser.take("FOR \($0)") } ?? "ALL"
        var conditions: [String] = zip(
            ["schemaname", "tablename", "policyname", "permissive", "cmd"],
            [schema, relation.name, name, kind, command]
        ).map { "\($0) = \(SQLText.literal($1))" }
        for (word, column) in [("using", "qual"), ("check", "with_check")]
        where !parser.rest.contains(where: { $0.isWord(word, in: text) }) {
            conditions.append("\(column) IS NULL")
        }
        let clauses: String =
            (parser.sees("TO") ? "" : "TO public ") + String(decoding: text[parser.location...], as: UTF8.self)
        return .policy(
            fits: "SELECT 1 FROM pg_catalog.pg_policies WHERE " + conditions.joined(separator: " AND "),
            change: "ALTER POLICY \(SQLText.identifier(name)) ON \(SQLText.typed(relation.name, in: schema)) \(clauses)"
        )
    }
}
