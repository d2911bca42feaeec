internal import Actors
internal import Dataflow
internal import Reading

/// Calls an HTTP service for a recorded function: a SQL function whose answers are kept so that a replay gets the same
/// results. The function's options describe the request's body and where the results lie in the answer.
struct ServiceFunctionClient: FunctionClient {
    let parameters: [String]
    let result: DataType
    let client: ServiceClient

    private var options: OptionValues { client.options }
    private var isBatch: Bool { options.text("batch").flatMap { Int($0) } ?? 1 > 1 }

    func answer(_ arguments: [Column]) async throws(CallFailure) -> [Result<Datum, CallFailure>] {
        let reply: ServiceClient.Reply = try await client.send(
            client.path(parameters, arguments), body: body(of: arguments))
        if let failure: CallFailure = reply.failure { throw failure }
        return try values(in: reply.body, count: arguments[0].count, shown: reply.shown)
    }

    /// Returns the request's body, or nil if the url has all the arguments.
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
            return ServiceClient.filled(template, parameters) { place in
                each { JSONFormat.append(arguments[place], row: $0, to: &$1) }
            }
        }
        if parameters.allSatisfy({ options.text("url")?.contains("{\($0)}") == true }) { return nil }
        return each { JSONFormat.appendRow(parameters, arguments, row: $0, to: &$1) }
    }

    private func values(in body: [UInt8], count: Int, shown: String) throws(CallFailure) -> [Result<Datum, CallFailure>]
    {
        var list = FieldPath(options.text("records") ?? "")
        var path = FieldPath(options.text("result") ?? "")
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
                return Result { () throws(RowError) in try ServiceClient.value(value, as: result) }.mapError {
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

    /// Checks an answer that looks like a chat model's, because a hand-written request may ask such a model too.
    private func flaw(of answer: UnsafeRawBufferPointer) -> String? {
        let place: String = options.text("result") ?? ""
        guard place.contains("choices") || options.text("records") == "choices",
            let ending: String = ["message.content", "text"].first(where: { place.hasSuffix($0) })
        else { return nil }
        return OpenAIFunctionClient.flaw(
            of: Array(answer), choice: String(place.dropLast(ending.count)), content: ending, result)
    }

    private func ordered(_ answers: [UnsafeRawBufferPointer]) -> [UnsafeRawBufferPointer] {
        let given: String? = options.text("position")
        // Answers are reordered only for embeddings or with the option `position`. In other answers, a field `index`
        // may mean anything.
        guard given != nil || options.text("result")?.hasSuffix("embedding") == true else { return answers }
        return OpenAIFunctionClient.ordered(answers, by: given)
    }
}
