internal import CCrypto

// Swift wrappers around libcrypto's private keys and X.509 certificates. `dataprism init` makes keys and certificates
// with them, and a node reads the user's name from a client's certificate.

/// A private key of libcrypto.
package final class PrivateKey {
    fileprivate let pointer: OpaquePointer

    /// Makes a new key on the curve P-256, which all clients know.
    init() throws(CommandFailure) {
        let context: OpaquePointer? = EVP_PKEY_CTX_new_from_name(nil, "EC", nil)
        defer { EVP_PKEY_CTX_free(context) }
        var made: OpaquePointer?
        guard EVP_PKEY_keygen_init(context) == 1, EVP_PKEY_CTX_set_group_name(context, "P-256") == 1,
            EVP_PKEY_generate(context, &made) == 1, let made
        else { throw CommandFailure("libcrypto cannot make a key") }
        pointer = made
    }

    /// Reads a PEM key. Returns nil if the bytes hold no key, or if the key has a passphrase.
    init?(pem: [UInt8]) {
        guard let read: OpaquePointer = reading(pem, { PEM_read_bio_PrivateKey($0, nil, { _, _, _, _ in 0 }, nil) })
        else { return nil }
        pointer = read
    }

    deinit { EVP_PKEY_free(pointer) }

    var pem: [UInt8] { writing { PEM_write_bio_PrivateKey($0, pointer, nil, nil, 0, nil, nil) } }
}

