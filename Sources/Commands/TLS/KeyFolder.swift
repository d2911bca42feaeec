internal import Binary
internal import Coordination
internal import Foundation

/// The folder in which `dataprism init` keeps the certificates, keys and secrets of a cluster, with a subfolder for
/// each host that holds all that its node needs. The command can run again, to renew certificates or to add a host. So
/// it creates the files that are missing, and replaces only certificates and the hosts' copies of shared files.
///
/// There are two certificate authorities: one for connections with clients, and one for connections between nodes.
/// Nodes accept each other by any certificate from the second authority, so no client may have such a certificate.
struct KeyFolder {
    struct Settings {
        var values: [(key: String, value: String)]
        /// The settings for a cluster. For a node that is alone, they are written as comments.
        var cluster: [(key: String, value: String)]
        var isCluster: Bool
    }

    private typealias Authority = (certificate: Certificate, key: PrivateKey)

    static let settingsName: String = "dataprism.yaml"
    static let authorityDays: Int = 3650
    /// The files of which every host gets a copy.
    private static let shared: [String] = ["ca.pem", "cluster-ca.pem", "cluster.secret", "admin.token"]

    let path: String
    private let days: Int
    private let ofClients: Authority
    private let ofNodes: Authority

    var authorityPath: String { "\(path)/ca.pem" }
    var tokenPath: String { "\(path)/admin.token" }

    static func exists(at path: String) -> Bool { FileManager.default.fileExists(atPath: "\(path)/ca.pem") }

    init(path given: String, days: Int) throws {
        let path: String = given.count > 1 && given.hasSuffix("/") ? String(given.dropLast()) : given
        guard !path.isEmpty else { throw ConfigurationFailure("folder: its name is empty") }
        (self.path, self.days) = (path, days)
        ofClients = try Self.authority("\(path)/ca", "Dataprism")
        ofNodes = try Self.authority("\(path)/cluster-ca", "Dataprism cluster")
        _ = try Self.keep("\(path)/cluster.secret") { Array((Self.random(32) + "\n").utf8) }
        _ = try Self.keep(tokenPath) { Array((Token.make() + "\n").utf8) }
    }

    func path(of host: String) -> String { "\(path)/hosts/\(host)" }

    /// Returns the names of the hosts that have a folder here.
    func hosts() throws -> [String] {
        let folder: String = "\(path)/hosts"
        guard FileManager.default.fileExists(atPath: folder) else { return [] }
        return try FileManager.default.contentsOfDirectory(atPath: folder)
    }

    /// Writes a host's certificates and copies. Returns whether the host's settings file is new.
    func add(host: String, aliases: [String], settings: Settings) throws -> Bool {
        let folder: String = path(of: host)
        let name: String = String(host.prefix(Certificate.nameMax))
        let names: Set<String> = Set([host, "localhost", "127.0.0.1"] + (try keep(aliases)))
        try issue("\(folder)/http", name, .server(names.sorted()), by: ofClients)
        try issue("\(folder)/cluster", name, .node, by: ofNodes)
        for file in Self.shared {
            try PrivateFile.write(try PrivateFile.read("\(path)/\(file)", "folder"), to: "\(folder)/\(file)")
        }
        let target: String = "\(folder)/\(Self.settingsName)"
        guard !FileManager.default.fileExists(atPath: target) else { return false }
        func lines(_ values: [(key: String, value: String)], mark: String = "") -> String {
            values.map { "\(mark)\($0.key): \(JSON($0.value).text)\n" }.joined()
        }
        let forClients: [(key: String, value: String)] = [
            ("http-cert", "http.pem"), ("http-key", "http.key"), ("http-client-ca", "ca.pem"),
            ("admin-token-file", "admin.token"),
        ]
        let forNodes: [(key: String, value: String)] = [
            ("cluster-secret-file", "cluster.secret"), ("tls-cert", "cluster.pem"), ("tls-key", "cluster.key"),
            ("tls-ca", "cluster-ca.pem"),
        ]
        let text: String =
            "# The node on \(host). Certificates, keys and secrets are found beside this file.\n"
            + lines(settings.values + forClients) + "\n# In a cluster. All its nodes need the same log.\n"
            + lines(settings.cluster + forNodes, mark: settings.isCluster ? "" : "# ")
        try PrivateFile.write(Array(text.utf8), to: target)
        return true
    }

    /// Returns these aliases together with those of earlier runs, so that a renewal loses none.
    private func keep(_ aliases: [String]) throws -> [String] {
        let file: String = "\(path)/aliases"
        let earlier: [Substring] = String(decoding: FileManager.default.contents(atPath: file) ?? Data(), as: UTF8.self)
            .split(whereSeparator: \.isWhitespace)
        let all: [String] = Set(earlier.map(String.init) + aliases).sorted()
        if !aliases.isEmpty { try PrivateFile.write(Array(all.map { $0 + "\n" }.joined().utf8), to: file) }
        return all
    }

    /// Writes a client's certificate and key. Returns their path without the file endings.
    func add(client user: String) throws -> String {
        let name: String = "\(path)/clients/\(user)"
        try issue(name, user, .client, by: ofClients)
        return name
    }

    /// Writes a new certificate. An existing key stays, so that a running node never finds a certificate beside a key
    /// that does not belong to it.
    private func issue(_ file: String, _ name: String, _ use: Certificate.Use, by authority: Authority) throws {
        let made: Certificate = try Certificate(
            name: name, use: use, key: Self.key(file), days: days, issuer: authority)
        try PrivateFile.write(made.pem, to: file + ".pem")
    }

    private static func authority(_ file: String, _ name: String) throws -> Authority {
        guard
            FileManager.default.fileExists(atPath: file + ".key")
                || !FileManager.default.fileExists(atPath: file + ".pem")
        else { throw ConfigurationFailure("folder: \(file).key is missing; put it back, or name an empty folder") }
        let key: PrivateKey = try key(file)
        // Authorities of two clusters may be in one file, where their names tell them apart.
        let text: [UInt8] = try keep(file + ".pem") {
            try Certificate(name: "\(name) \(random(4))", use: .authority, key: key, days: authorityDays, issuer: nil)
                .pem
        }
        guard let certificate: Certificate = Certificate(pem: text), certificate.belongs(to: key) else {
            throw ConfigurationFailure("folder: \(file).pem does not begin with the certificate of \(file).key")
        }
        return (certificate, key)
    }

    private static func key(_ file: String) throws -> PrivateKey {
        guard let key: PrivateKey = PrivateKey(pem: try keep(file + ".key") { try PrivateKey().pem }) else {
            throw ConfigurationFailure("folder: \(file).key holds no PEM private key, or the key has a passphrase")
        }
        return key
    }

    /// Returns a file's contents. A missing file is first created with the result of `make`.
    private static func keep(_ path: String, _ make: () throws -> [UInt8]) throws -> [UInt8] {
        if !FileManager.default.fileExists(atPath: path) { try PrivateFile.write(try make(), to: path) }
        return try PrivateFile.read(path, "folder")
    }

    /// Returns `count` random bytes, in hexadecimal.
    private static func random(_ count: Int) -> String {
        Hex.encode((0..<count).map { _ in UInt8.random(in: .min ... .max) })
    }
}
