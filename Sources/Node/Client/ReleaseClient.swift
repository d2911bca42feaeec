internal import AsyncHTTPClient
internal import Coordination
internal import Foundation
internal import NIOCore
internal import Session

/// Asks a node for the steps of a release.
struct ReleaseClient: Sendable {
    private let node: NodeClient

    init(_ node: NodeClient) { self.node = node }

    private static let path: String = "/admin/v1/releases"

    /// A blocked release is an answer, and no error. Returns the JSON too.
    func post<Value: Decodable>(
        _ step: String, _ options: [String: String?], text: String? = nil
    ) async throws -> (value: Value, json: String) {
        let query: [String] = options.compactMap { name, value in
            value?.addingPercentEncoding(
                withAllowedCharacters: CharacterSet(charactersIn: "0"..."z").intersection(.alphanumerics)
            )
            .map { "\(name)=\($0)" }
        }
        let answer: NodeClient.Answer = try await node.exchange(
            "POST", "\(Self.path)/\(step)?\(query.joined(separator: "&"))",
            body: text.map { .bytes(ByteBuffer(string: $0)) }, timeout: .hours(24)
        ) { try await NodeClient.Answer($0) }
        guard answer.status == 200 || answer.body.hasPrefix("{\"code\":\"blocked\"") else {
            throw CommandFailure(answer: answer.body, about: text)
        }
        return (try decoded(answer.body), answer.body)
    }

    func listed() async throws -> (value: [ReleaseLine], json: String) {
        let answer: NodeClient.Answer = try await node.request("GET", Self.path)
        guard answer.status == 200 else { throw CommandFailure(answer: answer.body) }
        let all: [String: [ReleaseLine]] = try decoded(answer.body)
        return (all["releases"] ?? [], answer.body)
    }

    func list() async throws -> [ReleaseLine] { try await listed().value }

    private func decoded<Value: Decodable>(_ body: String) throws(CommandFailure) -> Value {
        do { return try JSONDecoder().decode(Value.self, from: Data(body.utf8)) } catch {
            throw CommandFailure("\(node.url) does not answer as a node of this release does")
        }
    }

    /// Tells how far the build is while `body` runs.
    func showingProgress<Value>(_ body: () async throws -> Value) async rethrows -> Value {
        let task: Task<Void, any Error> = Task {
            while true {
                try await Task.sleep(for: .seconds(2))
                guard let progress = try await list().last(where: { $0.state == "building" })?.progress,
                    progress.total > 0
                else { continue }
                complain(Display.bar("building", progress.done, progress.total))
            }
        }
        defer { task.cancel() }
        return try await body()
    }
}
