// Lets code that builds a JSON answer from parts join two objects with `+`, such as common fields and further ones.

extension JSON {
    /// Returns an object with the members of both. Unless both are objects, it returns `first`.
    package static func + (first: JSON, second: JSON) -> JSON {
        guard case .object(let some) = first, case .object(let others) = second else { return first }
        return .object(some + others)
    }
}
