internal import HTTPTypes
internal import Hummingbird

/// Counts HTTP requests and their durations by route and status, for `/metrics`. It uses routes and not paths, so
/// clients cannot make the number of series grow.
final class RequestMetrics: Sendable {
    private struct Key: Hashable {
        var route: String
        var status: Int
    }

    private let times = Mutexed<[Key: TimeHistogram]>([:])

    func record(_ route: String?, _ status: Int, _ duration: Duration) {
        times.with { $0[Key(route: route ?? "other", status: status), default: TimeHistogram()].record(duration) }
    }

    func append(to metrics: inout MetricsText) {
        let samples = times.with { $0 }.sorted { ($0.key.route, $0.key.status) < ($1.key.route, $1.key.status) }
        metrics.histograms(
            "http_request_seconds", "Requests by route and status, and how long they took until the end of the answer.",
            samples.map { ("\(MetricsText.label("route", $0.key.route)),status=\"\($0.key.status)\"", $0.value) })
    }
}

/// Measures every request.
struct RequestMetricsMiddleware: RouterMiddleware {
    let metrics: RequestMetrics

    func handle(
        _ request: Request, context: NodeRequestContext,
        next: @concurrent (Request, NodeRequestContext) async throws -> Response
    ) async throws -> Response {
        let (metrics, began) = (metrics, ContinuousClock.now)
        var response = try await next(request, context)
        let status = response.status.code
        // An answer of known length is complete by now, and a stream of events has no end to wait for.
        guard response.body.contentLength == nil, response.headers[.contentType] != "text/event-stream" else {
            metrics.record(context.endpointPath, status, ContinuousClock.now - began)
            return response
        }
        let body = response.body
        response.body = ResponseBody { writer in
            defer { metrics.record(context.endpointPath, status, ContinuousClock.now - began) }
            try await body.write(writer)
        }
        return response
    }
}
