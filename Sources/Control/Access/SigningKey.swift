/// The key with which an application signs its own tokens, in place of the keys that an OpenID Connect provider
/// publishes. This is a stored format.
package struct SigningKey: Hashable, Sendable, Codable {
    /// Where the shared secret is, such as `env:DATAPRISM_SECRET_JWT`. nil if the key is a public one.
    package var secret: String?
    /// The public keys, as PEM or as JSON Web Keys. nil if the key is a shared secret.
    package var publicKey: String?
    /// Microseconds since 1970. It tells the provider from a later one with the same name and options.
    package var created: Int64

    package init(secret: String?, publicKey: String?, created: Int64) {
        self.secret = secret
        self.publicKey = publicKey
        self.created = created
    }
}
