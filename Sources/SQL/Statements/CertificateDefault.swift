/// Makes a new connection to a database on another machine check the server's certificate, unless its statement says
/// otherwise.
///
/// The definition stores that choice as its `sslmode`. So a definition of an earlier release, which lacks the option,
/// keeps its meaning.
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

    /// With `ssl_ca_pem`, every release has checked the certificate.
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
