internal import CRdkafka
internal import Synchronization

/// Logs in to Amazon's managed Kafka (MSK) with an AWS identity. librdkafka does not know the mechanism `AWS_MSK_IAM`,
/// but MSK accepts a signed AWS request as an OAuth token. So this type rewrites such a client's settings to
/// `OAUTHBEARER`, and supplies a new token whenever librdkafka asks. The code that signs is installed with
/// ``sign(with:)``.
package enum KafkaTokens {
    /// Makes a token from the brokers' addresses, and the id and the secret of an AWS key. The id and the secret are
    /// empty for the node's own identity.
    package typealias Signer = @Sendable (_ brokers: String, _ id: String, _ secret: String) async throws -> String

    package static let mechanism: String = "AWS_MSK_IAM"
    package static let seconds: Int64 = 900
    private static let signer = Mutex<Signer?>(nil)

    package static func sign(with own: @escaping Signer) { signer.withLock { $0 = own } }

    static func prepare(_ configuration: OpaquePointer, _ values: inout [String: String]) {
        guard let name: String = ["sasl.mechanism", "sasl.mechanisms"].first(where: { values[$0] == mechanism }) else {
            return
        }
        values[name] = "OAUTHBEARER"
        values["sasl.oauthbearer.config"] = ["bootstrap.servers", "sasl.username", "sasl.password"].map {
            values[$0] ?? ""
        }.joined(separator: "\n")
        rd_kafka_conf_enable_sasl_queue(configuration, 1)
        rd_kafka_conf_set_oauthbearer_token_refresh_cb(configuration) { client, text, _ in
            KafkaTokens.renew(UInt(bitPattern: client), text.map { String(cString: $0) } ?? "")
        }
    }

    /// Gives the client a new token. This blocks librdkafka's background thread, so the client stays alive until it is
    /// done.
    private static func renew(_ client: UInt, _ text: String) {
        let done = Semaphore()
        let lines: [String] = (text + "\n\n").split(separator: "\n", omittingEmptySubsequences: false).map(String.init)
        Task {
            defer { done.signal() }
            do {
                let token: String = try await signer.withLock { $0 }?(lines[0], lines[1], lines[2]) ?? ""
                let end: Int64 = WallClock.microseconds / 1000 + seconds * 1000
                rd_kafka_oauthbearer_set_token(
                    OpaquePointer(bitPattern: client), token, end, "dataprism", nil, 0, nil, 0)
            } catch { rd_kafka_oauthbearer_set_token_failure(OpaquePointer(bitPattern: client), "\(error)") }
        }
        done.wait()
    }
}
