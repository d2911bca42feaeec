internal import Glibc
internal import NIOCore
internal import NIOPosix

/// Turns SwiftNIO's socket addresses and errors into short texts for log lines and error messages, such as "connection
/// refused". It also recognises a refused connection, which shows that a peer's process has ended.
enum SocketFailure {
    /// `host:port`, as in the flags.
    static func text(_ address: SocketAddress) -> String {
        guard let host = address.ipAddress, let port = address.port else { return "\(address)" }
        return Endpoint(host: host, port: port).description
    }

    /// The error without the library's own words.
    static func text(_ error: any Error) -> String {
        if let error = error as? IOError { return String(cString: strerror(error.errnoCode)).lowercased() }
        guard let error = error as? NIOConnectionError else { return "\(error)" }
        if let failure = error.connectionErrors.first { return text(failure.error) }
        return error.dnsAError == nil && error.dnsAAAAError == nil ? "nobody answers" : "the host is unknown"
    }

    /// Whether the host has said that no process listens at the address.
    static func isRefusal(_ error: any Error) -> Bool {
        if let error = error as? IOError { return error.errnoCode == ECONNREFUSED }
        return (error as? NIOConnectionError)?.connectionErrors.contains { isRefusal($0.error) } == true
    }

    /// Why a node cannot listen on an address, and what to do about it.
    static func text(ofListening error: any Error) -> String {
        guard let error = error as? IOError, error.errnoCode == EADDRINUSE else { return text(error) }
        return "another process uses the port; choose another one with --listen"
    }
}
