internal import Foundation
internal import SQL

/// `CREATE MATERIALIZED VIEW` returns only when the view is filled, which can take long. So that the user of `dataprism
/// sql` sees progress meanwhile, this type queries each new view every two seconds. The node refuses such a query with
/// a message that says how far the view is, and that message is printed as a notice.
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
