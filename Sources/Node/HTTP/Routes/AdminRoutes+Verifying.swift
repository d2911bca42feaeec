internal import Commands
internal import Coordination
internal import Dataflow
internal import Hummingbird

// The admin route that verifies views, by computing them anew and comparing the result with the served rows. This file
// also has the metrics that report the last verifications.

extension AdminRoute {
    static let verify: AdminRoute = AdminRoute(
        method: .post, path: prefix + "verify", id: "verify",
        summary: "Computes views anew, and compares their rows with those that are served.",
        parameters: [
            .init(
                name: "view", help: "A materialized view or a table with a key. By default, all.",
                schema: ["type": "string"])
        ], answer: "A view each. Its result is equal, differs or unchecked; differences has the first keys.",
        lines: "views", rule: .admin, refusals: [400, 403, 404, 421, 503]
    ) { routes, request, context in
        try request.parameters.check(single: ["view"])
        let name: String? = request.parameters.get("view")
        let views: [Relation] = await routes.runtime.verifiable().filter { name == nil || $0.name == name }
        if let name, views.isEmpty {
            throw Failure(.notFound, "there is no materialized view or table with a key \"\(name.prefix(80))\"")
        }
        let found: [Verification] = try await context.whileConnected {
            var found: [Verification] = []
            do throws(CoordinationError) {
                for view in views { found.append(try await routes.runtime.verify(view.id)) }
            } catch {
                throw Failure(error)
            }
            return found
        }
        return try Response(encoding: ["views": found])
    }
}

extension Metrics {
    static func append(_ verifications: [Verification], to metrics: inout MetricsText) {
        let done: [Verification] = verifications.filter { [.equal, .differs].contains($0.result) }.sorted {
            $0.view < $1.view
        }
        metrics.family(
            "verify_differing_rows", "gauge", "Rows of a view that differed when this node last verified it.",
            done.map { (MetricsText.label("view", $0.view), "\($0.differingRows)") })
        metrics.family(
            "verify_time_seconds", "gauge", "When this node last verified a view, in seconds since 1970.",
            done.map { (MetricsText.label("view", $0.view), "\(Double($0.time) / 1e6)") })
    }
}
