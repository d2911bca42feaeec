internal import Cluster
internal import Dataflow
internal import Log

/// Signs the resume tokens of one user's subscriptions. A resume token names the point up to which a client has
/// received a query's changes, so that it can continue there after a lost connection.
///
/// When a subscription resumes, the node retracts the rows that the client had at its token, and thereby shows them.
/// With a forged token, a user could see rows from before it had the right to read them. The signature proves that a
/// node gave this token to this user, who therefore could read these rows then.
package struct TokenSigner: Sendable {
    /// Names the user and the role of its session. A later user with the same name has another text.
    package let holder: String
    private let key: [UInt8]

    private static let separator: Character = "~"
    private static let signatureBytes: Int = 12

    fileprivate init(for rights: Rights, key: [UInt8]) {
        let created: Int64 = rights.policy.access[role: rights.login.user]?.created ?? 0
        holder = "\(rights.login.user)\0\(created)\0\(rights.user)"
        self.key = key
    }

    package func signed(_ token: String) -> String {
        let code: [UInt8] = SHA256.code(of: Array("\(holder)\0\(token)\0".utf8), key: key)
        let digits: [UInt8] = code.prefix(Self.signatureBytes).flatMap { [$0 >> 4, $0 & 15] }
        return token + [Self.separator] + String(decoding: digits.map { $0 + ($0 < 10 ? 48 : 87) }, as: UTF8.self)
    }

    package func hasSigned(_ token: String) -> Bool {
        guard let end: String.Index = token.lastIndex(of: Self.separator) else { return false }
        let expected: String = signed(String(token[..<end]))
        // The time of the comparison must not tell how many digits are right.
        return expected.utf8.count == token.utf8.count
            && zip(expected.utf8, token.utf8).reduce(0) { $0 | ($1.0 ^ $1.1) } == 0
    }
}

/// Provides the secret with which all nodes sign resume tokens. A node that finds no key appends a random one to the
/// key's topic. The first record wins, so the nodes need no other agreement.
@NodeActor final class TokenKey {
    private let context: NodeContext
    private let control: ControlLog
    private var key: [UInt8]?

    /// How many records are read to find the first. There can be several, because each node that finds no key appends
    /// one.
    private static let recordsMax: Int = 4_096

    nonisolated init(_ context: NodeContext, control: ControlLog) {
        self.context = context
        self.control = control
    }

    /// Returns the signer for a client, or nil for a client that may do everything, whose tokens need no signature.
    func signer(for rights: Rights?) async throws(CoordinationError) -> TokenSigner? {
        guard let rights, !rights.mayDoAll else { return nil }
        if key == nil {
            try await context.createTopic(SystemTopic.tokenKey.topic)
            key = try await firstRecord() ?? key
        }
        if key == nil {
            let random: [UInt8] = (0..<32).map { _ in UInt8.random(in: .min ... .max) }
            _ = try await control.append(random, to: SystemTopic.tokenKey)
            key = try await firstRecord()
        }
        guard let key else {
            throw CoordinationError(.notReady, "the key that signs resume tokens is not in the log yet; try again")
        }
        return TokenSigner(for: rights, key: key)
    }

    private func firstRecord() async throws(CoordinationError) -> [UInt8]? {
        let batches: [RecordBatch] = try await context.retrying { () async throws(LogError) in
            try await context.log.last(Self.recordsMax, of: SystemTopic.tokenKey)
        }
        return batches.first?.records.records.first?.value
    }
}
