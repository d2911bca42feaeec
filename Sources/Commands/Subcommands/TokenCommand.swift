internal import ArgumentParser

/// `dataprism token`, which creates, lists and revokes the tokens with which programs log in. Each subcommand sends one
/// SQL statement.
struct TokenCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "token", abstract: "Creates, lists and revokes the tokens with which programs log in.",
        subcommands: [Create.self, List.self, Revoke.self])

    struct Create: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "create", abstract: "Prints a new token. It cannot be shown again.",
            discussion: """
                Only the token goes to the standard output, so you can write it to a file.

                Examples:
                  dataprism token create
                  dataprism token create shop --user billing --scope writer --expires '90 days' > shop.token
                """)

        @Argument(help: "A name that says what it is for.")
        var name: String?

        @Option(help: ArgumentHelp("Whose it is (default: yours).", valueName: "name"))
        var user: String?

        @OptionGroup var terms: TokenTerms
        @OptionGroup var flags: ClientFlags

        func run() async throws {
            let made: OrderedRow = try await flags.client.row(terms.statement(name: name, user: user))
            if flags.json { return print(json: .object(made.names.map { ($0, JSON(made[$0])) })) }
            print(made["token"] ?? "")
            complain("token \(made["id"] ?? "") expires at \(made["expires"] ?? "")")
        }
    }

    struct List: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "list", abstract: "Lists the tokens that you may revoke.",
            discussion: """
                Examples:
                  dataprism token list
                  dataprism token list --json
                """)

        @OptionGroup var flags: ClientFlags

        func run() async throws { try await TokenCommand.show("SHOW ALL TOKENS", flags) }
    }

    struct Revoke: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "revoke", abstract: "Ends a token on all nodes.",
            discussion: """
                Examples:
                  dataprism token revoke 3f9c2a71d04b
                """)

        @Argument(help: "Its id, as dataprism token list shows it.")
        var id: String

        @OptionGroup var flags: ClientFlags

        static func statement(_ id: String) -> String { "DROP TOKEN \(id.quoted(by: "'"))" }

        func run() async throws { try await TokenCommand.show(Self.statement(id), flags) }
    }

    private static func show(_ statement: String, _ flags: ClientFlags) async throws {
        let client: SQLClient = SQLClient(try flags.client, json: flags.json, isInteractive: false)
        guard try await client.executeAll(statement) else { throw ExitCode(1) }
    }
}

/// What a new token may do, and for how long.
struct TokenTerms: ParsableArguments {
    @Option(
        help: ArgumentHelp(
            "Limit the token to these roles, such as reader,writer (default: all that its user may do).",
            valueName: "roles"))
    var scope: String?

    @Option(
        help: ArgumentHelp("How long the token is valid, such as '12 hours' (default: 90 days).", valueName: "interval")
    )
    var expires: String?

    func statement(name: String?, user: String?) -> String {
        let options: [String] = [("scope", scope), ("expires", expires)].compactMap { option, value in
            value.map { "\(option) = \($0.quoted(by: "'"))" }
        }
        return [
            "CREATE TOKEN", name?.quoted(by: "\""), user.map { "FOR \($0.quoted(by: "\""))" },
            options.isEmpty ? nil : "WITH (\(options.joined(separator: ", ")))",
        ].compactMap(\.self).joined(separator: " ")
    }
}

extension String {
    /// Quotes this text as a string constant or an identifier of SQL, depending on `mark`.
    fileprivate func quoted(by mark: Unicode.Scalar) -> String {
        "\(mark)\(replacingScalars { $0 == mark ? "\(mark)\(mark)" : nil })\(mark)"
    }
}
