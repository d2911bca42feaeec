internal import Binary
internal import Actors
internal import Cluster
internal import Foundation
internal import Log

/// Signs requests with AWS Signature Version 4, which S3 and AWS's Iceberg catalogs demand. It also makes the tokens
/// with which a Kafka client logs in through AWS IAM.
package struct AWSSignature {
    private let key: AWSCredentials.Key
    private let time: String
    private let scope: [String]

    private static let algorithm: String = "AWS4-HMAC-SHA256"

    init(_ key: AWSCredentials.Key, region: String, service: String, at date: Date = Date()) {
        self.key = key
        time = date.ISO8601Format(.init(dateSeparator: .omitted, timeSeparator: .omitted))
        scope = [String(time.prefix(8)), region, service, "aws4_request"]
    }

    private var credential: String { ([key.id] + scope).joined(separator: "/") }

    private static func digest(_ text: String) -> String {
        Hex.encode(Array(text.utf8).withUnsafeBytes(SHA256.hash))
    }

    private func sign(_ request: String...) -> String {
        let text: String = [
            Self.algorithm, time, scope.joined(separator: "/"), Self.digest(request.joined(separator: "\n")),
        ].joined(separator: "\n")
        return Hex.encode(
            (scope + [text]).reduce(Array("AWS4\(key.secret)".utf8)) { SHA256.code(of: Array($1.utf8), key: $0) })
    }

    /// Returns the headers of a request. The names in `first` must sort before `host`. With an empty key, the request
    /// is not signed.
    func headers(
        _ method: String, host: String, path: String, query: String, body: UnsafeRawBufferPointer,
        first: [(String, String)] = []
    ) -> [(String, String)] {
        let content: String = Hex.encode(SHA256.hash(body))
        var headers: [(String, String)] =
            first + [("host", host), ("x-amz-content-sha256", content), ("x-amz-date", time)]
        if let token: String = key.token { headers.append(("x-amz-security-token", token)) }
        guard !key.id.isEmpty else { return headers }
        let names: String = headers.map(\.0).joined(separator: ";")
        let signature: String = sign(method, path, query, headers.map { "\($0):\($1)\n" }.joined(), names, content)
        return headers + [
            (
                "authorization",
                "\(Self.algorithm) Credential=\(credential), SignedHeaders=\(names), Signature=\(signature)"
            )
        ]
    }

    /// Returns the region in `address`, or nil unless the address names one of Amazon's servers.
    static func region(in address: String) -> String? {
        address.firstMatch(of: /\.([a-z]+(?:-[a-z]+)+-\d+)\.(?:vpce\.)?amazonaws\.com/).map { String($0.1) }
    }

    /// A ``KafkaTokens/Signer``. The region is in the brokers' names, or else the node's own.
    @Sendable package static func kafkaToken(brokers: String, id: String, secret: String) async throws -> String {
        let own: S3Location = try .ofService(key: secret.isEmpty ? nil : AWSCredentials.Key(id: id, secret: secret))
        let region: String = region(in: brokers) ?? own.region
        let signer = AWSSignature(try await own.credentials.key(), region: region, service: "kafka-cluster")
        let host: String = "kafka.\(region).amazonaws.com"
        var fields: [String: String] = [
            "Action": "kafka-cluster:Connect", "X-Amz-Algorithm": algorithm, "X-Amz-Credential": signer.credential,
            "X-Amz-Date": signer.time,
            "X-Amz-Expires": "\(KafkaTokens.seconds)", "X-Amz-SignedHeaders": "host",
        ]
        fields["X-Amz-Security-Token"] = signer.key.token
        let query: String = S3Location.query(fields)
        let url: String =
            "https://\(host)/?\(query)&X-Amz-Signature=\(signer.sign("GET", "/", query, "host:\(host)\n", "host", digest("")))&User-Agent=dataprism"
        return Base64.encodeForURL(url.utf8)
    }
}
