/// A deployed graph names functions by their keys. One of a later release may name some that this build does not have.
extension GraphNode {
    /// The key of the first of them; nil if there is none.
    package var missingFunction: String? {
        if case .process(let process) = kind, ProcessorRegistry.processor(key: process.key) == nil {
            return process.key
        }
        if case .expand(let expand) = kind {
            for call in expand.functions where TableFunctionRegistry.function(key: call.key) == nil { return call.key }
        }
        return kind.expressions.lazy.compactMap(\.missingFunction).first
    }
}

extension Expression {
    /// What stands in for functions, and is none.
    private static let others: Set<String> = [attemptKey, "now()"]

    /// The key of the first function that this build does not have; nil if there is none.
    package var missingFunction: String? {
        if case .call(let key, _, _) = self, FunctionRegistry.function(key: key) == nil, !Self.others.contains(key) {
            return key
        }
        return children.lazy.compactMap(\.missingFunction).first
    }
}
