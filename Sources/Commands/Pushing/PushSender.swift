internal import AsyncHTTPClient
internal import Foundation
internal import NIOCore

/// Sends the batches of `dataprism push` to a node, one after the other, and adds up the answers. Each batch has an
/// idempotency key, so it is stored only once even if it must be sent again.
struct PushSender {
    private struct Answer: Decodable {
        struct Refusal: Decodable {
            let line: Int
            let code: String
            let message: String
        }

        let records: Int64
        let accepted: Int64
        let refused: [Refusal]
        let notes: [String]?
        let notice: String?
    }

    private let node: NodeClient
    private let path: String
    private(set) var (records, accepted): (Int64, Int64) = (0, 0)
    /// The kinds of refusals and the notes that were already printed.
    private var told: Set<String> = []

    /// How long a batch is sent again before the push fails.
    private static let timeout: Duration = .seconds(60)
    private static let toldMax: Int = 20

    init(_ node: NodeClient, topic: String, sender: String?) {
        self.node = node
        path =
            "/topics/\(NodeClient.escaped(topic))/records?judged=1"
            + (sender.map { "&origin=" + NodeClient.escaped($0) } ?? "")
    }

    mutating func send(_ batch: BatchCutter.Batch, of input: String, notes: [String] = []) async throws {
        let answer: Answer = try node.decoded(try await post(ByteBuffer(bytes: batch.body)))
        records += answer.records
        accepted += answer.accepted
        for note in notes + (answer.notes ?? []) + [answer.notice].compactMap(\.self) {
            tell("note: \(note)", once: note)
        }
        for refusal in answer.refused {
            let line: Int = batch.lines.last { $0.ofBody <= refusal.line }?.ofInput ?? refusal.line
            tell("\(input):\(line): \(refusal.code): \(refusal.message)", once: input + refusal.code)
        }
    }

    private mutating func tell(_ text: String, once key: String) {
        guard told.count < Self.toldMax, told.insert(key).inserted else { return }
        Self.showProgress("")
        complain(TableText.printable(text))
    }

    /// Replaces the last line of a terminal.
    static func showProgress(_ line: String) {
        if isatty(STDERR_FILENO) == 1 { writeError("\r\u{1B}[2K" + TableText.printable(line)) }
    }

    private mutating func post(_ body: ByteBuffer) async throws -> String {
        let key: String = UUID().uuidString
        var end: ContinuousClock.Instant?
        while true {
            var failure: CommandFailure
            do {
                let answer: NodeClient.Answer = try await node.exchange(
                    "POST", path, headers: ["Idempotency-Key": key], body: .bytes(body)
                ) { try await NodeClient.Answer($0) }
                return try answer.checked().body
            } catch let error as CommandFailure where error.mayPass {
                failure = error
            }
            end = end ?? .now + Self.timeout
            guard let end, .now < end else {
                failure.description += "\n  the last batch may or may not be stored"
                throw failure
            }
            tell("trying again for a minute: \(failure)", once: key)
            try await Task.sleep(for: .milliseconds(500))
        }
    }
}
