internal import Actors
internal import AsyncHTTPClient
internal import Dataflow
internal import Foundation
internal import NIOHTTP1
internal import Reading
internal import Synchronization

extension APIConnector: ServiceConnector {
    func answerer(parameters: [String], result: DataType, _ options: OptionValues) -> any Answerer {
        ServiceAnswerer(parameters: parameters, result: result, options: options, reach: reach)
    }
}

/// Asks an HTTP service for the answers of a recorded function.
private final class ServiceAnswerer: Answerer {
    /// What all calls share for some seconds. So secrets and names are not looked up for each.
    private struct Access: Sendable {
        let headers: HTTPHeaders
        let addresses: [String]
        let token: (text: String, until: Int64)?
    }

    private typealias Lookup = Task<Result<Access, ConnectorError>, Never>

    private let parameters: [String]
    private let result: DataType
    private let options: OptionValues
    private let reach: Reach
    private let lookup: Mutex<(task: Lookup, until: ContinuousClock.Instant)?> = Mutex(nil)

    private var isBatch: Bool { options.text("batch").flatMap { Int($0) } ?? 1 > 1 }

    init(parameters: [String], result: DataType, options: OptionValues, reach: Reach) {
        self.parameters = parameters
        self.result = result
        self.options = options
        self.reach = reach
    }

    func answer(_ arguments: [Column]) async throws(CallFailure) -> [Result<Datum, CallFailure>] {
        let base: String = options.text("base_url") ?? ""
        let path: String = filled(options.text("url") ?? "") {
            APIClient.escaped(TextFormat.string(arguments[$0].datum(at: 0)))
        }
        // Neither the function nor an argument may choose where the connection's secrets go.
        guard let url: URL = URL(string: base + path), let home: URL = URL(string: base), url.user == nil,
            url.host == home.host, url.port == home.port, !url.pathComponents.contains("..")
        else { throw CallFailure(.lasting, "the url does not lead to a place below \(base)") }
        let client: APIClient = APIClient(options, reach, nil)
        let (access, answer): (Access, APIClient.Answer)
        do { access = try await self.access(url) } catch { throw CallFailure(.outage, error.message) }
        do throws(ConnectorError) {
            var headers: HTTPHeaders = access.headers
            let body: String? = body(of: arguments)
            if body != nil, !headers.contains(name: "Content-Type") {
                headers.add(name: "Content-Type", value: "application/json")
            }
            answer = try await client.whole(home, try await client.send(url, headers, form: body, to: access.addresses))
        } catch {
            // The path may have an argument.
            throw CallFailure(
                error.isMissing ? .outage : .passing, error.message.replacing(APIClient.shown(url), with: base))
        }
        let shown: String =
            "the service answers \(answer.status): \(APIClient.shown(answer.body, without: access.headers))"
        switch answer.status {
        case 200...299: return try values(in: answer.body, count: arguments[0].count, shown: shown)
        case 300...399, 401...403, 405, 407, 429, 502, 503, 529:
            if answer.status == 401 { lookup.withLock { $0 = nil } }
            throw CallFailure(
                .outage, shown, wait: APIClient.wait(after: answer) ?? (answer.status == 429 ? .seconds(1) : nil))
        case 408, 409, 425, 500...:
            throw CallFailure(.passing, shown, wait: APIClient.wait(after: answer))
        default: throw CallFailure(.lasting, shown)
        }
    }

