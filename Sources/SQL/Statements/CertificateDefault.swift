/// A user who connects to PostgreSQL or MySQL on another machine, and says nothing about TLS, should not end up
/// trusting any server that answers. So a new connection, source or sink gets `sslmode = 'verify-full'`, which checks
/// the server's certificate, unless its statement says otherwise.
///
/// The default is written into the stored options. So a definition that an older version of Dataprism has stored
/// without the option keeps its behaviour.
package enum CertificateDefault {
    package static let option: String = "sslmode"

    /// - Parameter options: those of a connection, or of a source or sink that has the server's address itself.
    /// - Parameter former: those of the definition that this one replaces.
    package static func completing(_ options: [String: String], connector: String, after former: [String: String]?)
        -> [String: String]
    {
        guard ["postgres", "mysql"].contains(connector), options["connection"] == nil, isUnchecked(options),
            let host: String = options["host"], !isLoopback(host)
        else { return options }
        if let former, former["host"] == host, isUnchecked(former) { return options }
        return options.merging([option: "verify-full"]) { $1 }
    }

    /// Whether the options say nothing about certificates. With `ssl_ca_pem`, every version of Dataprism checks the
    /// certificate.
    private static func isUnchecked(_ options: [String: String]) -> Bool {
        options[option] == nil && options["ssl_ca_pem"] == nil
    }

    /// Whether the host is certainly this machine. Any other name may come to stand for another machine.
    static func isLoopback(_ host: String) -> Bool {
        let numbers: [UInt8?] = host.split(separator: ".").map { UInt8($0) }
        return ["localhost", "::1"].contains(host.lowercased())
            || numbers.count == 4 && numbers[0] == 127 && !numbers.contains(nil)
    }
}
