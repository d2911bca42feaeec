extension JSON {
    /// Returns an object with the members of both.
    package static func + (first: JSON, second: JSON) -> JSON {
        guard case .object(let some) = first, case .object(let others) = second else { return first }
        return .object(some + others)
    }
}
