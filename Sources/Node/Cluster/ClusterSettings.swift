internal import Cluster
internal import Commands
internal import Dataflow
internal import Foundation

/// The checked settings that make a node part of a cluster: its name, its addresses, and the secret or the certificates
/// by which nodes trust each other.
struct ClusterSettings: Sendable {
    var name: NodeName
    var listen: Endpoint
    /// Where other nodes reach this one.
    var address: Endpoint
    /// The nodes to contact first.
    var join: [Endpoint]
    var zone: String
    /// Into how many fixed shares (vnodes) the cluster must divide its keys. nil accepts any number.
    var vnodes: Int?
    var secret: ClusterSecret?
    var secretFile: SecretFile?
    var tls: TLSPaths?

    /// The flags as given.
    struct Flags {
        var name: String?
        var listen: String?
        var advertise: String?
        var join: [String] = []
        var zone: String?
        var vnodes: Int?
        var secretFile: String?
        var tlsCert: String?
        var tlsKey: String?
        var tlsCA: String?

        /// Returns these flags, with the missing values taken from the environment or the configuration file.
        func completed(from places: SettingSources) async throws -> Flags {
            try await Flags(
                name: places.text("name", name), listen: places.text("listen", listen),
                advertise: places.text("advertise", advertise), join: places.list("join", join, ","),
                zone: places.text("zone", zone), vnodes: places.number("vnodes", vnodes),
                secretFile: places.file("cluster-secret-file", secretFile),
                tlsCert: places.file("tls-cert", tlsCert), tlsKey: places.file("tls-key", tlsKey),
                tlsCA: places.file("tls-ca", tlsCA))
        }
    }

    /// Checks the flags. Returns nil without `--listen`, because the node is then not part of a cluster.
    init?(_ flags: Flags) throws {
        guard let listen = flags.listen else {
            let given = [
                ("--name", flags.name != nil), ("--advertise", flags.advertise != nil), ("--join", !flags.join.isEmpty),
                ("--zone", flags.zone != nil), ("--vnodes", flags.vnodes != nil),
                ("--cluster-secret-file", flags.secretFile != nil), ("--tls-cert", flags.tlsCert != nil),
                ("--tls-key", flags.tlsKey != nil), ("--tls-ca", flags.tlsCA != nil),
            ].first { $0.1 }
            if let given {
                throw ConfigurationFailure("\(given.0) only applies to a node of a cluster; add --listen HOST:PORT")
            }
            return nil
        }
        guard let endpoint = Endpoint(listen) else {
            throw ConfigurationFailure("listen: \"\(listen)\" is not HOST:PORT, such as 127.0.0.1:7701")
        }
        self.listen =
            endpoint.port == 0 ? Endpoint(host: endpoint.host, port: try FreePort.find(endpoint.host)) : endpoint
        address =
            try flags.advertise.map { text in
                guard let endpoint = Endpoint(text), endpoint.port != 0, !endpoint.isEveryAddress else {
                    throw ConfigurationFailure("advertise: \"\(text)\" is not the HOST:PORT of a single machine")
                }
                return endpoint
            } ?? self.listen
        guard !address.isEveryAddress else {
            throw ConfigurationFailure(
                "listen: \(listen) means every address of this machine; add --advertise HOST:PORT to tell other nodes where to reach it"
            )
        }
        let text = flags.name ?? "node-\(self.listen.port)"
        guard let name = NodeName(text) else {
            throw ConfigurationFailure(
                "name: \"\(text)\" is not 1 to \(NodeName.lengthMax) lower case letters, digits, -, _ and .")
        }
        self.name = name
        join = try flags.join.map { text in
            guard let endpoint = Endpoint(text) else {
                throw ConfigurationFailure("join: \"\(text)\" is not HOST:PORT")
            }
            return endpoint
        }
        zone = flags.zone ?? ""
        if let count: Int = flags.vnodes, !VNode.isPossible(count: count) {
            throw ConfigurationFailure("vnodes: \(count); it must be \(VNode.possibleCounts)")
        }
        vnodes = flags.vnodes
        secretFile = flags.secretFile.map { SecretFile(path: $0) }
        secret = try secretFile?.read()
        let tls = (flags.tlsCert, flags.tlsKey, flags.tlsCA)
        switch tls {
        case (.some(let cert), .some(let key), .some(let authority)):
            self.tls = TLSPaths(certificate: cert, key: key, authority: authority)
        case (nil, nil, nil): self.tls = nil
        default: throw ConfigurationFailure("--tls-cert, --tls-key and --tls-ca must be given together")
        }
    }

    /// Reads the files that the settings name, as a node does at its start, and checks that peers can prove their
    /// identity.
    ///
    /// - Parameter forLater: no node starts now, so no peer could report an expired certificate, and the dates are
    ///   checked here.
    /// - Throws: ``ConfigurationFailure`` with what is wrong.
    func check(forLater: Bool = false) throws {
        do throws(CallError) {
            try tls?.check()
            if forLater { try tls?.checkDates() }
        } catch {
            throw ConfigurationFailure("tls: \(Self.words(error.message))")
        }
        if let tls { try PrivateFile.check(tls.key, "tls-key") }
        do throws(CallError) {
            try ClusterTransport.checkCredentials(tls, secret, to: "listen on", listen.host)
            for endpoint in join { try ClusterTransport.checkCredentials(tls, secret, to: "connect to", endpoint.host) }
        } catch {
            throw ConfigurationFailure(error.message)
        }
    }

    /// Rewrites the TLS library's error names in plain words.
    private static func words(_ message: String) -> String {
        message.replacing("do not work: failedToLoadPrivateKey", with: "do not belong together")
            .replacing("failedToLoadPrivateKey", with: "it holds no PEM private key, or the key has a passphrase")
            .replacing("failedToLoadCertificate", with: "it holds no PEM certificate")
    }
}

/// Finds a port that nobody listens on.
enum FreePort {
    /// The wanted port if it is free, otherwise any free one.
    static func find(_ host: String, preferring wanted: Int = 0) throws -> Int {
        for port in wanted == 0 ? [0] : [wanted, 0] {
            let descriptor = socket(AF_INET, Int32(SOCK_STREAM.rawValue), 0)
            guard descriptor >= 0 else { break }
            defer { close(descriptor) }
            var reuse: Int32 = 1
            setsockopt(descriptor, SOL_SOCKET, SO_REUSEADDR, &reuse, socklen_t(MemoryLayout<Int32>.size))
            var address = sockaddr_in()
            address.sin_family = sa_family_t(AF_INET)
            address.sin_port = in_port_t(port).bigEndian
            inet_pton(AF_INET, host == "localhost" ? "127.0.0.1" : host, &address.sin_addr)
            var size = socklen_t(MemoryLayout<sockaddr_in>.size)
            let isFree = withUnsafeMutablePointer(to: &address) { pointer in
                pointer.withMemoryRebound(to: sockaddr.self, capacity: 1) { base in
                    bind(descriptor, base, size) == 0 && listen(descriptor, 1) == 0
                        && getsockname(descriptor, base, &size) == 0
                }
            }
            if isFree { return Int(in_port_t(bigEndian: address.sin_port)) }
        }
        throw ConfigurationFailure("there is no free port on \(host)")
    }
}
