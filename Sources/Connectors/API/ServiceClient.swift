internal import Actors
internal import AsyncHTTPClient
internal import Dataflow
internal import Foundation
internal import NIOHTTP1
internal import Reading
internal import Synchronization

// The HTTP side of recorded functions, which are SQL functions that call an outside service and whose answers are kept.
// The API connector chooses a function's client here: `OpenAIFunctionClient` if the function names a model, and
// otherwise `ServiceFunctionClient`. `ServiceClient` logs in and sends the requests for both.

extension APIConnector: ServiceConnector {
    func functionClient(parameters: [String], result: ColumnSchema, _ options: OptionValues) -> any FunctionClient {
        let client = ServiceClient(options, outbound)
        return options.text("model") == nil
            ? ServiceFunctionClient(parameters: parameters, result: result.type, client: client)
            : OpenAIFunctionClient(parameters: parameters, result: result, client: client)
    }
}

/// Makes the requests of a recorded function.
final class ServiceClient: Sendable {
    struct Reply {
        let body: [UInt8]
        let status: Int
        /// The status and the beginning of the body, without secrets, for error messages.
        let shown: String
        /// nil if the status is good.
        let failure: CallFailure?
    }

    /// The log-in and the addresses, which all calls share for two seconds so that they are not looked up for each
    /// call.
    private struct Access: Sendable {
        let headers: HTTPHeaders
        let addresses: [String]
        let token: OAuthClient.Token?
    }

    private typealias Lookup = Task<Result<Access, ConnectorError>, Never>

    let options: OptionValues
    private let outbound: OutboundAccess
    private let lookup: Mutex<(task: Lookup, until: ContinuousClock.Instant)?> = Mutex(nil)

    init(_ options: OptionValues, _ outbound: OutboundAccess) {
        self.options = options
        self.outbound = outbound
    }

    /// - Parameter body: nil for a GET.
    func send(_ path: String, body: String?) async throws(CallFailure) -> Reply {
        let base: String = options.text("base_url") ?? ""
        // Neither the function nor an argument may choose where the connection's secrets go.
        guard let url: URL = URL(string: base + path), let home: URL = URL(string: base), url.user == nil,
            url.host == home.host, url.port == home.port, !url.pathComponents.contains("..")
        else { throw CallFailure(.lasting, "the url does not lead to a place below \(base)") }
        let client = APIClient(options, outbound, nil)
        let (access, answer): (Access, APIClient.Answer)
        do { access = try await self.access(url) } catch { throw CallFailure(.outage, error.message) }
        do throws(ConnectorError) {
            var headers: HTTPHeaders = access.headers
            if body != nil, !headers.contains(name: "Content-Type") {
                headers.add(name: "Content-Type", value: "application/json")
            }
            answer = try await client.whole(home, try await client.send(url, headers, form: body, to: access.addresses))
        } catch {
            // The message leaves out the path, which may contain an argument's value.
            throw CallFailure(
                error.isMissing ? .outage : .passing, error.message.replacing(APIClient.shown(url), with: base))
        }
        let shown: String =
            "the service answers \(answer.status): \(APIClient.shown(answer.body, without: access.headers))"
        if answer.status == 401 { lookup.withLock { $0 = nil } }
        let status = Int(answer.status)
        return Reply(
            body: answer.body, status: status, shown: shown,
            failure: (200...299).contains(status)
                ? nil : CallFailure(status: status, shown, wait: APIClient.wait(after: answer)))
    }

    private func access(_ url: URL) async throws(ConnectorError) -> Access {
        let task: Lookup = lookup.withLock { known in
            if let known, .now < known.until { return known.task }
            let new: Lookup = Task { [former = known?.task, options, outbound] in
                let client = APIClient(options, outbound, nil)
                if case .success(let last)? = await former?.value { client.token = last.token }
                do throws(ConnectorError) {
                    return .success(
                        Access(
                            headers: try await client.logIn(), addresses: try await client.addresses(of: url),
                            token: client.token))
                } catch {
                    return .failure(error)
                }
            }
            known = (new, .now + .seconds(2))
            return new
        }
        return try await task.value.get()
    }

    /// The option `url`, with the arguments of a call in it.
    func path(_ parameters: [String], _ arguments: [Column]) -> String {
        Self.filled(options.text("url") ?? "", parameters) {
            PercentEncoding.encode(TextFormat.string(arguments[$0].datum(at: 0)))
        }
    }

    /// Replaces each `{name}` of a parameter, in one pass.
    static func filled(_ template: String, _ parameters: [String], _ value: (_ parameter: Int) -> String) -> String {
        let parts: [Substring] = template.split(separator: "{", omittingEmptySubsequences: false)
        return parts.dropFirst().reduce(String(parts[0])) { text, part in
            guard let place: Int = parameters.firstIndex(where: { part.hasPrefix($0 + "}") }) else {
                return text + "{" + part
            }
            return text + value(place) + part.dropFirst(parameters[place].count + 1)
        }
    }

    /// Converts a JSON value of an answer to the function's result type.
    static func value(_ written: UnsafeRawBufferPointer, as type: DataType) throws(RowError) -> Datum {
        let json: UnsafeRawBufferPointer = .init(rebasing: written.prefix((written.lastIndex { $0 > 0x20 } ?? -1) + 1))
        guard !json.isEmpty, let text: String = FieldPath.text(of: json) else { return .null }
        var fields: JSONFields = JSONFields()
        if let element: DataType = type.element, fields.read(array: json) {
            return .array(try fields.fields.map { own throws(RowError) in try value(own.value, as: element) }, element)
        }
        guard !text.utf8.contains(0) else {
            throw RowError(row: 0, code: .characterNotInRepertoire, message: "the result has a byte 0")
        }
        return try TextFormat.parse(
            type == .json || type == .jsonb ? String(decoding: json, as: UTF8.self) : text, as: type)
    }
}