    private func access(_ url: URL) async throws(ConnectorError) -> Access {
        let task: Lookup = lookup.withLock { known in
            if let known, .now < known.until { return known.task }
            let new: Lookup = Task { [former = known?.task, options, reach] in
                let client: APIClient = APIClient(options, reach, nil)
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

    /// Replaces each `{name}` of a parameter, in one pass.
    private func filled(_ template: String, _ value: (_ parameter: Int) -> String) -> String {
        let parts: [Substring] = template.split(separator: "{", omittingEmptySubsequences: false)
        return parts.dropFirst().reduce(String(parts[0])) { text, part in
            guard let place: Int = parameters.firstIndex(where: { part.hasPrefix($0 + "}") }) else {
                return text + "{" + part
            }
            return text + value(place) + part.dropFirst(parameters[place].count + 1)
        }
    }

    /// nil if the url has all arguments.
    private func body(of arguments: [Column]) -> String? {
        func each(_ write: (_ row: Int, inout [UInt8]) -> Void) -> String {
            var text: [UInt8] = []
            for row in 0..<arguments[0].count {
                if row > 0 { text.append(UInt8(ascii: ",")) }
                write(row, &text)
            }
            return isBatch ? "[\(String(decoding: text, as: UTF8.self))]" : String(decoding: text, as: UTF8.self)
        }
        if let template: String = options.text("body") {
            return filled(template) { place in each { JSONFormat.append(arguments[place], row: $0, to: &$1) } }
        }
        if parameters.allSatisfy({ options.text("url")?.contains("{\($0)}") == true }) { return nil }
        return each { JSONFormat.appendRow(parameters, arguments, row: $0, to: &$1) }
    }

    private func values(in body: [UInt8], count: Int, shown: String) throws(CallFailure) -> [Result<Datum, CallFailure>]
    {
        var (list, path): (JSONPath, JSONPath) = (
            JSONPath(options.text("records") ?? ""), JSONPath(options.text("result") ?? "")
        )
        let found: [Result<Datum, CallFailure>] = body.withUnsafeBytes { whole in
            var (answers, fields): ([UnsafeRawBufferPointer], JSONFields) = ([whole], JSONFields())
            if isBatch {
                answers = list.find(in: whole).map { fields.read(array: $0) } == true ? fields.fields.map(\.value) : []
                answers = ordered(answers)
            }
            return answers.map { answer in
                if let flaw: String = self.flaw(of: answer) {
                    return .failure(CallFailure(.lasting, count == 1 ? "\(flaw); \(shown)" : flaw))
                }
                guard let value: UnsafeRawBufferPointer = path.find(in: answer) else {
                    let own: String = count == 1 ? "; \(shown)" : ""
                    return .failure(CallFailure(.lasting, "the answer has nothing at \"\(path.text)\"\(own)"))
                }
                return Result { () throws(RowError) in
                    // A chat model writes its JSON or its array into a text.
                    guard options.text("model") != nil, value.first == UInt8(ascii: "\""),
                        result.element != nil || result == .jsonb
                    else { return try Self.value(value, as: result) }
                    return try Array((JSONPath.text(of: value) ?? "").utf8).withUnsafeBufferPointer {
                        text throws(RowError) in try Self.value(UnsafeRawBufferPointer(text), as: result)
                    }
                }.mapError {
                    CallFailure(.lasting, $0.message)
                }
            }
        }
        guard found.count == count else {
            throw CallFailure(
                .passing, "option \"records\" finds \(found.count) answers for \(count) arguments; \(shown)")
        }
        return found
    }

    /// What services with OpenAI's API give as the `finish_reason` of a whole answer.
    private static let normalEnds: Set<String> = [
        "", "stop", "stop_sequence", "eos", "eos_token", "end_turn", "complete",
    ]

    /// Why a model's answer does not count, although the status is 200. It also checks requests that are written by hand.
    private func flaw(of answer: UnsafeRawBufferPointer) -> String? {
        func text(at place: String) -> String? {
            var path = JSONPath(place)
            return path.find(in: answer).flatMap(JSONPath.text(of:))
        }
        let place: String = options.text("result") ?? ""
        let isChoice: Bool = place.contains("choices") || options.text("records") == "choices"
        let endings: [String] = ["message.content", "text"]
        if isChoice, let ending: String = endings.first(where: { place.hasSuffix($0) }) {
            let choice = String(place.dropLast(ending.count))
            if let end: String = text(at: choice + "finish_reason"), !Self.normalEnds.contains(end.lowercased()) {
                return "the model did not finish its answer (finish_reason \"\(end.prefix(40))\")"
            }
            if text(at: choice + "message.refusal")?.isEmpty == false { return "the model refuses to answer" }
        } else if options.text("model") == nil {
            return nil
        }
        if let content: String = text(at: place), result == .text || !content.allSatisfy({ $0.isWhitespace }) {
            return nil
        }
        return "the answer has nothing at \"\(place)\""
    }

    /// In the order of the arguments. It leaves out answers whose position is missing, or not that of an argument.
    private func ordered(_ answers: [UnsafeRawBufferPointer]) -> [UnsafeRawBufferPointer] {
        let given: String? = options.text("position")
        // Elsewhere, an `index` may mean anything.
        guard given != nil || options.text("result")?.hasSuffix("embedding") == true else { return answers }
        var path = JSONPath(given ?? "index")
        let places: [Int?] = answers.map { path.find(in: $0).flatMap(JSONPath.text(of:)).flatMap { Int($0) } }
        guard given != nil || Set(places).count > 1 else { return answers }
        let placed: [Int?: UnsafeRawBufferPointer] = Dictionary(zip(places, answers)) { $1 }
        return answers.indices.compactMap { placed[placed[0] == nil ? $0 + 1 : $0] }
    }

    private static func value(_ written: UnsafeRawBufferPointer, as type: DataType) throws(RowError) -> Datum {
        let json: UnsafeRawBufferPointer = .init(rebasing: written.prefix((written.lastIndex { $0 > 0x20 } ?? -1) + 1))
        guard !json.isEmpty, let text: String = JSONPath.text(of: json) else { return .null }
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
