internal import CCrypto

/// Swift wrappers for libcrypto's SHA-256 and HMAC-SHA256. With the HMAC, nodes prove in their handshake that they know
/// the cluster's secret.
package enum SHA256 {
    package static func hash(_ bytes: UnsafeRawBufferPointer) -> [UInt8] {
        var hash = [UInt8](repeating: 0, count: 32)
        let result = EVP_Digest(bytes.baseAddress, bytes.count, &hash, nil, EVP_sha256(), nil)
        precondition(result == 1, "libcrypto cannot compute SHA-256")
        return hash
    }

    /// Returns the HMAC-SHA256 of the message.
    package static func code(of message: [UInt8], key: [UInt8]) -> [UInt8] {
        var code = [UInt8](repeating: 0, count: 32)
        let result = HMAC(EVP_sha256(), key, Int32(key.count), message, message.count, &code, nil)
        precondition(result != nil, "libcrypto cannot compute HMAC-SHA256")
        return code
    }
}
