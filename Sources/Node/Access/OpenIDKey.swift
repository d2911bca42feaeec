internal import Connectors
internal import CCrypto
internal import Commands
internal import Coordination
internal import Foundation

/// A key that checks the signature of a JSON Web Token with which a client logs in. It is a public key that an identity
/// provider publishes (RFC 7517), or the public key or shared secret of an application that signs its own tokens. This
/// file converts such keys into the form that OpenSSL reads, and verifies signatures with OpenSSL.
struct OpenIDKey: Sendable {
    /// A signature algorithm (RFC 7518). The algorithm `none` is not accepted.
    struct Algorithm: Sendable {
        let name: String
        /// `RSA`, a curve, or ``OpenIDKey/secretKind``.
        fileprivate let kind: String
        fileprivate let digest: String?

        /// The algorithms that use a public key.
        static let all: [Algorithm] =
            [("256", "P-256"), ("384", "P-384"), ("512", "P-521")].flatMap { bits, curve in
                [("RS", "RSA"), ("PS", "RSA"), ("ES", curve)].map {
                    Algorithm(name: $0 + bits, kind: $1, digest: "SHA" + bits)
                }
            } + ["EdDSA", "Ed25519"].map { Algorithm(name: $0, kind: "Ed25519", digest: nil) }

        /// The algorithms that use a shared secret. Only an application's key can be such a secret.
        static let shared: [Algorithm] = ["256", "384", "512"].map {
            Algorithm(name: "HS" + $0, kind: OpenIDKey.secretKind, digest: "SHA" + $0)
        }

        var isShared: Bool { kind == OpenIDKey.secretKind }
    }

    private static let secretKind: String = "oct"
    /// A shorter secret could be guessed from any token.
    static let secretBytesMin: Int = 32

    /// The object identifier of each curve, and the bytes of one of its numbers.
    private static let curves: [String: (id: [UInt8], size: Int)] = [
        "P-256": ([0x2A, 0x86, 0x48, 0xCE, 0x3D, 3, 1, 7], 32), "P-384": ([0x2B, 0x81, 4, 0, 0x22], 48),
        "P-521": ([0x2B, 0x81, 4, 0, 0x23], 66),
    ]
    /// The bytes of an RSA modulus: 2048 to 8192 bits.
    private static let modulusSizes: ClosedRange<Int> = 256...1024

    let id: String?
    private let kind: String
    /// The only algorithm that the key is for, if it names one.
    private let algorithm: String?
    /// The public key as a SubjectPublicKeyInfo in DER, or the shared secret.
    private let encoded: [UInt8]

    init(_ key: SigningKey.PublicKey) {
        id = nil
        kind = key.kind
        algorithm = nil
        encoded = key.encoded
    }

    /// Makes a key of a shared secret. Returns nil if the secret is too short.
    init?(secret: String) {
        guard secret.utf8.count >= Self.secretBytesMin else { return nil }
        id = nil
        kind = Self.secretKind
        algorithm = nil
        encoded = Array(secret.utf8)
    }

    /// Reads a JSON Web Key. Returns nil if the key is not for signatures, is weak, or is of an unknown kind.
    init?(_ fields: [String: Any]) {
        func bytes(_ name: String) -> [UInt8]? { (fields[name] as? String).flatMap { Base64.decodeFromURL($0[...]) } }
        guard fields["use"] as? String ?? "sig" == "sig", (fields["key_ops"] as? [String])?.contains("verify") ?? true
        else { return nil }
        let type: String? = fields["kty"] as? String
        (id, algorithm) = (fields["kid"] as? String, fields["alg"] as? String)
        kind = type == "RSA" ? "RSA" : fields["crv"] as? String ?? ""
        let (description, key): ([UInt8], [UInt8])
        if type == "RSA", let modulus = bytes("n"), let exponent = bytes("e"),
            Self.modulusSizes.contains(modulus.drop(while: { $0 == 0 }).count), exponent.count <= 8
        {
            description = DER.identifier([0x2A, 0x86, 0x48, 0x86, 0xF7, 0x0D, 1, 1, 1]) + DER.null
            key = DER.sequence(DER.integer(modulus[...]) + DER.integer(exponent[...]))
        } else if type == "EC", let curve = Self.curves[kind], let x = bytes("x"), let y = bytes("y"),
            max(x.count, y.count) <= curve.size
        {
            description = DER.identifier([0x2A, 0x86, 0x48, 0xCE, 0x3D, 2, 1]) + DER.identifier(curve.id)
            key = [4] + [x, y].flatMap { Array(repeating: 0, count: curve.size - $0.count) + $0 }
        } else if type == "OKP", kind == "Ed25519", let x = bytes("x"), x.count == 32 {
            (description, key) = (DER.identifier([0x2B, 0x65, 0x70]), x)
        } else {
            return nil
        }
        encoded = DER.sequence(DER.sequence(description) + DER.bits(key))
    }

