internal import ArgumentParser
internal import Foundation
internal import Glibc

/// `dataprism login`, which logs in to a node, and saves the log-in for the other commands.
struct LoginCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "login", abstract: "Logs in to a node, and remembers that for the other commands.",
        discussion: """
            With --user, the command asks for the password and gets a new token for it. Without, it takes a token or a
            certificate that you have. A password or token may also come from standard input. The token and the node's
            authority are kept by URL in ~/.config/dataprism/logins, or below $XDG_CONFIG_HOME. The password is not.

            Examples:
              dataprism login https://a.example.com:7070 --ca-file ca.pem --user ada
              dataprism login https://a.example.com:7070 --token-file admin.token
              dataprism sql --url https://a.example.com:7070
            """)

    @Argument(help: "The node (default: http://127.0.0.1:7070, or $DATAPRISM_URL).")
    var url: String?

    /// Accepts the URL as `--url` too, because the other commands take it in that way.
    @Option(name: .customLong("url"), help: .hidden)
    var urlOption: String?

    @Option(help: ArgumentHelp("Log in with the password of this user.", valueName: "name"))
    var user: String?

    @OptionGroup var terms: TokenTerms
    @OptionGroup var credentials: CredentialFlags

    func validate() throws {
        if user != nil, credentials.tokenFile != nil {
            throw ValidationError("--user and --token-file cannot be combined")
        }
        if user == nil, terms.scope != nil || terms.expires != nil {
            throw ValidationError("--scope and --expires are for the new token of --user")
        }
    }

    func run() async throws {
        var kept: Credentials = try credentials.read()
        var url: NodeURL = try ClientFlags.url(url ?? urlOption, prefersTLS: kept.authority != nil)
        if !url.isPrivate { url = try ClientFlags.url(self.url ?? urlOption, prefersTLS: true) }
        try NodeClient.checkPrivate(url, for: "a log-in")
        let remembered: RememberedLogIn = RememberedLogIn(url: url)
        kept.authority = try kept.authority ?? remembered.read()?.authority
        if let user {
            kept.token = nil
            var client: NodeClient = try NodeClient(url, kept)
            let password: String = try Self.secret("Password of \(user): ", "password")
            client.authorization = "Basic " + Data("\(user):\(password)".utf8).base64EncodedString()
            var loggedIn = try await client.row("SHOW ALL ACCESS")["user"]
            // A node without users treats every client as admin, whatever its `session_user` is.
            if loggedIn != user, loggedIn != "admin" {
                // After `ALTER ROLE … SET role`, a session begins with that role as its current user.
                loggedIn = try await client.row("SELECT session_user")["session_user"]
            } else if loggedIn != user {
                // The user's default role may be admin. Then the node lists that user, unlike a node without users.
                let users: NodeClient.Answer = try await client.request("POST", "/sql", body: "SHOW ALL USERS")
                guard users.status == 200 else { throw CommandFailure(answer: users.body) }
                let lines: [Substring] = users.body.split(separator: "\n")
                if lines.contains(where: { OrderedRow($0)?["name"] == user }) { loggedIn = user }
            }
            guard loggedIn == user else {
                throw CommandFailure("\(url.text) has no users and asks for no log-in; CREATE USER makes the first one")
            }
            kept.token = try await client.row(terms.statement(name: "login", user: nil))["token"]
        } else if kept.token == nil, kept.certificateFile == nil {
            let text: String = try Self.secret("Token (for a password, use --user): ", "token")
            kept.token = try Credentials.token(text, from: "the input")
        }
        let access: OrderedRow = try await NodeClient(url, kept).row("SHOW ALL ACCESS")
        try remembered.write(kept)
        print(TableText.printable("logged in to \(url.text) as \(access["user"] ?? "nobody")"))
        if (try ClientFlags.url(nil)).identity != url.identity {
            print("to use it, add --url \(url.text) to commands, or run: export DATAPRISM_URL=\(url.text)")
        }
        if ProcessInfo.processInfo.environment["DATAPRISM_TOKEN"].map({ !$0.isEmpty && $0 != kept.token }) == true {
            complain("dataprism: notice: commands use DATAPRISM_TOKEN instead, as long as it is set")
        }
    }

    /// Reads a secret: from the terminal without showing it, or as the first line of standard input.
    private static func secret(_ prompt: String, _ what: String) throws(ConfigurationFailure) -> String {
        let line: String? = isatty(STDIN_FILENO) == 1 ? getpass(prompt).map { String(cString: $0) } : readLine()
        guard let line, !line.isEmpty else {
            throw ConfigurationFailure(
                "no \(what) was given; type it, or write it to the standard input. See dataprism login --help")
        }
        return line
    }
}

/// `dataprism logout`, which revokes and forgets the token that `dataprism login` has saved.
struct LogoutCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "logout", abstract: "Revokes the token that dataprism login has remembered, and forgets it.",
        discussion: """
            Examples:
              dataprism logout https://a.example.com:7070
              dataprism logout https://a.example.com:7070 --keep-token
            """)

    @Argument(help: "The node (default: http://127.0.0.1:7070, or $DATAPRISM_URL).")
    var url: String?

    @Option(name: .customLong("url"), help: .hidden)
    var urlOption: String?

    @Flag(help: "Only forget the token, because others use it or the node is gone.")
    var keepToken: Bool = false

    func run() async throws {
        let url: NodeURL = try ClientFlags.url(url ?? urlOption)
        let remembered: RememberedLogIn = RememberedLogIn(url: url)
        guard let credentials: Credentials = try remembered.read() else { return print("not logged in to \(url.text)") }
        var outcome: String = credentials.token == nil ? "" : "; the token stays valid"
        if credentials.token != nil, !keepToken {
            do {
                outcome = try await Self.revoke(NodeClient(url, credentials))
            } catch let failure as CommandFailure where failure.isUnauthenticated {
                outcome = "; the token was no longer valid"
            } catch {
                throw CommandFailure(
                    "\(error)\n  hint: the token is not revoked. To forget it anyway, add --keep-token")
            }
        }
        try remembered.forget()
        print("logged out of \(url.text)\(outcome)")
    }

    private static func revoke(_ client: NodeClient) async throws -> String {
        guard let id: String = try await client.row("SHOW ALL ACCESS")["token"] else {
            return "; the token stays valid, because it is from a file or an identity provider"
        }
        _ = try await client.row(TokenCommand.Revoke.statement(id))
        return "; the token is revoked"
    }
}
