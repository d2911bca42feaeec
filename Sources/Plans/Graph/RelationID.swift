/// Users can rename a table, a view or a sink (together: *relations*), but stored plans, snapshots and messages between
/// nodes must go on referring to it. So they use this permanent id, and only the catalog maps names to ids.
///
/// An id is the relation's first name and a number, such as `orders#12`, and is never used again. Relations created by
/// old software (wire version 6 and earlier) have no number, so all that was stored under their names stays valid. An
/// id with the suffix `.dead` names *dead letters*: the refused records or failed rows, which users can query.
package struct RelationID: RawRepresentable, Hashable, Sendable, Comparable {
    package let rawValue: String

    package init(rawValue: String) { self.rawValue = rawValue }
    package init(_ rawValue: String) { self.rawValue = rawValue }

    package init(_ name: String, number: Int) { rawValue = "\(name)#\(number)" }

    package static func < (first: RelationID, second: RelationID) -> Bool { first.rawValue < second.rawValue }

    /// The id without its number, for messages of code that has no catalog. Prefer ``Catalog/name(of:)``.
    package var label: String {
        guard let mark: String.Index = rawValue.lastIndex(of: "#"), Int(rawValue[mark...].dropFirst()) != nil else {
            return rawValue
        }
        return String(rawValue[..<mark])
    }

    // MARK: Dead letters

    /// Ends the name of dead letters. No relation may be named so.
    package static let deadSuffix: String = ".dead"

    /// What queries scan for the rows that a view or sink could not evaluate.
    package var deadLetters: RelationID { RelationID(rawValue + Self.deadSuffix) }

    /// What queries scan for the records that the tables of a topic refused.
    package static func deadLetters(ofTopic topic: String) -> RelationID { RelationID(topic + deadSuffix) }

    /// The topic or the id that these are the dead letters of. nil for a relation.
    package var ownerOfDeadLetters: String? {
        rawValue.hasSuffix(Self.deadSuffix) ? String(rawValue.dropLast(Self.deadSuffix.count)) : nil
    }
}

// It is encoded as its text, also as the key of a map.
extension RelationID: Codable, CodingKeyRepresentable {}

extension RelationID: ExpressibleByStringLiteral, CustomStringConvertible {
    package init(stringLiteral text: String) { rawValue = text }

    package var description: String { rawValue }
}

extension DefaultStringInterpolation {
    /// Keeps ids out of messages. Warnings are errors here.
    @available(*, deprecated, message: "users know names: use catalog.name(of:), or label, or rawValue for a key")
    package mutating func appendInterpolation(_ id: RelationID) { appendLiteral(id.rawValue) }
}
