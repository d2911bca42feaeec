internal import Foundation
package import NIOSSL

/// The contents of a PEM file with certificates or a key, together with the flag that named the file, so that errors
/// can say which setting is wrong.
package struct PEMFile: Sendable, Equatable {
    /// The flag that names the file.
    let option: String
    package let path: String
    let bytes: [UInt8]

    package init(_ option: String, _ path: String, bytes: [UInt8]) {
        (self.option, self.path, self.bytes) = (option, path, bytes)
    }

    /// Reads the file. With `isPrivate`, it is an error if others than its owner can read it.
    package init(_ option: String, _ path: String, isPrivate: Bool = false) throws(ConfigurationFailure) {
        self.init(option, path, bytes: try PrivateFile.read(path, option, isPrivate: isPrivate))
    }

    /// Returns the file's certificates. It throws if there is none.
    package func certificates() throws(ConfigurationFailure) -> [NIOSSLCertificate] {
        do {
            return try NIOSSLCertificate.fromPEMBytes(bytes)
        } catch {
            throw ConfigurationFailure("\(option): \(path) holds no PEM certificate, or a damaged one")
        }
    }

    package func key() throws(ConfigurationFailure) -> NIOSSLPrivateKey {
        do {
            return try NIOSSLPrivateKey(bytes: bytes, format: .pem)
        } catch {
            throw ConfigurationFailure("\(option): \(path) holds no PEM private key, or the key has a passphrase")
        }
    }
}

/// The time in which the certificates of a file are valid, in seconds since 1970.
package struct CertificateValidity: Sendable {
    /// The flag that names the file.
    package let option: String
    let path: String
    package let valid: ClosedRange<Int>

    private static let day: Int = 86_400

    /// Reads the validity. Of a chain, the first certificate counts. Of several authorities, the one that lasts longest
    /// counts.
    package init(_ file: PEMFile, isAuthority: Bool) throws(ConfigurationFailure) {
        let all: [NIOSSLCertificate] = try file.certificates()
        let now: Int = time(nil)
        let begun: [NIOSSLCertificate] = isAuthority ? all.filter { $0.notValidBefore <= now } : []
        let counting: NIOSSLCertificate = begun.max { $0.notValidAfter < $1.notValidAfter } ?? all[0]
        (option, path) = (file.option, file.path)
        valid = min(counting.notValidBefore, counting.notValidAfter)...counting.notValidAfter
    }

    package static func text(_ seconds: Int) -> String {
        Date(timeIntervalSince1970: Double(seconds)).formatted(.iso8601)
    }

    /// Returns why the certificate is not valid at `now`, or nil if it is valid.
    package func problem(now: Int) -> String? {
        if valid.contains(now) { return nil }
        return now < valid.lowerBound
            ? "\(option): the certificate in \(path) is not valid before \(Self.text(valid.lowerBound)); check the clock"
            : "\(option): the certificate in \(path) has expired at \(Self.text(valid.upperBound)); renew it"
    }

    /// Returns a warning if the certificate expires soon: within 30 days, or for a short-lived certificate within the
    /// last quarter of its lifetime.
    package func warning(now: Int) -> String? {
        guard valid.upperBound - now < min(30 * Self.day, (valid.upperBound - valid.lowerBound) / 4) else { return nil }
        return problem(now: now)
            ?? "\(option): the certificate in \(path) expires at \(Self.text(valid.upperBound)); renew it"
    }
}
