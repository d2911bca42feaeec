internal import CCrypto
internal import FoundationEssentials

// Parses the public keys with which an application's JSON Web Tokens are checked. Private keys, weak keys and
// unsupported curves are refused.

extension SigningKey {
    /// One public key that can check the signatures of tokens.
    package struct PublicKey: Sendable {
        /// `RSA`, or the name that JSON Web Keys have for its curve.
        package let kind: String
        /// The key's SubjectPublicKeyInfo, in DER.
        package let encoded: [UInt8]
    }

    /// Describes the forms that ``publicKeys(in:)`` accepts, for error messages.
    package static let publicKeyForms: String =
        "PEM that begins with -----BEGIN PUBLIC KEY-----, of an RSA key with 2048 to 8192 bits, or of a key for "
        + "P-256, P-384, P-521 or Ed25519"

    private static let curves: [String: String] = ["prime256v1": "P-256", "secp384r1": "P-384", "secp521r1": "P-521"]

    /// The keys in a text of PEM blocks. nil if it has anything else, such as a private key or a weak one.
    package static func publicKeys(in text: String) -> [PublicKey]? {
        let compact: String = text.filter { !$0.isWhitespace }
        let parts: [Substring] = compact.split(separator: "-").map { $0 }
        guard !parts.isEmpty, parts.count.isMultiple(of: 3) else { return nil }
        var keys: [PublicKey] = []
        for start in stride(from: 0, to: parts.count, by: 3) {
            guard parts[start] == "BEGINPUBLICKEY", parts[start + 2] == "ENDPUBLICKEY",
                let encoded: [UInt8] = Data(base64Encoded: String(parts[start + 1])).map(Array.init),
                let kind: String = kind(ofKey: encoded)
            else { return nil }
            keys.append(PublicKey(kind: kind, encoded: encoded))
        }
        return keys
    }

    private static func kind(ofKey encoded: [UInt8]) -> String? {
        let key: OpaquePointer? = encoded.withUnsafeBufferPointer { bytes in
            var start: UnsafePointer<UInt8>? = bytes.baseAddress
            return d2i_PUBKEY(nil, &start, bytes.count)
        }
        defer {
            EVP_PKEY_free(key)
            ERR_clear_error()
        }
        guard key != nil else { return nil }
        if EVP_PKEY_is_a(key, "RSA") == 1 { return (2048...8192).contains(EVP_PKEY_get_bits(key)) ? "RSA" : nil }
        if EVP_PKEY_is_a(key, "ED25519") == 1 { return "Ed25519" }
        var name = [CChar](repeating: 0, count: 64)
        var length: Int = 0
        guard EVP_PKEY_get_group_name(key, &name, name.count, &length) == 1 else { return nil }
        return curves[String(decoding: name.prefix(length).map { UInt8(bitPattern: $0) }, as: UTF8.self)]
    }
}
