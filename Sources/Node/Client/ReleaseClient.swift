internal import AsyncHTTPClient
internal import Commands
internal import Coordination
internal import Foundation
internal import NIOCore
internal import Releases
internal import SQL
internal import Session

/// The HTTP client behind `dataprism release`. A *release* deploys changed SQL to a running pipeline without downtime:
/// the node builds the new views beside the old ones, and then switches to them. This client posts each step, such as
/// `plan`, `stage` or `switch`, to the node. It also lists releases, prints the progress of a build, and points the
/// node's errors at the user's SQL files.
struct ReleaseClient: Sendable {
    let node: NodeClient

    private let project: String?

    init(_ node: NodeClient, project: String? = nil) {
        self.node = node
        self.project = project
    }

    private static let path: String = "/admin/v1/releases"
    /// The header that carries ``PipelineName/folder``.
    static let folderHeader: String = "Dataprism-Folder"

    /// The header that carries the option `commit`. A node of 0.6.0 would refuse it as a parameter.
    static let commitHeader: String = "Dataprism-Commit"

    /// The header that carries ``Releaser/project``.
    static let projectHeader: String = "Dataprism-Project"

    /// Posts one step, and returns the answer both decoded and as JSON. A blocked release is an answer, not an error.
    func post<Value: Decodable>(
        _ step: String, _ options: [String: String?], text: PipelineText? = nil
    ) async throws -> (value: Value, json: String) {
        let query: [String] = options.merging(text?.parameters ?? [:]) { $1 }.compactMap { name, value in
            value.map { "\(name)=\(NodeClient.escaped($0))" }
        }
        let headers: [String: String?] = [
            Self.folderHeader: text?.name.folder,
            Self.commitHeader: text?.commit,
            Self.projectHeader: project.map(NodeClient.escaped),
        ]
        let answer: NodeClient.Answer = try await node.exchange(
            "POST", "\(Self.path)/\(step)?\(query.joined(separator: "&"))",
            headers: headers.compactMapValues { $0 },
            body: text.map { .bytes(ByteBuffer(string: $0.text)) }, timeout: .hours(24)
        ) { try await NodeClient.Answer($0) }
        guard answer.status == 200 || answer.body.hasPrefix("{\"code\":\"blocked\"") else {
            var failure: CommandFailure = CommandFailure(answer: answer.body, about: text?.text)
            let problem: PipelineText.Problem = PipelineText.Problem(answer: answer.body)
            guard let text, text.name.isProject || problem.position != nil else { throw failure }
            failure.description = text.describe(problem)
            // The node's position refers to the project's joined text, which the user has never seen, so the JSON omits
            // it.
            if text.name.isProject {
                failure.json = (["code": JSON(problem.code), "message": JSON(failure.description)] as JSON).text
            }
            throw failure
        }
        return (try node.decoded(answer.body), answer.body)
    }

    func listed() async throws -> (value: [ReleaseLine], json: String) {
        let answer: NodeClient.Answer = try await node.request("GET", Self.path)
        guard answer.status == 200 else { throw CommandFailure(answer: answer.body) }
        let all: [String: [ReleaseLine]] = try node.decoded(answer.body)
        return (all["releases"] ?? [], answer.body)
    }

    func list() async throws -> [ReleaseLine] { try await listed().value }

    /// Runs `body`, and meanwhile prints the progress of the release's build on standard error.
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
