internal import Actors
internal import Dataflow
internal import Reading
internal import Synchronization

/// Lets a SQL function ask an AI model, through a service that speaks OpenAI's API. Such a function is a *recorded
/// function*: Dataprism stores its answers, so that computing a view again gives the same rows.
///
/// The client asks for embeddings if the function returns a vector, and otherwise asks a chat model. It converts the
/// answer to the function's SQL type, and classifies each failure: `lasting` if the arguments are at fault, `passing`
/// if another try may help, and `outage` if the service or its configuration is at fault.
final class OpenAIFunctionClient: FunctionClient {
    private let parameters: [String]
    private let result: ColumnSchema
    private let client: ServiceClient
    /// Whether the service has refused the request member that describes the result. Not all services know that member.
    private let isPlain = Atomic<Bool>(false)

    /// What such services give as the `finish_reason` of a whole answer.
    private static let normalEnds: Set<String> = [
        "", "stop", "stop_sequence", "eos", "eos_token", "end_turn", "complete",
    ]
    /// Phrases in error messages. `argumentFaults` blame an argument, and `setUpFaults` blame the configuration.
    private static let argumentFaults: [String] = [
        "context_length", "context length", "context_size", "above_max_length", "too long", "too large",
        "content_filter",
        "content_policy", "invalid_prompt",
    ]
    private static let setUpFaults: [String] = [
        "model_not_found", "unsupported_parameter", "unsupported_value", "unknown_parameter", "api key", "api_key",
        "operationnotsupported", "invalid schema",
    ]

    init(parameters: [String], result: ColumnSchema, client: ServiceClient) {
        self.parameters = parameters
        self.result = result
        self.client = client
    }

    private var embeds: Bool { result.type == .array(of: .real) }
    private var dimensions: Int? { if case .vector(let count)? = result.modifier { count } else { nil } }

    func answer(_ arguments: [Column]) async throws(CallFailure) -> [Result<Datum, CallFailure>] {
        let own: String = client.path(parameters, arguments)
        let path: String = !own.isEmpty ? own : embeds ? "/embeddings" : "/chat/completions"
        let shape: (name: String, value: String)? = isPlain.load(ordering: .relaxed) ? nil : shape
        var reply: ServiceClient.Reply = try await client.send(path, body: request(arguments, shape))
        if let shape, reply.failure != nil, reply.failure?.kind != .outage, client.options.text("schema") == nil,
            [shape.name, "json_schema"].contains(where: Self.text(of: reply).contains)
        {
            reply = try await client.send(path, body: request(arguments, nil))
            isPlain.store(reply.failure == nil, ordering: .relaxed)
        }
        if let failure: CallFailure = reply.failure { throw Self.judged(failure, reply) }
        return embeds ? try embeddings(in: reply, count: arguments[0].count) : [try chat(in: reply)]
    }

    // MARK: Requests

    private static func quoted(_ column: Column, _ row: Int = 0) -> String {
        var bytes: [UInt8] = []
        JSONFormat.append(column, row: row, to: &bytes)
        return String(decoding: bytes, as: UTF8.self)
    }

    private func option(_ name: String) -> Column? {
        client.options.text(name).map { .repeating(.text($0), type: .text, count: 1) }
    }

