internal import Commands
internal import Coordination
internal import Foundation
internal import HTTPTypes
internal import Hummingbird

/// One route of the admin API (`/admin/v1`), with both its handler and its entry in the OpenAPI document. The two are
/// declared together so that they cannot drift apart.
struct AdminRoute: Sendable {
    typealias Handler = @Sendable (AdminRoutes, Request, NodeRequestContext) async throws -> Response

    /// A query parameter. Parameters in the path are not listed, because they are always required texts.
    struct Parameter: Sendable {
        let name: String
        var isRequired = false
        var help: String?
        /// The parameter's type, in JSON Schema.
        let schema: JSON

        var document: JSON {
            let head: JSON = ["name": JSON(name), "in": "query", "required": JSON(isRequired)]
            return head + (help.map { ["description": JSON($0)] } ?? .object([])) + ["schema": schema]
        }
    }

    let method: HTTPRequest.Method
    let path: String
    /// The route's `operationId`, for clients that are generated from the OpenAPI document.
    let id: String
    let summary: String
    var parameters: [Parameter] = []
    /// The description of a successful answer.
    let answer: String
    /// The name of the answer's only field, if the answer is a list. It is nil for any other object.
    var lines: String?
    /// Whether the request's body is a file, and whether the answer's body is a file.
    var takesFile = false
    var givesFile = false
    /// Whether the body of the request is SQL.
    var takesText: Bool = false
    var rule: RouteRule = .operate
    /// HTTP statuses of what can go wrong.
    let refusals: [Int]
    let handler: Handler

    static let prefix = "/admin/v1/"
    static let fileType = "application/octet-stream"

    /// Makes a route that shows something and takes no parameters: `GET /admin/v1/<id>`.
    static func show<Value: Encodable & Sendable>(
        _ id: String, _ summary: String, lines: String? = nil, answer: String,
        _ value: @escaping @Sendable (AdminRoutes) async throws -> Value
    ) -> AdminRoute {
        AdminRoute(
            method: .get, path: prefix + id, id: id, summary: summary, answer: answer, lines: lines,
            refusals: [400, 403, 421, 503]
        ) { routes, request, _ in
            try request.parameters.check(single: [])
            let found = try await value(routes)
            return try lines.map { try Response(encoding: [$0: found]) } ?? Response(encoding: found)
        }
    }

    /// Makes a route that changes something: `POST /admin/v1/<path>`.
    static func act(
        _ path: String, _ id: String, _ summary: String, _ parameters: [Parameter] = [], answer: String,
        refusals: [Int] = [400, 403, 404, 409, 421, 503, 507], _ handler: @escaping Handler
    ) -> AdminRoute {
        AdminRoute(
            method: .post, path: prefix + path, id: id, summary: summary, parameters: parameters, answer: answer,
            refusals: refusals, handler: handler)
    }

    /// The route's part of the document: the path with its method.
    var document: (name: String, value: JSON) {
        let names = path.split(separator: "/").filter { $0.hasPrefix("{") }.map { String($0.dropFirst().dropLast()) }
        let places = names.map { name -> JSON in
            ["name": JSON(name), "in": "path", "required": true, "schema": ["type": "string"]]
        }
        var schema: JSON = ["type": "object"]
        if let lines {
            let list: JSON = ["type": "array", "items": ["type": "object"]]
            schema = schema + ["required": [JSON(lines)], "properties": .object([(lines, list)])]
        }
        let file = JSON.object([(Self.fileType, ["schema": ["type": "string", "format": "binary"]])])
        let content: JSON = givesFile ? file : ["application/json": ["schema": schema]]
        let success: JSON = ["description": JSON(answer), "content": content]
        let error: JSON = ["$ref": "#/components/responses/error"]
        var operation: JSON = [
            "operationId": JSON(id), "summary": JSON(summary),
            "parameters": .array(places + parameters.map(\.document)),
            "responses": .object([("200", success)] + refusals.map { ("\($0)", error) }),
        ]
        if takesFile { operation = operation + ["requestBody": ["required": true, "content": file]] }
        if takesText {
            let text: JSON = ["text/plain": ["schema": ["type": "string"]]]
            operation = operation + ["requestBody": ["required": true, "content": text]]
        }
        return (path, .object([(method.rawValue.lowercased(), operation)]))
    }
}

extension Response {
    /// Makes an answer that holds the value as JSON, with sorted keys.
    init(encoding value: some Encodable) throws {
        let encoder = JSONEncoder()
        encoder.outputFormatting = [.sortedKeys, .withoutEscapingSlashes]
        self.init(json: String(decoding: try encoder.encode(value), as: UTF8.self))
    }
}
