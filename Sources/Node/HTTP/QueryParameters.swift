internal import Foundation
internal import Hummingbird

/// The parameters of an HTTP request's query string, in order, with checked readers for the routes. A plus sign stands
/// for a blank, as forms and most clients write it.
struct QueryParameters: Sendable {
    let all: [(name: String, value: String)]

    init(_ query: String) {
        all = query.split(separator: "&").map { part in
            let pair = part.split(separator: "=", maxSplits: 1, omittingEmptySubsequences: false)
            let value = pair.count > 1 ? String(pair[1]) : ""
            guard value.utf8.contains(where: { $0 == UInt8(ascii: "+") || $0 == UInt8(ascii: "%") }) else {
                return (String(pair[0]), value)
            }
            let text = value.replacingOccurrences(of: "+", with: " ")
            return (String(pair[0]), text.removingPercentEncoding ?? text)
        }
    }

    func get(_ name: String) -> String? { all.first { $0.name == name }?.value }
    func getAll(_ name: String) -> [String] { all.filter { $0.name == name }.map(\.value) }

    /// Refuses unknown query parameters, and repeated ones that may be given only once. So a typo cannot widen a query.
    func check(single: Set<String>, repeated: Set<String> = []) throws(Failure) {
        var seen: Set<String> = []
        for (name, _) in all {
            let isRepeated = !seen.insert(name).inserted
            if repeated.contains(name) { continue }
            guard single.contains(name) else {
                throw Failure(
                    .badRequest("parameter"), "unknown parameter \"\(name.prefix(40))\"",
                    hint: single.union(repeated).isEmpty
                        ? "This path has no parameters."
                        : "The parameters are \(single.union(repeated).sorted().joined(separator: ", ")).")
            }
            if isRepeated { throw Failure(.badRequest("parameter"), "\(name) may be given only once") }
        }
    }

    /// Whether a parameter is `1`, `true` or `on`.
    func isOn(_ name: String) throws(Failure) -> Bool {
        switch get(name) {
        case nil, "0", "false", "off": return false
        case "1", "true", "on", "": return true
        case let text?: throw Failure(.badRequest("parameter"), "\(name)=\(text.prefix(40)) is neither 1 nor 0")
        }
    }

    /// A number of seconds up to a limit. nil if the parameter is missing.
    func duration(_ name: String, max: Int) throws(Failure) -> Duration? {
        guard let text = get(name) else { return nil }
        guard let seconds = Double(text), seconds >= 0, seconds <= Double(max) else {
            throw Failure(
                .badRequest(name), "\(name)=\(text.prefix(40)) is not a number of seconds from 0 to \(max)")
        }
        return .milliseconds(Int64(seconds * 1000))
    }

    /// A whole number from 0. nil if the parameter is missing.
    func count(_ name: String) throws(Failure) -> Int64? {
        guard let text = get(name) else { return nil }
        guard let number = Int64(text), number >= 0 else {
            throw Failure(.badRequest(name), "\(name)=\(text.prefix(40)) is not a whole number from 0")
        }
        return number
    }
}

extension Request {
    var parameters: QueryParameters { QueryParameters(uri.query ?? "") }
}

extension NodeRequestContext {
    /// Returns a parameter of the path, with its percent-encoding decoded.
    func name(_ parameter: String) throws -> String {
        let part = try parameters.require(parameter)
        guard part.utf8.contains(UInt8(ascii: "%")) else { return part }
        guard let name = part.removingPercentEncoding else {
            throw Failure(.badRequest("path"), "\"\(part.prefix(80))\" is not percent-encoded UTF-8")
        }
        return name
    }
}