    private func request(_ arguments: [Column], _ shape: (name: String, value: String)?) -> String {
        var members: [(name: String, value: String)] = [("model", option("model").map { Self.quoted($0) } ?? "null")]
        if embeds {
            let texts: String = (0..<arguments[0].count).map { Self.quoted(arguments[0], $0) }.joined(separator: ",")
            members.append(("input", client.options.text("batch") == "1" ? texts : "[\(texts)]"))
        } else {
            let messages: [(role: String, content: Column)] =
                (option("prompt").map { [("system", $0)] } ?? []) + arguments.map { ("user", $0) }
            let all: [String] = messages.map { #"{"role":"\#($0)","content":\#(Self.quoted($1))}"# }
            members.append(("messages", "[\(all.joined(separator: ","))]"))
        }
        return "{" + (members + [shape].compactMap(\.self)).map { "\"\($0)\":\($1)" }.joined(separator: ",") + "}"
    }

    /// The member of a request that describes the result.
    private var shape: (name: String, value: String)? {
        guard !embeds else { return dimensions.map { ("dimensions", "\($0)") } }
        // The API accepts only the schema of an object, so the result is wrapped in one.
        let wrapped: String? = Self.schema(of: result.type).map {
            #"{"type":"object","properties":{"result":\#($0)},"required":["result"],"additionalProperties":false}"#
        }
        return (client.options.text("schema") ?? (result.type == .text ? nil : wrapped)).map {
            (
                "response_format",
                #"{"type":"json_schema","json_schema":{"name":"answer","strict":true,"schema":\#($0)}}"#
            )
        }
    }

    /// Returns the JSON schema for a result of this type, or nil for a JSON result, which may have any shape.
    private static func schema(of type: DataType) -> String? {
        if let element: DataType = type.element {
            return schema(of: element).map { #"{"type":"array","items":\#($0)}"# }
        }
        let formats: [DataType: String] = [
            .date: "date", .timestamp: "date-time", .timestamptz: "date-time", .uuid: "uuid",
        ]
        switch type {
        case .json, .jsonb: return nil
        case .boolean: return #"{"type":"boolean"}"#
        case .smallint, .integer, .bigint: return #"{"type":"integer"}"#
        case .numeric, .real, .double: return #"{"type":"number"}"#
        default: return formats[type].map { #"{"type":"string","format":"\#($0)"}"# } ?? #"{"type":"string"}"#
        }
    }

    // MARK: Answers

    private static func text(of reply: ServiceClient.Reply) -> String {
        String(decoding: reply.body.prefix(4_096), as: UTF8.self).lowercased()
    }

    private static func judged(_ failure: CallFailure, _ reply: ServiceClient.Reply) -> CallFailure {
        let told: String = text(of: reply)
        guard failure.kind != .outage else { return failure }
        if reply.status == 413 || argumentFaults.contains(where: told.contains) {
            return CallFailure(.lasting, failure.message)
        }
        if reply.status == 404 || setUpFaults.contains(where: told.contains) { return mistake(failure.message) }
        var unclear: CallFailure = failure
        unclear.isUnclear = failure.kind == .lasting
        return unclear
    }

    /// Makes the failure for a wrong configuration. All calls wait until somebody has corrected it.
    private static func mistake(_ reason: String) -> CallFailure {
        CallFailure(.outage, "\(reason). Check the function's model and type, and its connection", wait: .seconds(2))
    }

    private func embeddings(in reply: ServiceClient.Reply, count: Int) throws(CallFailure) -> [Result<
        Datum, CallFailure
    >] {
        let found: [Result<Datum, CallFailure>]? = reply.body.withUnsafeBytes { whole in
            var list = FieldPath("data")
            var fields = JSONFields()
            guard list.find(in: whole).map({ fields.read(array: $0) }) == true else { return nil }
            var path = FieldPath("embedding")
            return Self.ordered(fields.fields.map(\.value), by: nil).map { answer in
                guard let value: UnsafeRawBufferPointer = path.find(in: answer), FieldPath.unquoted(value) != nil else {
                    return .failure(CallFailure(.lasting, "the answer has no embedding"))
                }
                return Result { () throws(RowError) in try ServiceClient.value(value, as: result.type) }.mapError {
                    CallFailure(.lasting, $0.message)
                }
            }
        }
        guard let found else { throw Self.mistake("the answer has no embeddings when \(reply.shown)") }
        guard found.count == count else {
            throw CallFailure(.passing, "there are \(found.count) embeddings for \(count) texts; \(reply.shown)")
        }
        for case .success(.array(let values, _, _)) in found where values.count != dimensions ?? values.count {
            throw Self.mistake(
                "the model gives \(values.count) dimensions, and the function returns \(result.modifier?.vectorName ?? "")"
            )
        }
        return found
    }

    private func chat(in reply: ServiceClient.Reply) throws(CallFailure) -> Result<Datum, CallFailure> {
        guard FieldPath.text("choices", in: reply.body) != nil else {
            var failure = CallFailure(.passing, "the answer has no choices when \(reply.shown)")
            failure.isUnclear = true
            throw failure
        }
        if let flaw: String = Self.flaw(of: reply.body, choice: "choices[0].", content: "message.content", result.type)
        {
            return .failure(CallFailure(.lasting, "\(flaw); \(reply.shown)"))
        }
        let content: String = FieldPath.text("choices[0].message.content", in: reply.body) ?? ""
        guard result.type != .text else {
            return content.utf8.contains(0)
                ? .failure(CallFailure(.lasting, "the result has a byte 0")) : .success(.text(content))
        }
        var path = FieldPath("result")
        return Array(content.utf8).withUnsafeBytes { whole in
            // A service may ignore the schema.
            let isWrapped: Bool = client.options.text("schema") == nil && Self.schema(of: result.type) != nil
            let value: UnsafeRawBufferPointer = (isWrapped ? path.find(in: whole) : nil) ?? whole
            return Result { () throws(RowError) in try ServiceClient.value(value, as: result.type) }.mapError {
                CallFailure(.lasting, $0.message)
            }
        }
    }

    /// Returns the reason why a model's answer is unusable although the status is 200, or nil if the answer is usable.
    ///
    /// - Parameter choice: the common prefix of the JSON paths, such as `choices[0].`.
    static func flaw(of answer: [UInt8], choice: String, content: String, _ type: DataType) -> String? {
        if let end: String = FieldPath.text(choice + "finish_reason", in: answer),
            !normalEnds.contains(end.lowercased())
        {
            return "the model did not finish its answer (finish_reason \"\(end.prefix(40))\")"
        }
        if FieldPath.text(choice + "message.refusal", in: answer)?.isEmpty == false {
            return "the model refuses to answer"
        }
        if let text: String = FieldPath.text(choice + content, in: answer),
            type == .text || !text.allSatisfy(\.isWhitespace)
        {
            return nil
        }
        return "the answer has nothing at \"\(choice + content)\""
    }

    /// Sorts answers into the order of the arguments, and leaves out answers whose position is not that of an argument.
    ///
    /// - Parameter position: the JSON path to an answer's position. With nil, the field `index` is used, which all
    /// answers may lack.
    static func ordered(_ answers: [UnsafeRawBufferPointer], by position: String?) -> [UnsafeRawBufferPointer] {
        var path = FieldPath(position ?? "index")
        // Gemini leaves out a 0.
        let places: [Int?] = answers.map {
            path.find(in: $0).flatMap(FieldPath.text(of:)).flatMap { Int($0) } ?? (position == nil ? 0 : nil)
        }
        guard position != nil || Set(places).count > 1 else { return answers }
        let placed: [Int?: UnsafeRawBufferPointer] = Dictionary(zip(places, answers)) { $1 }
        return answers.indices.compactMap { placed[placed[0] == nil ? $0 + 1 : $0] }
    }
}
