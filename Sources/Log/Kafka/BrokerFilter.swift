internal import Glibc

/// Lets the Kafka connector restrict which hosts a Kafka client may connect to. Checking the addresses that a user has
/// configured is not enough, because a Kafka cluster tells the client about further brokers. So this class wraps a rule
/// that ``KafkaClient`` checks at each connection, with the broker's name and its resolved address.
package final class BrokerFilter: Sendable, Hashable {
    /// Says why a broker is refused, or nil if it is not. The address has 4 or 16 bytes.
    package typealias Rule = @Sendable (_ host: String, _ port: Int, _ address: [UInt8]) -> String?

    private let rule: Rule

    package init(_ rule: @escaping Rule) { self.rule = rule }

    package static func == (left: BrokerFilter, right: BrokerFilter) -> Bool { left === right }
    package func hash(into hasher: inout Hasher) { hasher.combine(ObjectIdentifier(self)) }

    /// - Parameter broker: `HOST:PORT`, as librdkafka names it.
    func refusal(of broker: String, at address: UnsafePointer<sockaddr>) -> String? {
        let raw = UnsafeRawPointer(address)
        let bytes: [UInt8] =
            address.pointee.sa_family == AF_INET6
            ? withUnsafeBytes(of: raw.loadUnaligned(as: sockaddr_in6.self).sin6_addr) { Array($0) }
            : withUnsafeBytes(of: raw.loadUnaligned(as: sockaddr_in.self).sin_addr) { Array($0) }
        let colon: String.Index = broker.lastIndex(of: ":") ?? broker.endIndex
        return rule(broker[..<colon].filter { $0 != "[" && $0 != "]" }, Int(broker[colon...].dropFirst()) ?? 0, bytes)
    }
}
