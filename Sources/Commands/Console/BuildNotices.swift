internal import Foundation
internal import SQL

/// Shows the progress of new materialized views while the statements that create them wait. Over HTTP, a node reports
/// that progress in its answer to a query of the view.
struct BuildNotices: Sendable {
    private let node: NodeClient
    /// The names of the new views, quoted for SQL.
    private let views: [String]

    private static let interval: Duration = .seconds(2)

    init(_ statements: [ParsedStatement], _ node: NodeClient) {
        self.node = node
        views = statements.compactMap { $0.createdView?.map(SQLText.identifier).joined(separator: ".") }
    }

    func during<Value>(_ body: () async throws -> Value) async rethrows -> Value {
        let task: Task<Void, Never>? = views.isEmpty ? nil : Task { await run() }
        defer { task?.cancel() }
        return try await body()
    }

    private func run() async {
        do {
            while true {
                try await Task.sleep(for: Self.interval)
                for view in views {
                    let query: String = "SELECT 1 FROM \(view) LIMIT 0"
                    let answer: NodeClient.Answer = try await node.request("POST", "/sql", body: query)
                    guard answer.status == 503, !Task.isCancelled else { continue }
                    let line: Substring = NodeClient.message(answer.body, about: query).prefix { $0 != "\n" }
                    complain("dataprism: notice: \(line)")
                }
            }
        } catch {
            // The error is ignored, because the statement itself reports what is wrong with the node.
            return
        }
    }
}
