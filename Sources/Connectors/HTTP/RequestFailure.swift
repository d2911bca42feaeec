internal import AsyncHTTPClient
internal import Glibc
internal import NIOCore
internal import NIOPosix

/// Errors of HTTP requests in plain words.
package enum RequestFailure {
    /// False if there was no connection.
    static func mayHaveArrived(_ error: any Error) -> Bool {
        if let error = error as? IOError { return [ECONNRESET, EPIPE].contains(error.errnoCode) }
        return [HTTPClientError.deadlineExceeded, .readTimeout, .remoteConnectionClosed].contains(error as? HTTPClientError)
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
        return "\(error)"
    }
}
