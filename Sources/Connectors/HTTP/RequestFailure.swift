internal import AsyncHTTPClient
internal import Glibc
internal import NIOCore
internal import NIOPosix
internal import NIOSSL

/// Interprets the errors of the HTTP client library for connectors: it puts them in plain words for users, and says
/// whether a failed request may have reached the server, which decides whether a retry is safe.
package enum RequestFailure {
    /// Returns whether the request may have reached the server. It has not if no connection was made.
    static func mayHaveArrived(_ error: any Error) -> Bool {
        if let error = error as? IOError { return [ECONNRESET, EPIPE].contains(error.errnoCode) }
        if case NIOSSLError.handshakeFailed = error { return false }
        return !(error is NIOConnectionError || error is ServerIdentity.Mismatch || error is NIOSSLExtraError)
            && ![HTTPClientError.connectTimeout, .tlsHandshakeTimeout, .getConnectionFromPoolTimeout].contains(
                error as? HTTPClientError)
    }

    /// Why a request got no answer.
    package static func reason(_ error: any Error) -> String {
        if let error = error as? IOError { return String(cString: strerror(error.errnoCode)).lowercased() }
        if let error = error as? NIOConnectionError {
            if let first = error.connectionErrors.first { return reason(first.error) }
            return "the host \(error.host) is unknown"
        }
        if let error = error as? HTTPClientError, [.connectTimeout, .deadlineExceeded].contains(error) {
            return "it timed out"
        }
        if case NIOSSLError.handshakeFailed(let cause) = error, "\(cause)".contains("CERTIFICATE_VERIFY_FAILED") {
            return "its certificate has expired, or no trusted authority has signed it"
        }
        return "\(error)"
    }
}
