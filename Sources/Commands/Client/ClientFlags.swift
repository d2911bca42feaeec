package import ArgumentParser
internal import Foundation

/// The flags of every command that talks to a node. From them, the environment and the saved log-in, it makes the
/// ``NodeClient``.
package struct ClientFlags: ParsableArguments {
    @Option(
        help: ArgumentHelp(
            "The node (default: that of --env, $DATAPRISM_URL, or http://127.0.0.1:7070).", valueName: "url"))
    package var url: String?

    @OptionGroup package var environment: EnvironmentFlag
    @OptionGroup var credentials: CredentialFlags

    @Flag(help: "Print the node's JSON answer unchanged.")
    package var json = false

    package var client: NodeClient {
        get throws(ConfigurationFailure) { try client(for: nil) }
    }

    /// Makes the client. `project` is the project in which `--env` is looked up; with nil, it is the project around the
    /// current folder.
    package func client(for project: Project?) throws(ConfigurationFailure) -> NodeClient {
        let given: Credentials = try credentials.read()
        let url: NodeURL = try Self.url(try address(in: project), prefersTLS: given.authority != nil)
        return try NodeClient(url, given.completed(by: try RememberedLogIn(url: url).read() ?? Credentials()))
    }

    private func address(in project: Project?) throws(ConfigurationFailure) -> String? {
        guard let name: String = environment.name else { return url }
        guard let folder: String = project?.folder ?? Project.folder(around: ".") else {
            throw ConfigurationFailure("env: this folder is in no project; name the node with --url")
        }
        let own: String? = try Project(folder: folder).environment(name).url
        guard let address: String = url ?? own ?? ProcessInfo.processInfo.environment["DATAPRISM_URL"] else {
            throw ConfigurationFailure("env: \"\(name)\" has no url in \(Project.fileName); add one, or give --url")
        }
        return address
    }

    /// Parses a node's address. `HOST:PORT` means plain HTTP, unless `prefersTLS` is set or the user has logged in
    /// there with TLS.
    package static func url(_ given: String?, prefersTLS: Bool = false) throws(ConfigurationFailure) -> NodeURL {
        let address: String = given ?? ProcessInfo.processInfo.environment["DATAPRISM_URL"] ?? "127.0.0.1:7070"
        if address.contains("://") { return try NodeURL(address) }
        let plain: NodeURL = try NodeURL("http://" + address)
        let encrypted: NodeURL = try NodeURL("https://" + address)
        let known: Credentials? = try RememberedLogIn(url: encrypted).read()
        return prefersTLS || known != nil ? encrypted : plain
    }

    package init() {}
}

/// The flags that name the files with a user's credentials. No flag takes a secret itself, because everybody on a
/// machine can see the flags of its processes.
struct CredentialFlags: ParsableArguments {
    @Option(
        help: ArgumentHelp(
            "A file with your token (default: $DATAPRISM_TOKEN, or that of dataprism login).", valueName: "file"))
    var tokenFile: String?

    @Option(
        help: ArgumentHelp(
            "A PEM file with the authority that signed the node's certificate (default: $DATAPRISM_CA_FILE, that of dataprism login, or the system's).",
            valueName: "file"))
    var caFile: String?

    @Option(
        help: ArgumentHelp(
            "A PEM file with a certificate that logs you in (default: $DATAPRISM_CERT_FILE).", valueName: "file"))
    var certFile: String?

    @Option(help: ArgumentHelp("A PEM file with its private key (default: $DATAPRISM_KEY_FILE).", valueName: "file"))
    var keyFile: String?

    /// Reads the credentials from the flags, or else from the environment.
    func read() throws(ConfigurationFailure) -> Credentials {
        let environment: [String: String] = ProcessInfo.processInfo.environment.filter { !$0.value.isEmpty }
        func absolute(_ path: String?) -> String? { path.map { URL(fileURLWithPath: $0).path } }
        var found: Credentials = Credentials(
            certificateFile: absolute(certFile ?? environment["DATAPRISM_CERT_FILE"]),
            keyFile: absolute(keyFile ?? environment["DATAPRISM_KEY_FILE"]))
        guard (found.certificateFile == nil) == (found.keyFile == nil) else {
            throw ConfigurationFailure("--cert-file and --key-file must be given together")
        }
        if let tokenFile {
            found.token = try Credentials.token(in: tokenFile)
        } else if certFile == nil, let text: String = environment["DATAPRISM_TOKEN"] {
            found.token = try Credentials.token(text, from: "DATAPRISM_TOKEN")
        }
        if let path: String = caFile ?? environment["DATAPRISM_CA_FILE"] {
            let file: PEMFile = try PEMFile("ca-file", path)
            _ = try file.certificates()
            found.authority = String(decoding: file.bytes, as: UTF8.self)
        }
        return found
    }
}

/// The flag `--env`, which chooses one of the environments in a project's `project.yaml`.
package struct EnvironmentFlag: ParsableArguments {
    @Option(name: .customLong("env"), help: ArgumentHelp("An environment of the project.", valueName: "name"))
    package var name: String?

    package init() {}
}
