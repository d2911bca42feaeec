internal import CCrypto
internal import CUTF8Proc
package import Dataflow
internal import FoundationEssentials
internal import Glibc

// The means by which clients log in: tokens, password verifiers and identity providers. These values are stored in the
// control log, so tokens and passwords are kept only as hashes.

/// A secret that stands for a user. The control log has only its hash.
package struct Token: Hashable, Sendable, Codable {
    package static let prefix: String = "dp_"

    package var name: String
    package var user: String
    package var hash: String
    /// The roles that limit the token: it may do only what both its user and these roles may. If nil, it may do all
    /// that its user may.
    package var scope: [String]?
    /// When the token was created and when it expires, in microseconds since 1970.
    package var created: Int64
    package var expires: Int64

    package init(_ secret: String, name: String, user: String, scope: [String]?, created: Int64, expires: Int64) {
        (self.name, self.user, self.scope) = (name, user, scope)
        (hash, self.created, self.expires) = (Self.hash(of: secret), created, expires)
    }

    /// The token's public id, which lists show and by which it is revoked.
    package var id: String { Self.id(ofHash: hash) }

    /// A new secret of 256 random bits.
    package static func make() -> String { prefix + Hex.encode(randomBytes(32)) }

    package static func hash(of secret: String) -> String { Hex.encode(sha256(Array(secret.utf8))) }

    static func id(ofHash hash: String) -> String { String(hash.prefix(12)) }
}

/// What is kept of a password: SCRAM-SHA-256 (RFC 7677), written as PostgreSQL writes it.
package struct PasswordVerifier: Hashable, Sendable {
    package static let prefix: String = "SCRAM-SHA-256$"
    private static let rounds: Int = 16_384
    /// A verifier that a client has made must be neither weak nor a way to keep the node busy.
    private static let allowedRounds: ClosedRange<Int> = 4_096...100_000

    package let rounds: Int
    package let salt: [UInt8]
    private let storedKey: [UInt8]
    private let serverKey: [UInt8]

    package init(password: String) { self.init(password, salt: randomBytes(16), rounds: Self.rounds) }

    private init(_ password: String, salt: [UInt8], rounds: Int) {
        let text: [CChar] = Self.normalized(password)
        var salted: [UInt8] = Array(repeating: 0, count: 32)
        let status: Int32 = PKCS5_PBKDF2_HMAC(
            text, Int32(text.count), salt, Int32(salt.count), Int32(rounds), EVP_sha256(), 32, &salted)
        precondition(status == 1, "libcrypto cannot derive a key")
        (self.salt, self.rounds) = (salt, rounds)
        storedKey = sha256(Self.hmac(salted, "Client Key"))
        serverKey = Self.hmac(salted, "Server Key")
    }

    /// Parses `SCRAM-SHA-256$rounds:salt$stored key:server key`, and fails for any other text.
    package init?(text: String) {
        let parts: [Substring] = text.dropFirst(Self.prefix.count).split { $0 == "$" || $0 == ":" }
        let keys: [[UInt8]] = parts.dropFirst().compactMap { Data(base64Encoded: String($0)).map(Array.init) }
        guard text.hasPrefix(Self.prefix), parts.count == 4, keys.count == 3, let rounds: Int = Int(parts[0]),
            Self.allowedRounds.contains(rounds), (8...64).contains(keys[0].count), keys[1].count == 32,
            keys[2].count == 32
        else { return nil }
        (self.rounds, salt, storedKey, serverKey) = (rounds, keys[0], keys[1], keys[2])
    }

    package var text: String {
        let parts: [String] = [salt, storedKey, serverKey].map { Data($0).base64EncodedString() }
        return "\(Self.prefix)\(rounds):\(parts[0])$\(parts[1]):\(parts[2])"
    }

    /// Whether a password fits the verifier `text`. The check takes as long without a verifier, so that its time does
    /// not tell which users exist.
    package static func accepts(_ password: String, _ text: String?) -> Bool {
        guard let known: PasswordVerifier = text.flatMap(PasswordVerifier.init(text:)) else {
            _ = PasswordVerifier(password: password)
            return false
        }
        let given: PasswordVerifier = PasswordVerifier(password, salt: known.salt, rounds: known.rounds)
        return CRYPTO_memcmp(given.storedKey, known.storedKey, known.storedKey.count) == 0
    }

    /// Makes a verifier that no password fits, for a user name that has none. The same `secret` and name give the same
    /// salt.
    package init(madeUpFor user: String, secret: String) {
        (rounds, salt) = (Self.rounds, Array(Self.hmac(Array(secret.utf8), "Salt of " + user).prefix(16)))
        (storedKey, serverKey) = (randomBytes(32), randomBytes(32))
    }

    /// The server's signature of a SCRAM exchange. nil unless `proof` shows that the client knows the password.
    package func signature(of exchange: String, ifProvenBy proof: [UInt8]) -> [UInt8]? {
        let clientKey: [UInt8] = zip(proof, Self.hmac(storedKey, exchange)).map { $0 ^ $1 }
        guard proof.count == 32, CRYPTO_memcmp(sha256(clientKey), storedKey, 32) == 0 else { return nil }
        return Self.hmac(serverKey, exchange)
    }

    /// Normalizes a password to NFKC, as SASLprep does, so that the same letters are the same password on every
    /// keyboard.
    private static func normalized(_ password: String) -> [CChar] {
        guard !password.utf8.contains(0), let result: UnsafeMutablePointer<UInt8> = utf8proc_NFKC(password) else {
            return password.utf8.map { CChar(truncatingIfNeeded: $0) }
        }
        defer { free(result) }
        return String(cString: result).utf8.map { CChar(truncatingIfNeeded: $0) }
    }

    private static func hmac(_ key: [UInt8], _ text: String) -> [UInt8] {
        var result: [UInt8] = Array(repeating: 0, count: 32)
        let isDone: Bool = HMAC(EVP_sha256(), key, Int32(key.count), text, text.utf8.count, &result, nil) != nil
        precondition(isDone, "libcrypto cannot sign")
        return result
    }
}

