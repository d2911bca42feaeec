internal import Foundation
internal import NIOSSL

/// What a command needs for a secure connection to a node: the authority by which it recognizes the node, and the token
/// or certificate that proves who the user is.
package struct Credentials: Sendable, Codable, Equatable {
    var token: String?
    /// The PEM certificates of the authorities that may have signed the node's certificate. With nil, the system's
    /// authorities are trusted.
    var authority: String?
    /// The paths of the user's certificate and its key. The files are read each time, because they may have been
    /// renewed.
    var certificateFile: String?
    var keyFile: String?

    package init(token: String? = nil, authority: String? = nil, certificateFile: String? = nil, keyFile: String? = nil)
    {
        self.token = token
        self.authority = authority
        self.certificateFile = certificateFile
        self.keyFile = keyFile
    }

    /// Checks and trims a token that a file, a variable or a person has given. `place` names that source in the error.
    package static func token(_ text: String, from place: String) throws(ConfigurationFailure) -> String {
        let token: String = text.trimmingCharacters(in: .whitespacesAndNewlines)
        guard !token.isEmpty, token.utf8.allSatisfy({ (0x21...0x7E).contains($0) }) else {
            throw ConfigurationFailure("\(place) holds no token; it must be one word, such as dp_…")
        }
        return token
    }

    package static func token(in path: String) throws(ConfigurationFailure) -> String {
        try token(String(decoding: PrivateFile.read(path, "token-file"), as: UTF8.self), from: "token-file: \(path)")
    }

    /// Returns these credentials, with the missing parts taken from `others`. A token and a certificate are never
    /// mixed, because they may belong to two different users.
    func completed(by others: Credentials) -> Credentials {
        var all: Credentials = token == nil && certificateFile == nil ? others : self
        all.authority = authority ?? others.authority
        return all
    }

    func tls() throws(ConfigurationFailure) -> TLSConfiguration {
        var configuration: TLSConfiguration = .ofClients
        if let authority {
            configuration.trustRoots = .certificates(
                try PEMFile("ca-file", "the log-in", bytes: Array(authority.utf8)).certificates())
        }
        guard let certificateFile, let keyFile else { return configuration }
        let certificate: PEMFile = try PEMFile("cert-file", certificateFile)
        if let problem: String = try CertificateValidity(certificate, isAuthority: false).problem(now: time(nil)) {
            throw ConfigurationFailure(problem)
        }
        configuration.certificateChain = try certificate.certificates().map { .certificate($0) }
        configuration.privateKey = .privateKey(try PEMFile("key-file", keyFile, isPrivate: true).key())
        return configuration
    }
}
