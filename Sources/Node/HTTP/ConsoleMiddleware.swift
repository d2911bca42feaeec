internal import CConsole
internal import Commands
internal import HTTPTypes
internal import Hummingbird
internal import NIOCore

/// Serves the web console: its page at `/`, and its files below `/console/`. These files are the same on all nodes and
/// hold no data, so they need no log-in. All requests that the page then sends go through the ``Gate``.
struct ConsoleMiddleware: RouterMiddleware {
    let gate: Gate
    let settings: NodeSettings

    private static let prefix: String = "/console/"
    /// The ETag of all the files, which changes when any of them changes.
    private static let tag: String = "\"\(String(dataprism_console_hash(), radix: 36))\""

    private static let types: [Substring: String] = [
        "html": "text/html; charset=utf-8", "js": "text/javascript; charset=utf-8", "css": "text/css; charset=utf-8",
        "svg": "image/svg+xml", "ttf": "font/ttf",
    ]

    /// The content security policy. The page runs only its own files, talks only to this node, and cannot turn text
    /// into markup.
    private static let policy: String =
        "default-src 'none'; script-src 'self'; style-src 'self'; font-src 'self'; img-src 'self'; connect-src 'self'; "
        + "base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'; "
        + "trusted-types 'none'"

    func handle(
        _ request: Request, context: NodeRequestContext,
        next: @concurrent (Request, NodeRequestContext) async throws -> Response
    ) async throws -> Response {
        let path: String = request.uri.path
        guard request.method == .get || request.method == .head, path == "/" || path.hasPrefix(Self.prefix),
            FailureMiddleware.serves(request.head.authority ?? "", settings),
            var response: Response = answer(
                path == "/" ? "index.html" : String(path.dropFirst(Self.prefix.count)), request, context)
        else { return try await next(request, context) }
        response.headers[.cacheControl] = "no-cache"
        response.headers[.contentSecurityPolicy] = Self.policy
        response.headers[.xContentTypeOptions] = "nosniff"
        return request.method == .head ? Response(status: response.status, headers: response.headers) : response
    }

    /// Returns the answer with the named file, or nil if there is no such file.
    private func answer(_ name: String, _ request: Request, _ context: NodeRequestContext) -> Response? {
        guard name != "door.json" else {
            // This file tells the page whether it must ask for a log-in, so that no request has to be refused first.
            return Response(["asksForLogIn": JSON(!gate.isOpen && context.peer.certificateName == nil)])
        }
        var size: Int = 0
        guard let start: UnsafePointer<UInt8> = dataprism_console_file(name, &size),
            let type: String = name.split(separator: ".").last.flatMap({ Self.types[$0] })
        else { return nil }
        let tag: String = Self.tag
        guard request.headers[.ifNoneMatch] != tag else { return Response(status: .notModified, headers: [.eTag: tag]) }
        return Response(
            status: .ok, headers: [.contentType: type, .eTag: tag],
            body: ResponseBody(byteBuffer: ByteBuffer(bytes: UnsafeBufferPointer(start: start, count: size))))
    }
}
