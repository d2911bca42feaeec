internal import ArgumentParser
internal import Cluster
internal import Foundation
internal import Log

/// `dataprism init`, which makes the certificates, secrets and settings of a secured cluster.
struct InitCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "init", abstract: "Makes the certificates, secrets and settings of a secured cluster.",
        discussion: """
            Each host gets a folder with all that its node needs. Only you can read the files. Run the command again to
            renew certificates, or to add a host or a client. It keeps the authorities, keys, secrets and settings that
            are there.

            Examples:
              dataprism init db.example.com
              dataprism init a.example.com b.example.com c.example.com \\
                --log kafka://k1:9092/prod --snapshots s3://backups/prod
              dataprism init --client billing
            """)

    @Argument(
        help: ArgumentHelp("The name or IP address of each node's machine (default: localhost).", valueName: "host"))
    var hosts: [String] = []

    @Option(help: ArgumentHelp("Where to keep the files.", valueName: "dir"))
    var folder: String = "dataprism-keys"

    @Option(help: ArgumentHelp("The event log of all nodes. Several machines need one in Kafka.", valueName: "log"))
    var log: String?

    @Option(
        help: ArgumentHelp("Where all nodes keep snapshots: a shared folder or s3://BUCKET/PREFIX.", valueName: "place")
    )
    var snapshots: String?

    @Option(
        help: ArgumentHelp(
            "Another name under which clients reach the nodes, such as a load balancer's; may be repeated.",
            valueName: "host"))
    var alias: [String] = []

    @Option(help: ArgumentHelp("Make a certificate with which this user logs in; may be repeated.", valueName: "user"))
    var client: [String] = []

    @Option(parsing: .unconditional, help: ArgumentHelp("The port for clients.", valueName: "port"))
    var httpPort: Int = 7070

    @Option(parsing: .unconditional, help: ArgumentHelp("The port for PostgreSQL's clients.", valueName: "port"))
    var postgresPort: Int = 5433

    @Option(parsing: .unconditional, help: ArgumentHelp("The port for other nodes.", valueName: "port"))
    var listenPort: Int = 7701

    @Option(parsing: .unconditional, help: ArgumentHelp("How long the new certificates are valid.", valueName: "n"))
    var days: Int = 365

    func run() throws {
        guard alias.isEmpty || !hosts.isEmpty else {
            throw ConfigurationFailure(
                "alias: name the hosts too, so that the alias can be added to their certificates")
        }
        let hosts: [String] = try (hosts.isEmpty && client.isEmpty ? ["localhost"] : hosts).map(Self.host)
        let aliases: [String] = try alias.map(Self.host)
        try check(hosts)
        let keys: KeyFolder = try KeyFolder(path: folder, days: days)
        let isCluster: Bool = try Set(keys.hosts() + hosts).count > 1 || log != nil
        var hasNewSettings: Bool = false
        for host in hosts {
            let isNew: Bool = try keys.add(host: host, aliases: aliases, settings: settings(host, isCluster: isCluster))
            hasNewSettings = hasNewSettings || isNew
            print(
                "\(keys.path(of: host))/: "
                    + (isNew ? "the files of a new node" : "new certificates; its settings stay"))
        }
        for user in client {
            let name: String = try keys.add(client: user)
            print("\(name).pem and .key: they log in as \(user), who must exist (CREATE USER)")
            print(
                "  dataprism login URL --ca-file \(keys.authorityPath) --cert-file \(name).pem --key-file \(name).key")
        }
        guard let first: String = hosts.first else { return }
        let steps: [String] = hasNewSettings ? steps(first, keys, lacksLog: isCluster && log == nil) : [Self.copying]
        print("\nNext:\n" + steps.enumerated().map { "\($0 + 1). \($1)" }.joined(separator: "\n"))
        if !hasNewSettings { print("Nodes that run use the new certificates within seconds.") }
    }

    private static let copying: String = "Copy each host's folder to its machine, for example as /etc/dataprism."

    private func steps(_ host: String, _ keys: KeyFolder, lacksLog: Bool) -> [String] {
        let url: String = "https://\(Self.address(host, httpPort))"
        return (lacksLog ? ["Write the address of the log in Kafka into each host's \(KeyFolder.settingsName)."] : [])
            + [
                Self.copying,
                "Start the node there:\n     dataprism node --config /etc/dataprism/\(KeyFolder.settingsName)",
                "Log in as the first administrator:\n"
                    + "     dataprism login \(url) --ca-file \(keys.authorityPath) --token-file \(keys.tokenPath)",
                "Create your users:\n     dataprism sql --url \(url)\n     CREATE USER ada PASSWORD '…'; GRANT admin TO ada;",
                "Keep \(keys.path) safe: whoever has it can do everything. Clients need only \(keys.authorityPath).",
            ]
    }

    private func check(_ hosts: [String]) throws(ConfigurationFailure) {
        for (option, port) in [("http-port", httpPort), ("postgres-port", postgresPort), ("listen-port", listenPort)]
        where !(1...65_535).contains(port) {
            throw ConfigurationFailure("\(option): \(port); it must be 1 to 65535")
        }
        guard httpPort != listenPort else {
            throw ConfigurationFailure("listen-port: \(listenPort) is the port for clients; use another one")
        }
        guard postgresPort != httpPort, postgresPort != listenPort else {
            throw ConfigurationFailure(
                "postgres-port: \(postgresPort) is one of the node's other ports; use another one")
        }
        guard (1...KeyFolder.authorityDays).contains(days) else {
            throw ConfigurationFailure("days: \(days); it must be 1 to \(KeyFolder.authorityDays)")
        }
        if let twice: String = hosts.first(where: { host in hosts.count { $0 == host } > 1 }) {
            throw ConfigurationFailure("the host \(twice) is named twice; name each machine once")
        }
        for user in client {
            guard (1...Certificate.nameMax).contains(user.utf8.count), !user.hasPrefix("."),
                user.allSatisfy({ $0.isLetter || $0.isNumber || "_-.@".contains($0) })
            else {
                throw ConfigurationFailure(
                    "client: \"\(user)\" is not 1 to \(Certificate.nameMax) letters, digits, _, -, . and @")
            }
        }
        guard !hosts.isEmpty || KeyFolder.exists(at: folder) else {
            throw ConfigurationFailure(
                "folder: \(folder) has no authority; name the folder of the first dataprism init")
        }
        if let log { _ = try LogLocation.given(log) }
    }

    private static func host(_ text: String) throws(ConfigurationFailure) -> String {
        let host: String = text.lowercased()
        if let address: IPAddress = IPAddress(host) {
            guard !Endpoint(host: address.description, port: 1).isEveryAddress else {
                throw ConfigurationFailure("the host \(text) means every address; name the one that clients use")
            }
            return address.description
        }
        let labels: [Substring] = host.split(separator: ".", omittingEmptySubsequences: false)
        guard host.utf8.count <= 253, labels.allSatisfy({ NodeName(String($0)) != nil }) else {
            throw ConfigurationFailure(
                "the host \"\(text)\" is not a name or an IP address, such as a.example.com; leave out https:// and the port"
            )
        }
        return host
    }

    private static func address(_ host: String, _ port: Int) -> String {
        Endpoint(host: host, port: port).description
    }

    /// The keys of a node's configuration file, besides those of its secrets.
    private func settings(_ host: String, isCluster: Bool) -> KeyFolder.Settings {
        // The node binds all addresses, because a host's name often stands for a loopback address on its own machine.
        let bound: String = IPAddress(host) != nil || host == "localhost" ? host : "0.0.0.0"
        var values: [(key: String, value: String)] = [
            ("http", Self.address(bound, httpPort)), ("postgres", Self.address(bound, postgresPort)),
        ]
        // In a cluster, `log` is written even if it is empty, so that a node cannot start with a log of its own by
        // mistake.
        if isCluster { values.append(("log", log ?? "")) }
        if let snapshots { values.append(("snapshots", snapshots)) }
        let name: String = String(host.replacing(":", with: "-").prefix(NodeName.lengthMax))
        return KeyFolder.Settings(
            values: values,
            cluster: [
                ("name", name), ("listen", Self.address(bound, listenPort)),
                ("advertise", Self.address(host, listenPort)),
            ], isCluster: isCluster)
    }
}