    func verifies(_ signature: [UInt8], of message: [UInt8], by used: Algorithm) -> Bool {
        guard used.kind == kind, algorithm ?? used.name == used.name else { return false }
        if used.isShared {
            var expected = [UInt8](repeating: 0, count: Int(EVP_MAX_MD_SIZE))
            var count: UInt32 = 0
            let digest: OpaquePointer? = used.digest.flatMap { EVP_get_digestbyname($0) }
            return HMAC(digest, encoded, Int32(encoded.count), message, message.count, &expected, &count) != nil
                && signature.count == Int(count) && CRYPTO_memcmp(expected, signature, signature.count) == 0
        }
        var signature: [UInt8] = signature
        if let size: Int = Self.curves[kind]?.size {
            guard signature.count == 2 * size else { return false }
            signature = DER.sequence(DER.integer(signature[..<size]) + DER.integer(signature[size...]))
        }
        let key: OpaquePointer? = encoded.withUnsafeBufferPointer { bytes in
            var start: UnsafePointer<UInt8>? = bytes.baseAddress
            return d2i_PUBKEY(nil, &start, bytes.count)
        }
        let context: OpaquePointer? = EVP_MD_CTX_new()
        defer {
            EVP_MD_CTX_free(context)
            EVP_PKEY_free(key)
            ERR_clear_error()
        }
        var options: OpaquePointer?
        guard key != nil, context != nil,
            EVP_DigestVerifyInit(context, &options, used.digest.flatMap { EVP_get_digestbyname($0) }, nil, key) == 1
        else { return false }
        if used.name.hasPrefix("PS") {
            guard EVP_PKEY_CTX_set_rsa_padding(options, RSA_PKCS1_PSS_PADDING) == 1,
                EVP_PKEY_CTX_set_rsa_pss_saltlen(options, RSA_PSS_SALTLEN_DIGEST) == 1
            else { return false }
        }
        return EVP_DigestVerify(context, signature, signature.count, message, message.count) == 1
    }
}

/// Encodes the few DER values that keys and signatures need. A value must be smaller than 64 KB.
private enum DER {
    static let null: [UInt8] = [5, 0]

    static func sequence(_ content: [UInt8]) -> [UInt8] { value(0x30, content) }
    static func identifier(_ content: [UInt8]) -> [UInt8] { value(6, content) }
    static func bits(_ content: [UInt8]) -> [UInt8] { value(3, [0] + content) }

    /// Encodes an unsigned big-endian number as a DER integer.
    static func integer(_ number: ArraySlice<UInt8>) -> [UInt8] {
        let digits: [UInt8] = Array(number.drop { $0 == 0 })
        return value(2, (digits.first ?? 0x80 >= 0x80 ? [0] : []) + digits)
    }

    private static func value(_ tag: UInt8, _ content: [UInt8]) -> [UInt8] {
        let (high, low): (UInt8, UInt8) = (UInt8(content.count >> 8), UInt8(content.count & 0xFF))
        let length: [UInt8] = high > 0 ? [0x82, high, low] : low >= 0x80 ? [0x81, low] : [low]
        return [tag] + length + content
    }
}
