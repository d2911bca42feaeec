internal import Actors
internal import Dataflow
internal import Foundation
internal import NIOHTTP1
internal import Reading

/// A web API returns a long list in pages, and APIs differ in how they name the next page: by a link, a cursor, a page
/// number or an offset. This type interprets the options with which the user describes that for an API source. It
/// builds the address of each page, and finds the JSON records and errors in an answer. It does no I/O, so polling and
/// the test of a connection share it.
struct APIPages: Sendable {
    let options: OptionValues

    var paging: String { options.text("paging") ?? "" }
    /// The values of the option `parameters`, each of which fills `{parameter}` in the URL and is polled separately. A
    /// source that names none has one empty value.
    var parameters: [String] { options.text("parameters").map(BusSource.list) ?? [""] }

    private var pageParameter: String { options.text("page_parameter") ?? paging }

    /// Returns the source's URL for this parameter, before any paging.
    func home(_ parameter: String) throws(ConnectorError) -> URL {
        let own: String = (options.text("url") ?? "").replacing("{parameter}", with: PercentEncoding.encode(parameter))
        let text: String = (options.text("base_url") ?? "") + own
        // With a connection, a source must not choose the server that gets its secrets.
        guard let url: URL = URL(string: text), url.host != nil, url.user == nil,
            options.text("base_url").map({ URL(string: $0)?.host == url.host && URL(string: $0)?.port == url.port })
                ?? true
        else { throw ConnectorError("base_url and url do not make an address without a password", isFinal: true) }
        return url
    }

    /// Returns the URL with this query parameter at its end, in place of any of the same name, and without a fragment.
    static func setting(_ name: String, to value: String, in url: URL) -> URL {
        guard var components = URLComponents(url: url, resolvingAgainstBaseURL: true) else { return url }
        let item = URLQueryItem(name: PercentEncoding.encode(name), value: PercentEncoding.encode(value))
        let others: [URLQueryItem] = (components.percentEncodedQueryItems ?? []).filter {
            $0.name != item.name && !($0.name.isEmpty && $0.value == nil)
        }
        components.percentEncodedQueryItems = others + [item]
        components.fragment = nil
        return components.url ?? url
    }

    /// Returns the records of an answer: an array's elements, a single object, or one object on each line.
    func records(_ answer: APIClient.Answer) throws(ConnectorError) -> [[UInt8]] {
        var path = FieldPath(options.text("records") ?? "")
        var fields = JSONFields()
        let found: [[UInt8]]? = answer.body.withUnsafeBytes { body in
            guard let value: UnsafeRawBufferPointer = path.find(in: body) else { return nil }
            if fields.read(array: value) { return fields.fields.map { Array($0.value) } }
            if fields.read(value) { return [Array(value)] }
            guard path.text.isEmpty else {
                return value.elementsEqual("null".utf8) && error(in: answer) == nil ? [] : nil
            }
            let lines: [[UInt8]] = value.split(whereSeparator: { $0 == 0x0A || $0 == 0x0D }).map { Array($0) }
            return !lines.isEmpty && lines.allSatisfy { $0.withUnsafeBytes { fields.read($0) } } ? lines : nil
        }
        if let found { return found }
        guard !hasNoRecords(answer) else { return [] }
        let place: String = path.text.isEmpty ? "" : " at \"\(path.text)\""
        throw ConnectorError(
            "\(APIClient.shown(answer.url)) has no JSON records\(place): \(String(decoding: answer.body.prefix(200), as: UTF8.self))"
        )
    }

    /// Whether an answer is validly empty. JSON lines may have no line at all, but with `mode = 'state'` an empty body
    /// as the only page must not delete all rows.
    func hasNoRecords(_ answer: APIClient.Answer) -> Bool {
        answer.status == 204
            || answer.body.allSatisfy { $0 == 0x0A || $0 == 0x0D } && options.text("records") == nil
                && (options.text("mode") != "state" || paging != "none")
    }

    /// Whether the next page is asked for although the API has not named it. A 404 then means that there is none.
    var guessesNext: Bool {
        paging == "page" || paging == "offset" || options.text("next_field")?.contains("[-1]") == true
    }

    /// Returns the error that an answer's body reports. Some APIs report a failure only there, beside the records.
    func error(in answer: APIClient.Answer) -> String? {
        let (given, records): (String?, String?) = (options.text("error_field"), options.text("records"))
        guard given != "none", given != nil || records != nil else { return nil }
        let usual: [String] = ["error", "errors", "incomplete_results"].filter {
            records?.trimmingPrefix("$.").hasPrefix($0) != true
        }
        for name in given.map({ [$0] }) ?? usual {
            guard let text: Substring = FieldPath.text(name, in: answer.body)?.prefix(200),
                !["false", "0", "", "[]", "{}"].contains(String(text.filter { !$0.isWhitespace }))
            else { continue }
            return "\"\(name)\": \(text)"
        }
        return ["ok", "success"].first { given == nil && FieldPath.text($0, in: answer.body) == "false" }.map {
            "\"\($0)\": false"
        }
    }

    /// Whether the answer says that more pages follow. nil if it does not say.
    func hasMore(_ answer: APIClient.Answer) -> Bool? {
        options.text("more_field").flatMap { FieldPath.text($0, in: answer.body) }.flatMap { Bool($0) }
    }

    /// Returns the address of the page after `url`, whose answer had `count` records. Returns nil after the last page.
    func next(after url: URL, _ answer: APIClient.Answer, count: Int) -> URL? {
        let more: Bool? = hasMore(answer)
        if more == false { return nil }
        let named: String? = options.text("next_field").flatMap { FieldPath.text($0, in: answer.body) }
        switch paging {
        case "link":
            let link: String? = options.text("next_field") == nil ? Self.link(in: answer.headers) : named
            return link.flatMap { $0.isEmpty ? nil : URL(string: $0, relativeTo: answer.url)?.absoluteURL }
        case "cursor": return named.flatMap { $0.isEmpty ? nil : Self.setting(pageParameter, to: $0, in: url) }
        case "page" where count > 0 || more == true, "offset" where count > 0:
            let given: String? = URLComponents(string: url.absoluteString)?.queryItems?.first {
                $0.name == pageParameter
            }?.value
            let number: Int = given.flatMap { Int($0) } ?? (paging == "page" ? 1 : 0)
            return Self.setting(pageParameter, to: "\(number &+ (paging == "page" ? 1 : count))", in: url)
        default: return nil
        }
    }

    /// Returns the next page's address from the header `Link: <address>; rel="next", …`.
    private static func link(in headers: HTTPHeaders) -> String? {
        for entry in headers["Link"].flatMap({ $0.split(separator: "<") }) {
            let parts: [Substring] = entry.split(separator: ">", maxSplits: 1)
            guard parts.count == 2 else { continue }
            let words: [Substring] = parts[1].lowercased().split { " ;,=\"".contains($0) }
            if words.drop(while: { $0 != "rel" }).contains("next") { return String(parts[0]) }
        }
        return nil
    }
}
