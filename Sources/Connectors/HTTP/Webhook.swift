package import Actors
internal import CCrypto
internal import Cluster
package import Dataflow
internal import Foundation

/// Lets services such as GitHub, Stripe or Slack push events to a table that has the option `webhook`. They cannot log
/// in, and sign each request with a shared secret instead. This type declares the options, verifies the signatures, and
/// finds the id by which a repeated delivery is recognised. All signing schemes use HMAC with SHA-256.
package struct Webhook: Sendable, Equatable {
    enum Scheme: String, CaseIterable {
        case github, stripe, standard, shopify, slack, hmac
    }

    /// What a signed push says about itself.
    package struct Delivery: Sendable {
        /// The delivery's id, which is the same for each try of the sender and has at most 128 bytes. It is nil if the
        /// sender gives no id.
        package var key: String?
        /// The text with which Slack tests a webhook's address. It must be sent back, and is not stored as a record.
        package var challenge: String?
        /// The event, if it came in a form.
        package var payload: [UInt8]?
    }

    /// Why a push does not count as signed.
    package struct Refusal: Error {
        package var reason: String
    }

    /// The size limit of a webhook's body, which anybody can send before the signature is checked. GitHub's largest
    /// bodies have this size.
    package static let bodyBytesMax: Int = 25 << 20

    static let options: [ConnectorOption] = [
        ConnectorOption(
            "webhook", .oneOf(Scheme.allCases.map(\.rawValue)),
            "Each push must be [signed](apis.md#webhooks) in this way, and then needs no log-in."),
        ConnectorOption("webhook_secret", .secret, "Where the webhook's secret is. Each line is one that counts.")
            .inPlace,
        ConnectorOption(
            "signature_header", .text, "For `hmac`: the header with the signature.", standard: "X-Signature"),
        ConnectorOption("delivery_header", .text, "The header with the delivery's id, if it is not the usual one."),
        ConnectorOption("delivery_field", .text, "The field with the delivery's id, if it is not the usual one."),
        ConnectorOption(
            "webhook_tolerance", .interval(orNone: false), "How far a signed time may be from the node's clock.",
            standard: "5 minutes"
        ).inPlace,
    ]

    private let scheme: Scheme
    private let secret: String
    private let ownHeader: String
    private let deliveryHeader: String?
    private let deliveryField: String?
    private let toleranceSeconds: Int64

    /// nil if the pushes to these tables of one topic need no signature.
    package init?(_ tables: [TableSchema]) {
        guard let table: TableSchema = tables.first(where: { $0.options["webhook"] != nil }),
            let scheme: Scheme = table.options["webhook"].flatMap(Scheme.init)
        else { return nil }
        let options: OptionValues = OptionValues(table.name, table.options, Self.options)
        self.scheme = scheme
        secret = options.text("webhook_secret") ?? ""
        ownHeader = options.text("signature_header") ?? ""
        (deliveryHeader, deliveryField) = (options.text("delivery_header"), options.text("delivery_field"))
        toleranceSeconds = (options.text("webhook_tolerance").flatMap(OptionType.microseconds) ?? 0) / 1_000_000
    }

    @Sendable static func complete(_ given: inout [String: String], _ table: String) throws(OptionProblem) {
        guard let scheme: String = given["webhook"] else {
            guard let name: String = options.map(\.name).first(where: { given[$0] != nil }) else { return }
            throw OptionProblem(
                "option \"\(name)\" needs the option \"webhook\"",
                hint: "Add webhook = 'github', or another way to sign.",
                option: name)
        }
        guard given["webhook_secret"] != nil else {
            throw OptionProblem(
                "option \"webhook\" needs the option \"webhook_secret\"",
                hint: "Add webhook_secret = 'env:\(OptionType.secretVariablePrefix)NAME'.", option: "webhook")
        }
        guard scheme == Scheme.hmac.rawValue || given["signature_header"] == nil else {
            throw OptionProblem("option \"signature_header\" is for webhook = 'hmac'", option: "signature_header")
        }
    }

    // MARK: Checking

    /// Returns the signing keys that are valid now.
    package func keys(_ secrets: Secrets) throws(ConnectorError) -> [[UInt8]] {
        let keys: [[UInt8]] = try secrets.value(secret).split(whereSeparator: \.isNewline).map { line in
            guard scheme == .standard else { return Array(line.utf8) }
            return Data(base64Encoded: String(line.trimmingPrefix("whsec_"))).map { Array($0) } ?? []
        }
        guard !keys.isEmpty, !keys.contains(where: \.isEmpty) else {
            throw ConnectorError("\(secret) is empty" + (scheme == .standard ? ", or is not whsec_ and Base64" : ""))
        }
        return keys
    }

    /// What the headers claim. It is read before the body, so that an unsigned request costs little.
    package struct Claim: Sendable {
        /// The text that precedes the body in the signed data.
        fileprivate var prefix: String = ""
        fileprivate var signatures: [[UInt8]]
        fileprivate var id: String?
    }

    /// Reads what a push's headers claim about its signature. `now` is in seconds since 1970.
    package func claim(now: Int64, _ header: (String) -> String?) throws(Refusal) -> Claim {
        func needed(_ name: String, or other: String? = nil) throws(Refusal) -> String {
            guard let value: String = header(name) ?? other.flatMap(header) else {
                throw Refusal(reason: "the header \(name) is missing")
            }
            return value
        }
        func fresh(_ text: String) throws(Refusal) -> String {
            guard let time: Int64 = Int64(text), time >= now - toleranceSeconds, time <= now + toleranceSeconds else {
                throw Refusal(reason: "the signed time is more than \(toleranceSeconds) s from the node's clock")
            }
            return text
        }
        func values(after name: String, in text: String, separator: Character) -> [Substring] {
            text.split(separator: separator).map { $0.drop { $0 == " " } }.filter { $0.hasPrefix(name) }.map {
                $0.dropFirst(name.count)
            }
        }
        var (prefix, id): (String, String?) = ("", nil)
        let texts: [Substring]
        switch scheme {
        case .github:
            texts = values(after: "sha256=", in: try needed("X-Hub-Signature-256"), separator: ",")
            id = header("X-GitHub-Delivery")
        case .stripe:
            let text: String = try needed("Stripe-Signature")
            prefix = try fresh(String(values(after: "t=", in: text, separator: ",").first ?? "")) + "."
            texts = values(after: "v1=", in: text, separator: ",")
        case .standard:
            texts = values(after: "v1,", in: try needed("webhook-signature", or: "svix-signature"), separator: " ")
            id = try needed("webhook-id", or: "svix-id")
            prefix = "\(id ?? "").\(try fresh(needed("webhook-timestamp", or: "svix-timestamp")))."
        case .shopify:
            texts = [try needed("X-Shopify-Hmac-Sha256")[...]]
            id = header("X-Shopify-Webhook-Id")
        case .slack:
            texts = values(after: "v0=", in: try needed("X-Slack-Signature"), separator: ",")
            prefix = "v0:\(try fresh(needed("X-Slack-Request-Timestamp"))):"
        case .hmac: texts = [try needed(ownHeader).trimmingPrefix("sha256=")]
        }
        if let deliveryHeader { id = header(deliveryHeader) }
        return Claim(prefix: prefix, signatures: texts.compactMap(Self.signature), id: id)
    }

    /// Verifies the claimed signature against the body, and returns what the push says about itself.
    package func check(_ claim: Claim, body: [UInt8], keys: [[UInt8]]) throws(Refusal) -> Delivery {
        let message: [UInt8] = claim.prefix.isEmpty ? body : Array(claim.prefix.utf8) + body
        let fits: Bool = keys.contains { key in
            let code: [UInt8] = SHA256.code(of: message, key: key)
            return claim.signatures.contains { $0.count == code.count && CRYPTO_memcmp($0, code, code.count) == 0 }
        }
        guard fits else { throw Refusal(reason: "the signature does not fit the body and the secret") }
        if scheme == .slack, FieldPath.text("type", in: body) == "url_verification" {
            return Delivery(challenge: FieldPath.text("challenge", in: body) ?? "")
        }
        let usual: String? =
            deliveryHeader != nil ? nil : scheme == .stripe ? "id" : scheme == .slack ? "event_id" : nil
        let payload: [UInt8]? = scheme == .github || scheme == .slack ? Self.payload(ofForm: body) : nil
        let id: String? = (deliveryField ?? usual).flatMap { FieldPath.text($0, in: payload ?? body) } ?? claim.id
        guard let id, !id.isEmpty else { return Delivery(payload: payload) }
        let hash: [UInt8] = Array(id.utf8).withUnsafeBytes(SHA256.hash)
        return Delivery(key: "webhook." + Base64.encode(hash), payload: payload)
    }

    /// Returns the field `payload` of a form, or nil if the body is not such a form.
    private static func payload(ofForm body: [UInt8]) -> [UInt8]? {
        let name: String.UTF8View = "payload=".utf8
        guard body.starts(with: name) else { return nil }
        let value: [UInt8] = body.dropFirst(name.count).prefix { $0 != UInt8(ascii: "&") }.map {
            $0 == UInt8(ascii: "+") ? 0x20 : $0
        }
        return String(decoding: value, as: UTF8.self).removingPercentEncoding.map { Array($0.utf8) }
    }

    /// Decodes a signature from hexadecimal digits or Base64.
    private static func signature(_ text: Substring) -> [UInt8]? {
        let digits: [Int] = text.compactMap(\.hexDigitValue)
        guard digits.count == 64, text.utf8.count == 64 else {
            return Data(base64Encoded: String(text)).map { Array($0) }
        }
        return stride(from: 0, to: 64, by: 2).map { UInt8(digits[$0] << 4 | digits[$0 + 1]) }
    }
}