/// An OpenID Connect provider, or an application with a key of its own, whose tokens are a log-in.
package struct IdentityProvider: Hashable, Sendable, Codable {
    package var name: String
    /// With a ``key``, the issuer and the audience may be empty. A token may then name any issuer or audience.
    package var issuer: String
    package var audience: String
    package var userClaim: String
    /// The claim that names the bearer's roles, as a path with dots, such as `realm_access.roles`.
    package var rolesClaim: String
    /// Where the console's secret is, if the provider demands one.
    package var clientSecret: String?
    /// The application's signing key, or nil if the issuer publishes its keys.
    @Indirect package var key: SigningKey? = nil
    /// The role of all bearers. nil if ``rolesClaim`` names their roles.
    package var role: String?

    package init(name: String, issuer: String, audience: String, userClaim: String, rolesClaim: String) {
        (self.name, self.issuer, self.audience) = (name, issuer, audience)
        (self.userClaim, self.rolesClaim) = (userClaim, rolesClaim)
    }
}

private func sha256(_ bytes: [UInt8]) -> [UInt8] {
    var hash: [UInt8] = Array(repeating: 0, count: 32)
    let status: Int32 = EVP_Digest(bytes, bytes.count, &hash, nil, EVP_sha256(), nil)
    precondition(status == 1, "libcrypto cannot hash")
    return hash
}

private func randomBytes(_ count: Int) -> [UInt8] { (0..<count).map { _ in UInt8.random(in: .min ... .max) } }

extension String {
    /// Whether these statements may have a password, a token or the condition of an erasure, and so must be neither
    /// shown nor kept.
    package var mayHoldSecret: Bool {
        let words: [Substring] = lowercased().split { !$0.isLetter }
        if zip(words, words.dropFirst()).contains(where: { $0 == "erase" && $1 == "from" }) { return true }
        return contains(Token.prefix) && words.contains("token")
            || zip(words, words.dropFirst()).contains {
                ["create", "alter"].contains($0) && ["user", "role", "group"].contains($1)
            }
    }
}
