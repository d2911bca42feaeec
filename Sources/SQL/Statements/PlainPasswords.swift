internal import Dataflow

/// Keeps passwords from being sent in plain text by accident. A new connection to a broker on another machine sends a
/// password without TLS only if its statement says `tls = false`.
///
/// Other connectors need no such rule. Databases have a ``CertificateDefault``, and the others name their protocol: in
/// the scheme of an address, or in Kafka's `security_protocol`.
package enum PlainPasswords {
    private static let connectors: Set<String> = ["amqp", "mqtt", "nats", "redis"]
    private static let secrets: [String] = ["password", "token"]

    /// - Parameter options: those of a connection, a source or a sink.
    /// - Parameter former: those of the definition that this one replaces. If that definition already sent a secret in
    ///   plain text to the same host, the new one may do so too.
    package static func check(
        _ options: [String: String], connector: String, after former: [String: String]?, _ catalog: Catalog
    ) throws(Failure) {
        guard connectors.contains(connector), !catalog.mayLackStoredTables,
            let (secret, host) = exposure(in: options, catalog),
            former.flatMap({ exposure(in: $0, catalog) })?.host != host
        else { return }
        throw Failure(
            .invalidParameterValue, "the \(secret) would be sent to \(host) in plain text",
            hint: "Add tls = true. If the server has no TLS and you trust the network, add tls = false.")
    }

    /// The secret that these options would send in plain text to another machine. A secret of a named connection was
    /// checked with that connection.
    private static func exposure(in options: [String: String], _ catalog: Catalog) -> (secret: String, host: String)? {
        let own: [String: String] = catalog.withoutConnection(options)
        let all: [String: String] = catalog.state.connected(options)
        guard all["tls"] == nil, let host: String = all["host"], !CertificateDefault.isLoopback(host),
            let secret: String = secrets.first(where: { own[$0] != nil })
        else { return nil }
        return (secret, host)
    }
}