/// An X.509 certificate of libcrypto.
package final class Certificate {
    /// What a certificate is good for.
    package enum Use {
        case authority
        /// A node shows it to clients, under these names and addresses.
        case server([String])
        /// A node shows it to other nodes, at both ends of a connection.
        case node
        case client

        fileprivate var extensions: [(id: Int32, value: String)] {
            let leaf: [(id: Int32, value: String)] = [
                (NID_basic_constraints, "critical,CA:FALSE"), (NID_key_usage, "critical,digitalSignature"),
                (NID_authority_key_identifier, "keyid"),
            ]
            switch self {
            case .authority:
                return [
                    (NID_basic_constraints, "critical,CA:TRUE,pathlen:0"),
                    (NID_key_usage, "critical,keyCertSign,cRLSign"),
                ]
            case .server(let hosts):
                let names: String = hosts.map { (IPAddress($0) == nil ? "DNS:" : "IP:") + $0 }.joined(separator: ",")
                return leaf + [(NID_ext_key_usage, "serverAuth"), (NID_subject_alt_name, names)]
            case .node: return leaf + [(NID_ext_key_usage, "serverAuth,clientAuth")]
            case .client: return leaf + [(NID_ext_key_usage, "clientAuth")]
            }
        }
    }

    /// The most characters of a common name.
    static let nameMax: Int = 64
    /// A new certificate is valid since an hour ago, for machines whose clocks are behind.
    private static let backdating: Int = -3600

    private let pointer: OpaquePointer

    package init?(der: [UInt8]) {
        guard let read: OpaquePointer = reading(der, { d2i_X509_bio($0, nil) }) else { return nil }
        pointer = read
    }

    package init?(pem: [UInt8]) {
        guard let read: OpaquePointer = reading(pem, { PEM_read_bio_X509($0, nil, nil, nil) }) else { return nil }
        pointer = read
    }

    /// Makes a new certificate for `key`. Without an issuer, the certificate is signed with that key.
    package init(
        name: String, use: Use, key: PrivateKey, days: Int, issuer: (certificate: Certificate, key: PrivateKey)?
    ) throws(CommandFailure) {
        guard let made: OpaquePointer = X509_new() else { throw CommandFailure("libcrypto has no memory") }
        pointer = made
        defer { withExtendedLifetime((key, issuer)) {} }
        let signer: OpaquePointer = issuer?.certificate.pointer ?? made
        var context: X509V3_CTX = X509V3_CTX()
        X509V3_set_ctx(&context, signer, made, nil, nil, 0)
        func add(_ id: Int32, _ value: String) -> Bool {
            let entry: OpaquePointer? = X509V3_EXT_conf_nid(nil, &context, id, value)
            defer { X509_EXTENSION_free(entry) }
            return entry != nil && X509_add_ext(made, entry, -1) == 1
        }
        guard X509_set_version(made, 2) == 1,
            ASN1_INTEGER_set_uint64(X509_get_serialNumber(made), .random(in: 1 ... .max)) == 1,
            X509_gmtime_adj(X509_getm_notBefore(made), Self.backdating) != nil,
            X509_gmtime_adj(X509_getm_notAfter(made), days * 86_400) != nil,
            X509_NAME_add_entry_by_NID(
                X509_get_subject_name(made), NID_commonName, MBSTRING_UTF8, Array(name.utf8), Int32(name.utf8.count),
                -1,
                0) == 1,
            X509_set_issuer_name(made, X509_get_subject_name(signer)) == 1, X509_set_pubkey(made, key.pointer) == 1,
            add(NID_subject_key_identifier, "hash"), use.extensions.allSatisfy({ add($0.id, $0.value) }),
            X509_sign(made, (issuer?.key ?? key).pointer, EVP_sha256()) > 0
        else { throw CommandFailure("libcrypto cannot make a certificate for \"\(name)\"") }
    }

    deinit { X509_free(pointer) }

    var pem: [UInt8] { writing { PEM_write_bio_X509($0, pointer) } }

    func belongs(to key: PrivateKey) -> Bool { X509_check_private_key(pointer, key.pointer) == 1 }

    /// The certificate's hash for binding a log-in to a connection (RFC 5929). It is nil if the certificate's signature
    /// names no hash.
    package var bindingHash: [UInt8]? {
        var id: Int32 = NID_undef
        guard OBJ_find_sigid_algs(X509_get_signature_nid(pointer), &id, nil) == 1, id != NID_undef else { return nil }
        var (hash, count): ([UInt8], UInt32) = (Array(repeating: 0, count: 64), 0)
        let digest: OpaquePointer? =
            id == NID_md5 || id == NID_sha1 ? EVP_sha256() : EVP_get_digestbyname(OBJ_nid2sn(id))
        return digest != nil && X509_digest(pointer, digest, &hash, &count) == 1 ? Array(hash.prefix(Int(count))) : nil
    }

    /// The subject's common name. It is nil unless the subject has exactly one.
    package var commonName: String? {
        let subject: OpaquePointer? = X509_get_subject_name(pointer)
        let index: Int32 = X509_NAME_get_index_by_NID(subject, NID_commonName, -1)
        guard index >= 0, X509_NAME_get_index_by_NID(subject, NID_commonName, index) < 0 else { return nil }
        var text: UnsafeMutablePointer<UInt8>?
        let count: Int32 = ASN1_STRING_to_UTF8(&text, X509_NAME_ENTRY_get_data(X509_NAME_get_entry(subject, index)))
        defer { CRYPTO_free(text, nil, 0) }
        return count > 0 ? String(decoding: UnsafeBufferPointer(start: text, count: Int(count)), as: UTF8.self) : nil
    }
}

/// Passes the bytes to one of libcrypto's readers. libcrypto keeps its errors for each thread, so they are cleared
/// afterwards.
private func reading(_ bytes: [UInt8], _ read: (OpaquePointer) -> OpaquePointer?) -> OpaquePointer? {
    bytes.withUnsafeBytes { bytes in
        defer { ERR_clear_error() }
        guard let source: OpaquePointer = BIO_new_mem_buf(bytes.baseAddress, Int32(bytes.count)) else { return nil }
        defer { BIO_free(source) }
        return read(source)
    }
}

private func writing(_ write: (OpaquePointer?) -> Int32) -> [UInt8] {
    let target: OpaquePointer? = BIO_new(BIO_s_mem())
    defer { BIO_free(target) }
    precondition(write(target) == 1, "libcrypto has no memory")
    var bytes: [UInt8] = Array(repeating: 0, count: BIO_ctrl_pending(target))
    BIO_read(target, &bytes, Int32(bytes.count))
    return bytes
}
