internal import Foundation
internal import Reading

/// Finds a value in a JSON text by a path such as `data.items` or `$.results[0].id`, without building a tree.
/// Connectors use it for options that name a field, and to read servers' answers. A name may itself have dots, and a
/// negative index counts from the end.
struct FieldPath {
    let text: String
    /// Names and indexes, with a dot between two.
    private let steps: [UInt8]
    private var fields: JSONFields = JSONFields()

    init(_ text: String) {
        self.text = text
        var rest: Substring = text == "$" || text.hasPrefix("$.") || text.hasPrefix("$[") ? text.dropFirst() : text[...]
        if rest.hasSuffix("[*]") { rest = rest.dropLast(3) }
        steps = Array(rest.replacing("[", with: ".").replacing("]", with: "").utf8.drop { $0 == UInt8(ascii: ".") })
    }

    /// The value as it is written. nil if there is none.
    mutating func find(in document: UnsafeRawBufferPointer) -> UnsafeRawBufferPointer? {
        var value: UnsafeRawBufferPointer = UnsafeRawBufferPointer(rebasing: document.drop { $0 <= 0x20 })
        var rest: ArraySlice<UInt8> = steps[...]
        let dot: UInt8 = UInt8(ascii: ".")
        while !rest.isEmpty {
            if fields.read(value) {
                let field: JSONFields.Field? = fields.fields.first {
                    rest.starts(with: $0.name) && rest.dropFirst($0.name.count).first ?? dot == dot
                }
                guard let field else { return nil }
                value = field.value
                rest = rest.dropFirst(field.name.count + 1)
            } else {
                let step: ArraySlice<UInt8> = rest.prefix { $0 != dot }
                guard fields.read(array: value), let number: Int = Int(String(decoding: step, as: UTF8.self)) else {
                    return nil
                }
                let index: Int = number < 0 ? fields.fields.count + number : number
                guard fields.fields.indices.contains(index) else { return nil }
                value = fields.fields[index].value
                rest = rest.dropFirst(step.count + 1)
            }
        }
        return value
    }

    /// The text of a string, or another value as it is written. nil for `null`, and if there is none.
    static func text(_ path: String, in document: [UInt8]) -> String? {
        var path = FieldPath(path)
        return document.withUnsafeBytes { path.find(in: $0).flatMap(text) }
    }

    static func integer(_ path: String, in document: [UInt8]) -> Int64? {
        text(path, in: document).flatMap { Int64($0) }
    }

    static func text(of value: UnsafeRawBufferPointer) -> String? {
        guard let plain: UnsafeRawBufferPointer = unquoted(value) else { return nil }
        guard plain.count < value.count, plain.contains(UInt8(ascii: "\\")) else {
            return String(decoding: plain, as: UTF8.self)
        }
        do {
            return try JSONDecoder().decode(String.self, from: Data(value))
        } catch {
            return String(decoding: plain, as: UTF8.self)
        }
    }

    /// A value without its quotes, but with its escapes. nil for `null`.
    static func unquoted(_ value: UnsafeRawBufferPointer) -> UnsafeRawBufferPointer? {
        guard value.count >= 2, value[0] == UInt8(ascii: "\"") else {
            return value.elementsEqual("null".utf8) ? nil : value
        }
        return UnsafeRawBufferPointer(rebasing: value[1..<value.count - 1])
    }
}
