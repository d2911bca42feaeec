internal import Actors
internal import AsyncHTTPClient
internal import Foundation
internal import NIOCore

/// Sends an HTTP request to a host's checked addresses, trying one after the other. Connectors send through this type
/// so that DNS cannot lead a request to an address that the node's settings forbid.
///
/// A caller first asks which addresses are allowed, usually with ``OutboundAccess/addresses(of:)``, and then sends to
/// exactly these. The host's name is not resolved again in between, and redirects are not followed.
struct HTTPEndpoint: Sendable {
    /// Says why no address has answered a request.
    struct Failure: Error {
        var reason: String
        /// False if the server has certainly not got the request.
        var mayHaveArrived: Bool = false
    }

    /// The host's name or address. An IPv6 address has no brackets here.
    let host: String
    let port: Int

    init(_ url: String) throws(ConnectorError) {
        guard let parts = URL(string: url), let named: String = parts.host else {
            throw ConnectorError("\(url) is no address")
        }
        host = named.trimmingCharacters(in: CharacterSet(charactersIn: "[]"))
        port = parts.port ?? (parts.scheme?.lowercased() == "https" ? 443 : 80)
    }

    /// Sends the request to one address after the other, until one answers. A server may listen at only some of them.
    ///
    /// - Parameters:
    ///   - timeout: how long each address may take until the head of its answer has come.
    ///   - atMostOnce: if true, no further address is tried once the request may have arrived.
    ///   - read: makes the result of a response. If it throws, the address counts as one that has not answered.
    func send<Answer>(
        _ request: HTTPClientRequest, to addresses: [String], timeout: TimeAmount, atMostOnce: Bool = false,
        read: (HTTPClientResponse) async throws -> Answer
    ) async throws(Failure) -> Answer {
        var failure = Failure(reason: "\(host) has no address")
        for address in addresses {
            do {
                let client: HTTPClient = await PostClients.shared.client(for: host, at: address)
                return try await read(try await client.execute(request, timeout: timeout))
            } catch {
                // The text of this error would show the header's value, which may be a secret.
                if "\(error)".contains("invalidHeaderField") {
                    failure.reason = "a header has a character that HTTP does not allow"
                    break
                }
                failure.reason = RequestFailure.reason(error)
                if RequestFailure.mayHaveArrived(error) { failure.mayHaveArrived = true }
                if atMostOnce, failure.mayHaveArrived { break }
            }
        }
        throw failure
    }
}

extension OutboundAccess {
    /// Returns the endpoint's addresses that connectors may reach. There is at least one.
    func addresses(of endpoint: HTTPEndpoint) async throws(ConnectorError) -> [String] {
        try await addresses(of: endpoint.host, port: endpoint.port)
    }

    /// Returns a client for the first address of the URL's host that connectors may reach.
    func client(for url: String) async throws(ConnectorError) -> HTTPClient {
        let endpoint = try HTTPEndpoint(url)
        guard let address: String = try await addresses(of: endpoint).first else {
            throw ConnectorError("\(endpoint.host) has no address")
        }
        return await PostClients.shared.client(for: endpoint.host, at: address)
    }
}
