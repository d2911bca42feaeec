/// The key with which Dataprism checks the JSON Web Tokens of an application that signs its own tokens.
///
/// Users can log in with a token from an identity provider. An OpenID Connect provider publishes its keys, but an
/// application does not, so its ``IdentityProvider`` stores this value: either the location of a shared secret, or
/// public keys. This is a stored format.
package struct SigningKey: Hashable, Sendable, Codable {
    /// Where the shared secret is, such as `env:DATAPRISM_SECRET_JWT`. nil if the key is a public one.
    package var secret: String?
    /// Where a second secret is, which is also accepted while the application changes over to the first.
    package var formerSecret: String?
    /// The public keys, as PEM. nil if the key is a shared secret.
    package var publicKey: String?
    /// When the key was created, in microseconds since 1970. Sessions that began under another value have ended.
    package var created: Int64

    package init(secret: String?, formerSecret: String?, publicKey: String?) {
        self.secret = secret
        self.formerSecret = formerSecret
        self.publicKey = publicKey
        created = 0
    }

    /// The places of all its secrets.
    package var secrets: [String] { [secret, formerSecret].compactMap(\.self) }

    /// Whether this key accepts every token that `other` does.
    package func includes(_ other: SigningKey) -> Bool {
        func publicKeys(of key: SigningKey) -> Set<[UInt8]> {
            Set((key.publicKey.flatMap(Self.publicKeys) ?? []).map(\.encoded))
        }
        return Set(secrets).isSuperset(of: other.secrets) && publicKeys(of: self).isSuperset(of: publicKeys(of: other))
    }
}
